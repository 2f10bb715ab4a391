// SPDX-License-Identifier: Apache-2.0
import Datapath

/// The times for which the first packet thread didn't run, although it was due. Times are monotonic nanoseconds.
package struct StallLog: Sendable {
    /// Stalls that have ended since the node started, and their total duration.
    package private(set) var count: UInt64 = 0
    package private(set) var total: UInt64 = 0
    /// The stalls that have ended within ``memory``. Their minimum length bounds their number.
    private var recent: [(end: UInt64, duration: UInt64)] = []
    private var lastRun: UInt64?

    package static let memory: UInt64 = 60_000_000_000
    private static let shortest: UInt64 = 200_000_000
    private static let longestSleep = UInt64(UpcallHandlerTiming.tickMilliseconds) * 1_000_000

    package init() {}

    package mutating func noteRun(now: UInt64) {
        if case let duration = ongoing(now: now), duration > 0 {
            count += 1
            total += duration
            recent.removeAll { $0.end + Self.memory < now }
            recent.append((now, duration))
        }
        lastRun = now
    }

    /// The total duration of the stalls that have ended within `period`, or that haven't ended.
    package func duration(within period: UInt64, now: UInt64) -> UInt64 {
        recent.filter { $0.end + period >= now }.reduce(ongoing(now: now)) { $0 + $1.duration }
    }

    private func ongoing(now: UInt64) -> UInt64 {
        guard let lastRun, now >= lastRun + Self.longestSleep + Self.shortest else { return 0 }
        return now - lastRun - Self.longestSleep
    }
}
