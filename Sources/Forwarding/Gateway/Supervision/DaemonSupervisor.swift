// SPDX-License-Identifier: Apache-2.0
import Wire

/// Decides when a daemon that doesn't run is started. Each failure doubles the pause before the next start, so that a broken daemon
/// doesn't load the host. A daemon that ran well gets the shortest pause again. Times are monotonic nanoseconds.
struct DaemonSupervisor: Sendable {
    /// Earliest time of the next start.
    private(set) var due: UInt64 = 0
    /// Number of unexpected ends. Failed starts don't count.
    private(set) var failures = 0
    /// Reason why the last start failed; `nil` if it succeeded.
    private(set) var startFailure: String?

    private var backoff: Backoff<UInt64>
    /// Time of the last start; `nil` once the daemon has ended.
    private var runningSince: UInt64?

    /// Running time after which a daemon counts as well.
    private static let wellAfter: UInt64 = 5_000_000_000

    /// - Parameter pauseMilliseconds: the shortest and the longest pause.
    init(pauseMilliseconds: ClosedRange<UInt64>) {
        backoff = Backoff(pauseMilliseconds.lowerBound * 1_000_000...pauseMilliseconds.upperBound * 1_000_000)
    }

    func mayStart(now: UInt64) -> Bool { now >= due }

    /// Whether the daemon has run long enough for earlier failures not to count.
    func isWell(now: UInt64) -> Bool { runningSince.map { now > $0 + Self.wellAfter } ?? false }

    mutating func started(now: UInt64) { (runningSince, startFailure) = (now, nil) }

    mutating func failedToStart(_ reason: String, now: UInt64) {
        startFailure = reason
        backOff(now: now)
    }

    /// Records that the daemon ended by itself.
    mutating func ended(now: UInt64) {
        failures += 1
        backOff(now: now)
    }

    /// Records that the daemon was stopped on purpose. It may start again at once.
    mutating func stopped(now: UInt64) {
        if isWell(now: now) { backoff.reset() }
        (runningSince, due) = (nil, now)
    }

    private mutating func backOff(now: UInt64) {
        stopped(now: now)
        due += backoff.next()
    }
}
