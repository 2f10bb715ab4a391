// SPDX-License-Identifier: Apache-2.0
import API
import Consensus
import Endpoints
import FlowState
import Foundation
import Founding
import Linux
import Store
import Synchronization
import TLS
import Topology

/// The secrets that encrypt replicated flow state, kept in a file of the node. The log contains only their fingerprints, and which one
/// is active. Nodes send each other the secrets over TLS.
final class StateKeys: Sendable {
    private let path: String
    private let secrets: Mutex<[String: [UInt8]]>
    /// Arrival of secrets, seconds since 1970. Recent ones are never deleted, because the log may not name them yet.
    private let came = Mutex<[String: Int64]>([:])
    private static let newSeconds: Int64 = 600

    init(_ directory: NodeDirectory) throws {
        path = directory.stateKeysFile
        var known: [String: [UInt8]] = [:]
        if let contents = try Files.read(path) {
            for line in String(decoding: contents, as: UTF8.self).split(separator: "\n") {
                guard let secret = bytes(hexadecimal: String(line)), secret.count == 32 else { continue }
                known[StateKeys.fingerprint(secret)] = secret
            }
        }
        secrets = Mutex(known)
    }

    static func fingerprint(_ secret: [UInt8]) -> String { hexadecimal(Cryptography.sha256(secret)) }

    /// Makes a secret. Returns its fingerprint.
    func make() throws -> String {
        let secret = Cryptography.random(32)
        try keep(secret)
        return StateKeys.fingerprint(secret)
    }

    func keep(_ secret: [UInt8]) throws {
        came.withLock { $0[StateKeys.fingerprint(secret)] = wallSeconds() }
        let all = secrets.withLock { secrets in
            secrets[StateKeys.fingerprint(secret)] = secret
            return secrets
        }
        try write(all)
    }

    /// Deletes all other secrets, except recent ones.
    func forget(except fingerprints: Set<String>) throws {
        let now = wallSeconds()
        let recent = came.withLock { came in
            came = came.filter { abs(now - $0.value) < StateKeys.newSeconds }
            return Set(came.keys)
        }
        let fingerprints = fingerprints.union(recent)
        let all: [String: [UInt8]]? = secrets.withLock { secrets in
            let kept = secrets.filter { fingerprints.contains($0.key) }
            guard kept.count != secrets.count else { return nil }
            secrets = kept
            return kept
        }
        if let all { try write(all) }
    }

    private func write(_ secrets: [String: [UInt8]]) throws {
        let text = secrets.sorted { $0.key < $1.key }.map { hexadecimal($0.value) + "\n" }.joined()
        try Files.replace(path, Array(text.utf8))
    }

    subscript(_ fingerprint: String) -> [UInt8]? { secrets.withLock { $0[fingerprint] } }
}

/// Distribution of the secrets. Each node fetches those that it lacks. The leader makes the first one, replaces it after a node was
/// removed, and completes replacements.
extension StateService {
    /// Time from the installation of a secret until its predecessor is deleted, at least. Until then nodes accept both.
    private static let retiringSeconds: Int64 = 120
    /// Time that a new secret waits for unreachable nodes before it becomes active. They fetch it when they are back.
    private static let patienceSeconds: Int64 = 30

    /// Runs one round. Called every few seconds, and when the cluster's secrets change.
    func keepSecrets() async throws {
        // One round at a time: two would each make a secret.
        guard startRound() else { return }
        defer { endRound() }
        let state = context.replica.state
        for record in state.stateKeys.values where keys[record.fingerprint] == nil { await fetch(record, state) }
        useSecrets(state)
        guard context.replica.agreement.role == .leader, state.nodes(without: Transaction.stateKeysFormat).isEmpty
        else {
            return
        }
        try await advance(state)
    }

    private func fetch(_ record: StateKeyRecord, _ state: ClusterState) async {
        for other in state.nodes.values.sorted(by: { $0.id < $1.id }) where other.id != context.replica.id {
            guard
                let secret = try? await context.ask(other.id, .stateSecret, Array(record.fingerprint.utf8), seconds: 2),
                StateKeys.fingerprint(secret) == record.fingerprint
            else { continue }
            do { try keys.keep(secret) } catch {
                context.say("warning: flow state: a secret can't be stored: \(error)")
            }
            return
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
            try? keys.forget(except: named)
        }
    }

    /// Makes a secret and proposes it to the cluster. It becomes active when all nodes have it, the first one at once.
    func installSecret(_ state: ClusterState, isFirst: Bool = false, caller: String? = nil) async throws {
        guard let number = (1...UInt8.max).first(where: { state.stateKeys[$0] == nil && !isRecent($0, state) }) else {
            return
        }
        let fingerprint = try keys.make()
        let record = StateKeyRecord(
            number: number, fingerprint: fingerprint, state: isFirst ? .active : .installed, since: wallSeconds())
        let outcome = await context.replica.write([.putStateKey(record)], by: caller)
        guard case .refused(.rejected(_, let problems)) = outcome else { return try outcome.get().result }
        context.say("warning: flow state: \(problems.first?.reason ?? "the cluster refused a new secret")")
    }

    /// Whether a number may have been used recently. Numbers ascend to 255 before they are reused, so that late datagrams aren't
    /// decrypted with another secret of the same number.
    private func isRecent(_ number: UInt8, _ state: ClusterState) -> Bool {
        guard let highest = state.stateKeys.keys.max(), highest < .max else { return false }
        return number <= highest
    }

    private func advance(_ state: ClusterState) async throws {
        let now = wallSeconds()
        guard !state.stateKeys.isEmpty else { return try await installSecret(state, isFirst: true) }
        if var next = state.stateKeys.values.first(where: { $0.state == .installed }) {
            // The node that made the secret may be gone before others got it. Then delete it after a while.
            guard keys[next.fingerprint] != nil else {
                guard now - next.since > StateService.patienceSeconds else { return }
                try await context.replica.write([.deleteStateKey(next.number)]).get()
                return
            }
            for other in state.nodes.values where other.id != context.replica.id {
                let has = try? await context.ask(other.id, .hasStateSecret, Array(next.fingerprint.utf8), seconds: 2)
                guard has == [1] || now - next.since > StateService.patienceSeconds else { return }
            }
            // Keep the time of installation: a node that was removed after it may have the secret.
            next.state = .active
            try await context.replica.write([.putStateKey(next)]).get()
            context.say("flow state is encrypted with secret \(next.number) now")
        } else if let old = state.stateKeys.values.first(where: { $0.state == .retiring }) {
            guard now - old.since > StateService.retiringSeconds else { return }
            try await context.replica.write([.deleteStateKey(old.number)]).get()
        } else if let active = state.stateKeys.values.first(where: { $0.state == .active }),
            await isToBeReplaced(active, state, now)
        {
            try await installSecret(state)
        }
    }

    /// Whether a removed node may have the active secret, or no node has it.
    private func isToBeReplaced(_ active: StateKeyRecord, _ state: ClusterState, _ now: Int64) async -> Bool {
        if state.removed.values.contains(where: { $0.at >= active.since }) { return true }
        guard keys[active.fingerprint] == nil, now - active.since > StateService.patienceSeconds else { return false }
        for other in state.nodes.values where other.id != context.replica.id {
            let has = try? await context.ask(other.id, .hasStateSecret, Array(active.fingerprint.utf8), seconds: 2)
            // A node that doesn't answer may have it.
            if has != [0] { return false }
        }
        return true
    }
}
