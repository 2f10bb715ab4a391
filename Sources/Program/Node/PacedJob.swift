// SPDX-License-Identifier: Apache-2.0
import Linux
import Synchronization

/// Runs an update on a thread after each request. Requests that arrive before it begins share one run.
///
/// Between runs in quick succession the thread rests, because packets and consensus need the processors too. See ``Pace``.
final class PacedJob: Sendable {
    private let thread: SerialThread
    private let waker: Waker
    private let isQueued = Atomic(false)
    private let pace = Mutex(Pace())

    init(on thread: SerialThread) throws(SystemError) { (self.thread, waker) = (thread, try Waker()) }

    /// - Parameter isUrgent: whether to skip the rest. Asked when the rest begins, and after each ``hurry()``.
    func request(isUrgent: @escaping @Sendable () -> Bool = { false }, _ update: @escaping @Sendable () -> Void) {
        if isQueued.exchange(true, ordering: .acquiringAndReleasing) { return }
        thread.add { [self] in
            let due = pace.withLock { $0.due }
            while monotonicNanoseconds() < due, !isUrgent() { waker.wait(until: due) }
            _ = isQueued.exchange(false, ordering: .acquiringAndReleasing)
            let began = monotonicNanoseconds()
            update()
            let ended = monotonicNanoseconds()
            pace.withLock { $0.ran(began..<ended) }
        }
    }

    func hurry() { waker.wake() }
}

/// The time at which a repeated job may run again. Times are monotonic nanoseconds.
///
/// The job takes a tenth of the time at most, as far as ``rests`` allows.
struct Pace {
    static let rests: ClosedRange<UInt64> = 5_000_000...50_000_000
    private(set) var due: UInt64 = 0

    mutating func ran(_ run: Range<UInt64>) {
        let rest = 9 * (run.upperBound - run.lowerBound)
        due = run.upperBound + min(max(rest, Self.rests.lowerBound), Self.rests.upperBound)
    }
}
