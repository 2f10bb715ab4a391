// SPDX-License-Identifier: Apache-2.0
import Dispatch
import Synchronization

/// Lets one thread sleep until others have work for it. Unlike with ``Waker``, ringing costs no system call while it is awake.
package final class Bell: Sendable {
    private let isAwaited = Atomic(false)
    private let semaphore = DispatchSemaphore(value: 0)

    package init() {}

    package var hasSleeper: Bool { isAwaited.load(ordering: .sequentiallyConsistent) }

    /// Call this after adding the work.
    package func ring() {
        guard isAwaited.load(ordering: .sequentiallyConsistent) else { return }
        if isAwaited.exchange(false, ordering: .sequentiallyConsistent) { semaphore.signal() }
    }

    /// Waits for a ring, unless there is work already. It may return early.
    package func wait(seconds: Int, unless hasWork: () -> Bool) {
        isAwaited.store(true, ordering: .sequentiallyConsistent)
        if !hasWork() { _ = semaphore.wait(timeout: .now() + .seconds(seconds)) }
        isAwaited.store(false, ordering: .sequentiallyConsistent)
    }
}
