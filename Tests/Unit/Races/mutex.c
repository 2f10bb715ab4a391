// SPDX-License-Identifier: Apache-2.0
// Tells ThreadSanitizer of the hand-over of a contended Synchronization.Mutex.
//
// The uncontended paths are inlined and instrumented. The contended ones are in Swift's library, which isn't, so all
// data behind a busy lock would be reported. The linker puts these functions in their place (ld(1), --wrap). They call
// the real ones, and suppress nothing.
#include <sanitizer/tsan_interface.h>
#include <stdint.h>

#define LOCK "$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF"
#define UNLOCK "$s15Synchronization12_MutexHandleV11_unlockSlowyyF"
#define METHOD __attribute__((swiftcall))
#define SELF __attribute__((swift_context))

METHOD void real_lock(uint32_t thread, SELF void *mutex) __asm__("__real_" LOCK);
METHOD void real_unlock(SELF void *mutex) __asm__("__real_" UNLOCK);
METHOD void wrap_lock(uint32_t thread, SELF void *mutex) __asm__("__wrap_" LOCK);
METHOD void wrap_unlock(SELF void *mutex) __asm__("__wrap_" UNLOCK);

METHOD void wrap_lock(uint32_t thread, SELF void *mutex) {
    real_lock(thread, mutex);
    __tsan_acquire(mutex);
}

METHOD void wrap_unlock(SELF void *mutex) {
    __tsan_release(mutex);
    real_unlock(mutex);
}
