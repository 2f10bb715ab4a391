// SPDX-License-Identifier: Apache-2.0
import Consensus
import Controllers
import Endpoints
import FlowState
import Linux
import Log
import Store
import Synchronization
import Topology

/// Distribution of the secrets. Each node fetches those that it lacks. The leader takes the steps of ``SecretRotation``.
struct FlowStateKeyController: NodeService, Reconciler {
    let replica: Replica
    let rpc: PeerClient
    let keys: StateKeys
    let fileThread: SerialThread
    let useSecrets: @Sendable (ClusterState) -> Void
    var rotation = SecretRotation()

    var controllers: [Controller] {
        [
            Controller("secrets", on: [.stateKeysChanged], scope: .leaderWithStandby(), reconciler: self),
            Controller("secrets-file") { pass in
                pass.pollCluster()
                try await saveSecrets()
            }.with(stallTimeout: .seconds(6)),
        ]
    }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.hasStateKey) { fingerprint, _ in keys[fingerprint] != nil }
        router.handle(PeerCalls.stateKey) { fingerprint, node in
            guard replica.state.nodes[node] != nil, let secret = keys[fingerprint] else {
                throw StoreRefusal.refused("this node doesn't have that secret", "try another node")
            }
            return secret
        }
    }

    mutating func reconcile(_ pass: inout Pass) async throws {
        pass.pollCluster()
        let state = replica.state
        for record in state.stateKeys.values where keys[record.fingerprint] == nil { await fetch(record, state) }
        useSecrets(replica.state)
        try await advance(state, isLeader: pass.isLeader)
    }

    /// Brings the file of the secrets up to date.
    private func saveSecrets() async throws {
        guard !keys.isSaved else { return }
        try await fileThread.run { [keys] in try keys.save() }
    }

    private func fetch(_ record: StateKeyRecord, _ state: ClusterState) async {
        for other in state.nodes.values.sorted(by: { $0.id < $1.id }) where other.id != replica.id {
            guard let secret = try? await rpc.call(other.id, PeerCalls.stateKey, record.fingerprint),
                StateKeys.fingerprint(secret) == record.fingerprint
            else { continue }
            return keys.keep(secret)
        }
    }

    /// Makes a secret and proposes it to the cluster. It becomes active when all nodes have it, the first one at once.
    func installSecret(_ state: ClusterState, caller: String? = nil) async throws {
        // While the file can't be written, secrets would only pile up.
        try await saveSecrets()
        guard let record = SecretRotation.record(keys.make(), in: state, now: replica.timeOfDay.now) else {
            return
        }
        try await saveSecrets()
        try Task.checkCancellation()
        let outcome = await replica.write([.putStateKey(record)], by: caller)
        guard case .refused(.rejected(_, let problems)) = outcome else { return try outcome.get().result }
        Log.flowState.warning("\(problems.first?.reason ?? "the cluster refused a new secret")")
    }

    private mutating func advance(_ state: ClusterState, isLeader: Bool) async throws {
        func next(_ answers: [NodeID: Bool]?) -> SecretRotation.Step {
            let now = Moment(time: replica.timeOfDay.now)
            return rotation.next(state, own: keys.fingerprints, answers: answers, now: now)
        }
        var step = next(nil)
        guard isLeader, state.nodes[replica.id] != nil else { return }
        if case .ask(let fingerprint) = step {
            step = next(await rpc.callAll(state.nodes.keys, PeerCalls.hasStateKey, fingerprint))
        }
        // Other nodes may have taken a while to answer. The next round decides on what has changed meanwhile.
        guard replica.withState({ $0.stateKeys }) == state.stateKeys else { return }
        try Task.checkCancellation()
        switch step {
        case .wait, .ask: break
        case .install: try await installSecret(state)
        case .activate(let record):
            try await replica.write([.putStateKey(record)]).get()
            Log.flowState.info("flow state is encrypted with secret \(record.number) now")
        case .delete(let number): try await replica.write([.deleteStateKey(number)]).get()
        }
    }
}
