// SPDX-License-Identifier: Apache-2.0
import Consensus
import Endpoints
import FlowState
import Linux
import Store
import Synchronization
import Topology

/// Distribution of the secrets. Each node fetches those that it lacks. The leader takes the steps of ``SecretRotation``.
extension StateService {
    /// Runs one round. Called every few seconds, and when the cluster's secrets change.
    func keepSecrets() async throws {
        // One round at a time: two would each make a secret.
        guard startRound() else { return }
        defer { endRound() }
        let state = context.replica.state
        for record in state.stateKeys.values where keys[record.fingerprint] == nil { await fetch(record, state) }
        useSecrets(context.replica.state)
        try await advance(state)
    }

    /// Brings the file of the secrets up to date.
    func saveSecrets() async throws {
        guard !keys.isSaved else { return }
        try await context.fileThread.run { [keys] in try keys.save() }
    }

    private func fetch(_ record: StateKeyRecord, _ state: ClusterState) async {
        for other in state.nodes.values.sorted(by: { $0.id < $1.id }) where other.id != context.replica.id {
            guard
                let secret = try? await context.ask(other.id, .stateSecret, Array(record.fingerprint.utf8), seconds: 2),
                StateKeys.fingerprint(secret) == record.fingerprint
            else { continue }
            return keys.keep(secret)
        }
    }

    /// Uses those of the cluster's secrets that this node has.
    func useSecrets(_ state: ClusterState) {
        var secrets: [UInt8: [UInt8]] = [:]
        var active: UInt8?
        for record in state.stateKeys.values {
            guard let secret = keys[record.fingerprint] else { continue }
            secrets[record.number] = secret
            if record.state == .active { active = record.number }
        }
        // Until the active secret arrives, encrypt with its predecessor, which the others still accept.
        if active == nil {
            active = state.stateKeys.values.first { $0.state == .retiring && secrets[$0.number] != nil }?.number
        }
        do { try port.setSecrets(secrets, active: active) } catch { context.say("warning: flow state: \(error)") }
        // Delete no secrets during a replacement: a new one may not be in the state yet.
        let named = Set(state.stateKeys.values.map(\.fingerprint))
        if !named.isEmpty, state.stateKeys.values.allSatisfy({ $0.state != .installed }), secrets.count == named.count {
            keys.forget(except: named)
        }
    }

    /// Makes a secret and proposes it to the cluster. It becomes active when all nodes have it, the first one at once.
    func installSecret(_ state: ClusterState, caller: String? = nil) async throws {
        // While the file can't be written, secrets would only pile up.
        try await saveSecrets()
        guard let record = SecretRotation.record(keys.make(), in: state, now: context.replica.timeOfDay.now) else {
            return
        }
        try await saveSecrets()
        let outcome = await context.replica.write([.putStateKey(record)], by: caller)
        guard case .refused(.rejected(_, let problems)) = outcome else { return try outcome.get().result }
        context.say("warning: flow state: \(problems.first?.reason ?? "the cluster refused a new secret")")
    }

    private func advance(_ state: ClusterState) async throws {
        func next(_ answers: [NodeID: Bool]?) -> SecretRotation.Step {
            let now = Moment(time: context.replica.timeOfDay.now)
            return keys.rotation.withLock { $0.next(state, own: keys.fingerprints, answers: answers, now: now) }
        }
        var step = next(nil)
        guard context.replica.agreement.role == .leader, state.nodes[context.replica.id] != nil,
            state.nodes(without: Transaction.stateKeysFormat).isEmpty
        else { return }
        if case .ask(let fingerprint) = step {
            let answers = await context.askOthers(state.nodes.keys, .hasStateSecret, Array(fingerprint.utf8))
            step = next(answers.mapValues { $0 == [1] })
        }
        // Other nodes may have taken a while to answer. The next round decides on what has changed meanwhile.
        guard context.replica.withState({ $0.stateKeys }) == state.stateKeys else { return }
        switch step {
        case .wait, .ask: break
        case .install: try await installSecret(state)
        case .activate(let record):
            try await context.replica.write([.putStateKey(record)]).get()
            context.say("flow state is encrypted with secret \(record.number) now")
        case .delete(let number): try await context.replica.write([.deleteStateKey(number)]).get()
        }
    }
}
