// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc

/// Lets a thread sleep until a given time, or until another thread wakes it.
package final class Waker: Sendable {
    private let event: Descriptor

    package init() throws(SystemError) {
        event = Descriptor(try SystemError.check(cl_eventfd(), "create an event descriptor"))
    }

    /// Ends the current wait. If there is none, the next one ends at once.
    package func wake() { cl_eventfd_signal(event.number) }

    /// For a thread that polls several descriptors itself. It calls ``drain()`` before it does the work that it was woken for.
    package var descriptor: Int32 { event.number }

    package func drain() { cl_eventfd_drain(event.number) }

    /// Waits like ``wait(until:)``, or until a descriptor is readable.
    package func wait(until due: UInt64, or descriptor: Int32) {
        let now = monotonicNanoseconds()
        let milliseconds = due <= now ? 0 : min((due - now + 999_999) / 1_000_000, 3_600_000)
        var list = [
            pollfd(fd: event.number, events: Int16(POLLIN), revents: 0),
            pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0),
        ]
        if poll(&list, 2, Int32(milliseconds)) > 0, list[0].revents != 0 { cl_eventfd_drain(event.number) }
    }

    /// Waits until a time of ``monotonicNanoseconds()``, or until ``wake()``; at most an hour. The time is rounded up
    /// to milliseconds.
    package func wait(until due: UInt64) {
        let now = monotonicNanoseconds()
        let milliseconds = due <= now ? 0 : min((due - now + 999_999) / 1_000_000, 3_600_000)
        if waitReadable(event.number, timeoutMilliseconds: Int32(milliseconds)) { cl_eventfd_drain(event.number) }
    }
}
