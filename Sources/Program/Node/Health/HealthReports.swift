// SPDX-License-Identifier: Apache-2.0
import Topology

/// Decides when the health of service ports is reported to the other hosts. A port that nobody reports counts as up, and hosts
/// forget a failure that isn't renewed (``StateLimits/healthLifetimeNanoseconds``).
package struct HealthReports: Sendable {
    /// Reason for a report.
    package enum Reason: Sendable {
        /// The port failed, or works again.
        case change
        /// The port is still down.
        case renewal
    }

    /// When each port was last reported as down, monotonic nanoseconds.
    private var reported: [PortPath: UInt64] = [:]

    /// Time between two reports of one failure, nanoseconds.
    private static let renewal: UInt64 = 15_000_000_000

    package init() {}

    /// Whether to report a port now, and why; the report counts as made.
    ///
    /// - Parameter wasUp: the last reported state; `nil` if there is none.
    package mutating func take(_ path: PortPath, isUp: Bool, wasUp: Bool?, now: UInt64) -> Reason? {
        let isChange = (wasUp ?? true) != isUp
        if isUp {
            reported[path] = nil
            return isChange ? .change : nil
        }
        if !isChange, let last = reported[path], now &- last < Self.renewal { return nil }
        reported[path] = now
        return isChange ? .change : .renewal
    }

    /// Forgets the reports of all other ports.
    package mutating func keep(where isKept: (PortPath) -> Bool) {
        reported = reported.filter { isKept($0.key) }
    }
}
