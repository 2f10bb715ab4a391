// SPDX-License-Identifier: Apache-2.0
import Consensus
import Topology

/// Keeps commands out of the log that some member doesn't know: that member would have to stop.
extension Replica {
    /// The reason why a command can't be logged yet; `nil` if it can.
    ///
    /// Until an operator finishes an upgrade, commands stay in the format of the version before, so that every node can go back
    /// to it. The command that finishes the upgrade needs nodes that all know it, and nothing else.
    static func refusal(of transaction: Transaction, _ state: ClusterState) -> StoreRefusal? {
        let format = transaction.format
        guard format > state.format else { return nil }
        if let problem = state.problem(ofFormat: format) { return .refused(problem.reason, problem.remedy) }
        let isUpgrade = transaction.operations.contains { if case .setFormat = $0 { true } else { false } }
        if isUpgrade { return nil }
        return .refused(
            "the cluster's upgrade isn't finished, and this change needs it",
            "selvage cluster upgrade finishes it; afterwards no node can be downgraded")
    }

    /// Makes a command of this node.
    ///
    /// - Parameter caller: who asked for it; `nil` for the node itself.
    func makeTransaction(
        _ session: Transaction.SessionID, _ preconditions: [Transaction.Precondition],
        _ operations: [Transaction.Operation], caller: String?
    ) -> Transaction {
        let now = timeOfDay.now
        let known = withState { [id] state in
            (
                command: state.dated(operations, now: now), format: state.format,
                caller: caller ?? Principal.node(state.nodes[id]?.name ?? id.description).description
            )
        }
        var transaction = Transaction(
            session: session, time: known.command.time, preconditions: preconditions,
            operations: known.command.operations)
        transaction.setCaller(known.caller, clusterFormat: known.format)
        return transaction
    }

    /// Whether another node may propose a command. Only voters may change members, keys and certificates.
    /// A removed node stays connected for a moment, and may change nothing.
    static func mayPropose(_ transaction: Transaction, by node: NodeID, _ state: borrowing ClusterState) -> Bool {
        guard state.removed[node] == nil else { return false }
        if state.nodes[node]?.role == .voter { return true }
        for operation in transaction.operations where operation.needsVote(of: node) || operation.renames(in: state) {
            return false
        }
        return true
    }

    /// The command as a leader may log it; `nil` if it may not. Its own state is the latest, so it decides what the
    /// node that proposed the command checked before.
    func loggable(_ bytes: [UInt8]) -> [UInt8]? {
        if Transaction.format(of: bytes) <= format { return bytes }
        return Replica.loggable(bytes, stateApplier.state)
    }

    static func loggable(_ bytes: [UInt8], _ state: ClusterState) -> [UInt8]? {
        guard var transaction = try? Transaction(decoding: bytes) else { return nil }
        // The proposer may have applied the end of an upgrade before this leader.
        transaction.setCaller(transaction.caller ?? "", clusterFormat: state.format)
        // Encode it again: its first byte may claim a newer format than its contents need.
        return refusal(of: transaction, state) == nil ? transaction.encode() : nil
    }
}
