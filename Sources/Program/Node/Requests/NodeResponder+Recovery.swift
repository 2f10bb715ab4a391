// SPDX-License-Identifier: Apache-2.0
import API
import Answers
import Consensus
import Endpoints
import Founding
import Linux
import NIOCore
import Store

extension NodeResponder {
    func logStanding() async throws -> LogStanding {
        let status = try await replica.status()
        return LogStanding(
            term: status.agreement.term, lastTerm: status.last.term, lastIndex: status.last.index,
            hasLeader: status.agreement.leader != nil)
    }

    func recover(without names: [String], force: Bool, by caller: Caller) async throws -> RecoveryAnswer {
        let (state, own) = (replica.state, try find(name))
        // A voter may have been lost between its removal and the end of that membership change.
        let leaving = state.removed.values.filter { names.contains($0.name) && state.node(named: $0.name) == nil }
        let lost = try Set(names).subtracting(leaving.map(\.name)).sorted().map(find)
        guard !lost.contains(own) else {
            throw StoreRefusal.refused("\(name) is this node", "run the command on a node that has survived")
        }
        guard own.role == .voter, try certificates.signer(state) != nil else {
            throw StoreRefusal.refused(
                "\(name) doesn't have the cluster's CA key",
                "run this command on a voter; if none has survived, use selvage cluster recover without --lost")
        }
        let check = try await survey(state, own: own, lost: Set(lost.map(\.id) + leaving.map(\.id)))
        // With a leader, a removal does the same without any risk.
        if let objection = check.objection, !force || check.standings[own.id]?.hasLeader == true { throw objection }

        try await replica.recover(after: check.latest, by: caller.author) { state in
            let removals = lost.compactMap { state.nodes[$0.id] }.flatMap { node in
                [.removeNode(node.id)] + noteSecrets(of: node, in: state)
            }
            return [.setRole(own.id, .voter)] + removals
        }
        let removed = Set(names).sorted()
        caller.audit("the cluster was recovered without \(removed.joined(separator: ", "))")
        try await replica.barrier(timeout: .seconds(20))
        let secrets = lost.flatMap(NodeSecrets(state).describe)
        return RecoveryAnswer(
            cluster: identity.cluster, node: name, removed: removed, silent: check.uncompared.map(\.name),
            rolledBack: check.ahead.map(\.name),
            voters: replica.state.nodes.values.filter { $0.role == .voter }.map(\.name).sorted(),
            secrets: secrets.reduce(into: []) { if !$0.contains($1) { $0.append($1) } })
    }

    private func survey(_ state: ClusterState, own: NodeRecord, lost: Set<NodeID>) async throws -> RecoveryCheck {
        let others = state.nodes.keys.filter { $0 != own.id }
        async let responding = others.concurrentMap { await rpc.ping($0) ? $0 : nil }
        var standings = await rpc.callAll(others, PeerCalls.logStanding, ()).filter(\.value.isPlausible)
        standings[own.id] = try await logStanding()
        return RecoveryCheck(
            own: own, nodes: state.nodes.values.sorted { $0.name < $1.name },
            members: try await replica.status().members,
            lost: lost, responding: Set(await responding.compactMap(\.self)), standings: standings)
    }
}
