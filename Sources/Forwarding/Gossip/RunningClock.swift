// SPDX-License-Identifier: Apache-2.0

/// A clock that stands still while its thread is overdue. A paused or starved node hears nothing, and must not count that
/// time against other hosts. Times are nanoseconds.
struct RunningClock: Sendable {
    /// The running time. It never decreases.
    private(set) var now: UInt64 = 0
    /// The real time that was left out so far.
    private var stalled: UInt64 = 0
    /// The real time until which the thread sleeps at most.
    private var deadline = UInt64.max
    /// The delay that counts as ordinary scheduling.
    private let tolerance: UInt64

    init(tolerance: UInt64) { self.tolerance = tolerance }

    /// Returns the time that it has left out.
    mutating func advance(to realTime: UInt64) -> UInt64 {
        let delay = realTime > deadline && realTime - deadline > tolerance ? realTime - deadline : 0
        if delay > 0 {
            stalled += delay
            deadline = realTime
        }
        now = max(now, realTime - min(realTime, stalled))
        return delay
    }

    mutating func sleep(until runningTime: UInt64) { deadline = realTime(of: max(now, runningTime)) }

    func realTime(of runningTime: UInt64) -> UInt64 { runningTime == .max ? .max : runningTime + stalled }
}
