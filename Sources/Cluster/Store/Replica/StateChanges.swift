// SPDX-License-Identifier: Apache-2.0

/// The parts of the state that changed.
package struct StateChanges: Sendable {
    package let topology: Bool
    package let leases: Bool
    /// See ``Applied/changesCluster``.
    package let cluster: Bool

    /// After a snapshot has replaced the state.
    static let all = StateChanges(topology: true, leases: true, cluster: true)
}

extension StateChanges {
    init(_ applied: [Applied]) {
        topology = applied.contains { !$0.objects.isEmpty }
        leases = applied.contains { $0.changesLeases }
        cluster = applied.contains { $0.changesCluster }
    }
}
