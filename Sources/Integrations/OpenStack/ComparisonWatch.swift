// SPDX-License-Identifier: Apache-2.0
import Store

/// Decides whether the copy of Neutron's resources is in doubt. Pure: callers pass monotonic seconds.
///
/// Reports stay in memory, because an entry of the log for each would fill the history.
package struct ComparisonWatch: Sendable {
    /// The time of the last report, or since which one is expected.
    private var since: Double?
    private var problem = ""

    /// Comparisons that may be missing in a row.
    private static let missed = 3

    package init() {}

    /// - Parameter problem: empty if the comparison succeeded.
    package mutating func note(problem: String, now: Double) {
        self.problem = printable(problem, limit: 400)
        since = now
    }

    /// - Parameter intervalSeconds: `nil` if no comparisons are expected.
    package mutating func alarm(intervalSeconds: Int?, now: Double) -> Alarm? {
        guard let intervalSeconds else {
            self = ComparisonWatch()
            return nil
        }
        let last = since ?? now
        since = last
        if now - last > Double(Self.missed * intervalSeconds) {
            return Alarm(
                .neutron,
                "Neutron hasn't compared its resources for \(Int(now - last)) s, so deleted rules may still apply",
                remedy: "start neutron-periodic-workers, or neutron-server before 2025.1, and read its log")
        }
        return problem.isEmpty
            ? nil
            : Alarm(
                .neutron, "the copy of Neutron's resources is out of sync (\(problem))",
                remedy: "change or delete the resource in Neutron; see Neutron's log for details")
    }
}
