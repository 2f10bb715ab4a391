// SPDX-License-Identifier: Apache-2.0
import Consensus
import Controllers
import Endpoints
import Log
import Store

/// Takes the steps of an ``AuthorityRotation``.
struct CARotationController: NodeService, Reconciler {
    let replica: Replica
    let rpc: PeerClient
    let isClockSettled: @Sendable () -> Bool
    let ownReadiness: @Sendable (_ fingerprint: String) -> AuthorityRotation.Answer
    var rotation = AuthorityRotation()

    var controllers: [Controller] { [Controller("rotation", scope: .leaderWithStandby(), reconciler: self)] }

    mutating func reconcile(_ pass: inout Pass) async throws {
        pass.pollCluster()
        guard isClockSettled() else { return }
        let state = replica.state
        let now = Moment(time: replica.timeOfDay.now)
        var step = try rotation.next(state, answers: nil, now: now)
        guard pass.isLeader else { return }
        if case .ask(let fingerprint) = step {
            let answers = await readiness(of: Array(state.nodes.keys), for: fingerprint)
            // The rotation may have been replaced meanwhile, or a node may have joined.
            let current = replica.state
            guard current.authorities == state.authorities else { return }
            step = try rotation.next(current, answers: answers, now: now)
        }
        try Task.checkCancellation()
        switch step {
        case .wait, .ask: break
        case .activate(let authority):
            try await replica.write([.putAuthority(authority)]).get()
            Log.certificates.info("CA \(authority.fingerprint.prefix(16)) signs all new certificates")
        case .delete(let fingerprint):
            try await replica.write([.deleteAuthority(fingerprint)]).get()
            Log.certificates.info("CA \(fingerprint.prefix(16)) is no longer trusted")
        }
    }

    private func readiness(of nodes: [NodeID], for fingerprint: String) async -> [NodeID: AuthorityRotation.Answer] {
        async let keys = rpc.callAll(nodes, PeerCalls.hasCAKey, fingerprint)
        var answers = [replica.id: ownReadiness(fingerprint)]
        for (node, trusts) in await rpc.callAll(nodes, PeerCalls.trustsCA, fingerprint) {
            answers[node] = .init(trusts: trusts, hasKey: await keys[node] == true)
        }
        return answers
    }
}
