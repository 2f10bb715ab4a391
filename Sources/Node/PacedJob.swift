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
            let (began, used) = (monotonicNanoseconds(), threadProcessorNanoseconds())
            update()
            let (ended, computed) = (monotonicNanoseconds(), threadProcessorNanoseconds() - used)
            pace.withLock { $0.ran(began..<ended, computing: computed) }
        }
    }

    func hurry() { waker.wake() }
}

/// The time at which a repeated job may run again. Times are monotonic nanoseconds.
///
/// The job takes a quarter of the time and a tenth of a processor at most, as far as ``rests`` allows. The longer requests keep
/// coming, the more of them share a run: a short burst is served at once, a storm cheaply.
struct Pace {
    static let rests: ClosedRange<UInt64> = 5_000_000...50_000_000
    /// The longest delay of an update. Only a storm of 0.8 s reaches it, and only if a fiftieth of a processor isn't enough.
    static let longestRest: UInt64 = 100_000_000
    private(set) var due: UInt64 = 0
    /// Followers apply a series of changes once a tick, so a run this soon after a rest continues the series.
    private static let gap: UInt64 = 10_000_000
    /// The start of the first run of the current series.
    private var busySince: UInt64 = 0

    /// - Parameter computing: the part of the run in which its thread had a processor. Otherwise it waited, as for packet threads.
    mutating func ran(_ run: Range<UInt64>, computing: UInt64) {
        if !(due..<due + Self.gap).contains(run.lowerBound) { busySince = run.lowerBound }
        let usual = min(max(3 * (run.upperBound - run.lowerBound), 9 * computing), Self.rests.upperBound)
        let longest = min(max(Self.rests.upperBound, 49 * computing), Self.longestRest)
        due = run.upperBound + max(Self.rests.lowerBound, usual, min((run.lowerBound - busySince) / 8, longest))
    }
}
