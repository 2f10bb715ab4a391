// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Consensus
import Datapath
import Endpoints
import Linux
import Store
import Synchronization
import Topology

/// Requests about the interfaces of hosts.
extension NodeResponder {
    func bindingProblems(_ bindings: [(port: String, place: HostInterface)]) async -> [Problem] {
        var vital: [String: [String: String]] = [:]
        var pending: [String: Task<[String: String]?, Never>] = [:]
        for host in Set(bindings.map(\.place.host)) {
            if host == name {
                vital[host] = agent.vitalInterfaces
                continue
            }
            switch vitalInterfaces.lookUp(host, ask: { await askVitalInterfaces(of: host) }) {
            case .known(let reasons): vital[host] = reasons
            case .pending(let task): pending[host] = task
            }
        }
        for (host, task) in pending { vital[host] = await task.value }
        return bindings.compactMap { port, place in
            vital[place.host]?[place.interface].map { reason in
                Problem(
                    port, "\(place.interface) of \(place.host) \(reason): binding it would cut the host off",
                    remedy: VitalInterfaces.remedy)
            }
        }
    }

    func hostBridgeProblems(_ bridges: [String: DevicePath]) async -> [Problem] {
        let (names, state) = (bridges.keys.sorted(), replica.state)
        let nodes = state.nodes.values.filter { state.topology.forwards($0.name) }.sorted { $0.name < $1.name }
        let refusals = await nodes.concurrentMap { node in
            try? await node.name == name
                ? hostBridges.refusals(of: names) : rpc.call(node.id, PeerCalls.hostBridgeRefusals, names)
        }
        return bridges.sorted { $0.key < $1.key }.compactMap { linux, path in
            let reasons = zip(nodes, refusals).compactMap { node, found in
                found?[linux].map { "hostBridge \(linux) on \(node.name) \($0)" }
            }
            return reasons.first.map { Problem(path, $0, remedy: HostBridgeService.remedy) }
        }
    }

    /// `nil` if the host has no node, or one that doesn't answer.
    private func askVitalInterfaces(of host: String) async -> [String: String]? {
        guard let node = replica.state.node(named: host) else { return nil }
        return try? await rpc.call(node.id, PeerCalls.vitalInterfaces, ())
    }

    func release(_ interface: String, on host: String) async throws -> Bool {
        let outcome =
            try await host == name
            ? boundary.release(interface) : rpc.call(find(host).id, PeerCalls.releaseInterface, interface)
        switch outcome {
        case .done(let wasClosed): return wasClosed
        case .refused(let reason, let remedy): throw StoreRefusal.refused(reason, remedy)
        }
    }

}

/// A node's answer to ``PeerCalls/releaseInterface``.
enum ReleaseOutcome: Codable {
    case done(wasClosed: Bool)
    case refused(reason: String, remedy: String)
}

/// The vital interfaces of other hosts, as they reported them a moment ago. Many writes share one request.
final class VitalInterfaceCache: Sendable {
    enum Answer {
        /// Reasons by interface.
        case known([String: String])
        case pending(Task<[String: String]?, Never>)
    }

    private let answers = Mutex<[String: (answer: Answer, expires: ContinuousClock.Instant)]>([:])

    private static let lifetime = Duration.seconds(2)
    /// A host that doesn't answer delays a write by the request's timeout, so it is asked less often.
    private static let silenceLifetime = Duration.seconds(10)
    /// Number of hosts. Callers may name hosts that don't exist.
    private static let mostHosts = 4096

    func lookUp(_ host: String, ask: @escaping @Sendable () async -> [String: String]?) -> Answer {
        answers.withLock { answers in
            let now = ContinuousClock.now
            if let known = answers[host], known.expires > now { return known.answer }
            if answers.count >= Self.mostHosts { answers.removeAll() }
            let task = Task { [self] in
                let reasons = await ask()
                note(reasons, of: host)
                return reasons
            }
            answers[host] = (.pending(task), now + Self.lifetime)
            return .pending(task)
        }
    }

    private func note(_ reasons: [String: String]?, of host: String) {
        let expires = ContinuousClock.now + (reasons == nil ? Self.silenceLifetime : Self.lifetime)
        answers.withLock { $0[host] = (.known(reasons ?? [:]), expires) }
    }
}
