// SPDX-License-Identifier: Apache-2.0
import Consensus
import Log
import NIOCore
import Synchronization
import Topology

/// How far a node is trusted.
package enum PeerRole: Sendable, CaseIterable {
    case voter, learner, worker, removed
}

/// Decides which nodes are trusted, by the ``Roster`` of this node's state or by a newer one from a voter.
extension Replica {
    package var roster: Roster { currentRoster.withLock { $0 } }

    package func role(of node: NodeID) -> PeerRole {
        if withState({ $0.removed[node] != nil }) { return .removed }
        return currentRoster.withLock {
            $0.voters.contains(node.description) ? .voter : $0.restrictsWorkers ? .worker : .learner
        }
    }

    /// Uses a voter's roster until this node has applied as much of the log.
    package func adopt(_ roster: Roster) {
        loop.execute { [self] in
            guard roster.index > stateApplier.applied, roster.index > adoptedRoster?.index ?? 0 else { return }
            adoptedRoster = roster
            followRoster(of: stateApplier.state)
        }
    }

    /// Whether ``roster`` is another node's.
    package var hasAdoptedRoster: Bool { isRosterAdopted.load(ordering: .relaxed) }

    /// Waits until this node has caught up, and then trusts its own state alone. A voter may have lied about its roster's index,
    /// in order to stay trusted after its demotion.
    package func dropAdoptedRoster() async throws {
        try await barrier()
        try await loop.submit { [self] in
            adoptedRoster = nil
            followRoster(of: stateApplier.state)
        }
        .get()
    }

    /// The nodes that count as workers here, but have acted as voters since the last call. They may have been promoted.
    package func takeClaimants() -> Set<NodeID> { claimants.withLock { exchange(&$0, with: []) } }

    func followRoster(of state: ClusterState) {
        if let adopted = adoptedRoster, adopted.index <= state.applied.index { adoptedRoster = nil }
        let roster = adoptedRoster ?? state.roster
        currentRoster.withLock { $0 = roster }
        isRosterAdopted.store(adoptedRoster != nil, ordering: .relaxed)
        let voters = roster.voters.compactMap { UInt64($0, radix: 16).map { NodeID($0) } }
        raft.trustedVoters = roster.restrictsWorkers ? Set(voters) : nil
        transport.roster = roster
        if !roster.exposedAuthorities.isEmpty { transport.closeOutdated() }
    }

    /// A worker's command as the leader logs it, or the reason why it doesn't.
    func vet(_ transaction: Transaction, byWorker node: NodeID, _ state: ClusterState) -> (
        bytes: [UInt8], refusal: Refusal?
    ) {
        let silent = state.nodes.keys.filter { raft.peer($0)?.silence ?? 0 >= Self.failedTicks }
        let running = Set(state.nodes.values.filter { !silent.contains($0.id) }.map(\.name))
        if let refusal = state.refusal(of: transaction, byWorker: node, isRunning: running.contains) {
            // An honest worker can't know whether a migrating VM's former host is up.
            if state.refusal(of: transaction, byWorker: node, isRunning: { _ in false }) == .forbidden {
                transport.warn("rejected a change beyond the worker's own host and workloads", about: node)
            }
            return ([], refusal)
        }
        // A worker could name any author and any time.
        var transaction = transaction
        transaction.time = timeOfDay.now
        transaction.setCaller(Principal.node(transport.name(of: node)).description, clusterFormat: state.format)
        return (transaction.encode(), nil)
    }

    /// The silence after which a worker may take a VM's port from another host without its consent: five seconds.
    private static let failedTicks = 500
}
