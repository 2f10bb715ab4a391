// SPDX-License-Identifier: Apache-2.0
import Topology

/// Decides when the leader revises the ports that members of pools are checked from, and which changes it submits.
/// `Topology.monitorChanges` chooses their hosts.
package struct MonitorPortPlan: Sendable {
    /// State that the ports depend on.
    package struct Basis: Sendable, Equatable {
        /// Revision of the topology.
        package var revision: UInt64
        /// Names of the hosts that answer.
        package var present: Set<String>

        package init(revision: UInt64, present: Set<String>) {
            self.revision = revision
            self.present = present
        }
    }

    /// Basis of the last round; `nil` before the first, and after one that left changes to the next.
    package private(set) var settled: Basis?
    /// Changes that the cluster refused, by port.
    package private(set) var refused: [PortPath: Retry] = [:]

    /// Ports whose changes were refused in this round.
    private var refusedNow: Set<PortPath> = []

    private static let longestPause = Duration.seconds(60)

    package init() {}

    /// Whether a round is due: the basis changed, or a refused change is to be submitted again.
    package func isDue(_ basis: Basis, now: ContinuousClock.Instant) -> Bool {
        settled != basis || refused.values.contains { $0.isDue(now: now) }
    }

    /// Begins a round: returns the changes to submit, without those that were refused a short time ago.
    ///
    /// - Parameter changes: all changes that the ports need.
    package mutating func begin<Change>(
        _ changes: [PortPath: Change], now: ContinuousClock.Instant
    ) -> [PortPath: Change] {
        refusedNow = []
        refused = refused.filter { changes[$0.key] != nil }
        return changes.filter { refused[$0.key]?.isDue(now: now) ?? true }
    }

    /// Records that the cluster refused a change, and will do so until something else changes.
    package mutating func refuse(_ path: PortPath, _ reason: String, now: ContinuousClock.Instant) {
        refusedNow.insert(path)
        refused[path] = Retry(reason, after: refused[path], longest: Self.longestPause, now: now)
    }

    /// Ends a round.
    ///
    /// - Parameters:
    ///   - submitted: ports whose changes were submitted.
    ///   - basis: basis of the round; `nil` if some changes got no answer.
    package mutating func end(_ submitted: some Sequence<PortPath>, settled basis: Basis?) {
        for path in submitted where !refusedNow.contains(path) { refused[path] = nil }
        settled = basis
    }
}
