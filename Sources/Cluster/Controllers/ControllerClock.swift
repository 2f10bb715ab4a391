// SPDX-License-Identifier: Apache-2.0
import Linux
import Synchronization

/// The time and the one timer of a ``ControllerRuntime``. Tests inject a clock that they advance themselves.
package protocol ControllerClock: Sendable {
    var now: ContinuousClock.Instant { get }
    /// Replaces the timer. `body` is called once, and never from within this method.
    func setTimer(at deadline: ContinuousClock.Instant, _ body: @escaping @Sendable () -> Void)
}

/// The real clock. Its timer has a thread, so a busy task pool doesn't delay the controllers that have their own threads.
package final class SystemControllerClock: ControllerClock {
    private struct Timer {
        let deadline: ContinuousClock.Instant
        let body: @Sendable () -> Void
    }

    private let timer = Mutex<Timer?>(nil)
    private let waker: Waker

    /// The thread runs until the process exits.
    package init() throws(SystemError) {
        waker = try Waker()
        _ = try NamedThread("sel-timer") { [self] in while true { step() } }
    }

    package var now: ContinuousClock.Instant { .now }

    package func setTimer(at deadline: ContinuousClock.Instant, _ body: @escaping @Sendable () -> Void) {
        timer.withLock { $0 = Timer(deadline: deadline, body: body) }
        waker.wake()
    }

    private func step() {
        let (expired, remaining) = timer.withLock { timer in
            let remaining = timer.map { $0.deadline - now } ?? .seconds(3600)
            return (remaining > .zero ? nil : timer.take(), remaining)
        }
        if let expired { return expired.body() }
        waker.wait(until: monotonicNanoseconds() + UInt64(remaining / .nanoseconds(1)))
    }
}
