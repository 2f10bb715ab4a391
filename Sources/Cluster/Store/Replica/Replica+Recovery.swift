// SPDX-License-Identifier: Apache-2.0
import Consensus
import NIOCore

extension Replica {
    /// Makes this node the only voter, with all that its log has. It elects itself soon after this returns, and then adds the
    /// remaining nodes again. See `Raft+Recovery.swift`.
    ///
    /// - Parameters:
    ///   - others: the highest term and the highest index of the other survivors.
    ///   - operations: remove the lost nodes from a state.
    package func recover(
        after others: LogPosition, by caller: String?,
        _ operations: @Sendable (ClusterState) -> [Transaction.Operation]
    ) async throws {
        let (agreement, last, tail, info) = try await loop.submit { [self] in
            let tail = (min(stateApplier.applied, raft.last.index)...raft.last.index).compactMap(raft.entry)
            return (raft.hardState, raft.last, tail, raft.recoveryPoint(after: others))
        }
        .get()
        // The last entries may not have been committed, but losing an acknowledged one would be worse than keeping them.
        var state = self.state
        for entry in tail where entry.index > state.applied.index { _ = try state.apply(entry) }
        let removal = makeTransaction(.init(client: 0, serial: 0, floor: 0), [], operations(state), caller: caller)
        let recovered = try state.recovered(by: removal, at: info)
        try await loop.submit { [self] in
            if let stopReason { throw StoreRefusal.stopped(stopReason) }
            if let trouble = diskTrouble { throw StoreRefusal.refused(trouble.cause, trouble.remedy) }
            guard raft.hardState == agreement, raft.last == last, !raft.isInstallingSnapshot else {
                throw StoreRefusal.refused("the cluster has changed meanwhile", "see selvage cluster status")
            }
            step(.recover(info))
            install(recovered, info)
        }
        .get()
    }
}
