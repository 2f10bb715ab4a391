// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Consensus
import Controllers
import Datapath
import Encryption
import Founding
import Gossip
import Linux
import Store
import Synchronization
import TLS
import Topology
import Wire

/// Carries out the `KeyExchange`: asks other nodes for keys, grants theirs, and keeps the engine's keys accordingly.
final class TunnelKeyService: NodeService {
    private let replica: Replica
    private let agent: Agent
    private let datapath: any EncryptingDatapath
    private let rpc: PeerClient
    private let runtime: ControllerRuntime
    private let hostThread: SerialThread
    private let peerAddress: String
    private let keyLifetime: UInt64
    /// Only jobs of the host's thread lock it. `nil` once the node stops.
    private let exchange: Mutex<KeyExchange?>
    /// A copy for readers that can't wait for the engine.
    private let published = Mutex(KeyExchange())
    /// The addresses that peers have named for their packets, by their tunnel address.
    private let destinations = Mutex<[IPAddress: IPAddress]>([:])
    /// Whether the last round found tunnels or keys.
    private let isInUse = Atomic(true)

    private static let exchanged = Trigger("tunnel keys")
    /// Time for which requests fail before the alarm, nanoseconds.
    private static let alarmDelay: UInt64 = 2_000_000_000

    /// An encrypted tunnel, and the node at its other end.
    private struct Partner {
        var tunnel: TunnelReport
        var node: NodeRecord

        var peer: KeyExchange.Peer { .init(node: node.id.value, isDown: tunnel.state == .down) }
    }

    init(
        replica: Replica, agent: Agent, datapath: any EncryptingDatapath, rpc: PeerClient, runtime: ControllerRuntime,
        hostThread: SerialThread, peerAddress: String, keyLifetime: UInt64
    ) {
        (self.replica, self.agent, self.datapath, self.rpc) = (replica, agent, datapath, rpc)
        (self.runtime, self.hostThread, self.peerAddress, self.keyLifetime) = (
            runtime, hostThread, peerAddress, keyLifetime
        )
        exchange = Mutex(KeyExchange(lifetime: keyLifetime))
    }

    var statuses: [InnerAddresses: KeyExchange.Status] {
        published.withLock { $0.statuses(now: monotonicNanoseconds()) }
    }

    /// The address that encrypted packets for a tunnel address go to: that of its NAT, if it has one.
    func destination(for remote: IPAddress) -> IPAddress { destinations.withLock { $0[remote] } ?? remote }

    /// Inherited keys belong to the nodes of the stored state, so they are sorted before the replica brings a newer one.
    func start() { _ = DroppedErrors.attempt("can't read the tunnel keys") { try step { _, _ in } } }

    var controllers: [Controller] {
        [
            Controller("tunnel-keys", on: [.tunnelsChanged, .clusterChanged, Self.exchanged], thread: hostThread) {
                [self] pass in
                // Concurrently, so that an unreachable peer delays no other tunnel.
                for question in round() { Task { await ask(question) } }
                if isInUse.load(ordering: .relaxed) { pass.period = min(.seconds(1), .nanoseconds(keyLifetime / 4)) }
            }
        ]
    }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.tunnelKey) { [self] request, node in
            defer { runtime.fire(Self.exchanged) }
            return try await hostThread.run { [self] in try grant(request, to: node) }
        }
    }

    func stop() { exchange.withLock { $0 = nil } }

    /// Brings the exchange up to date, then lets `body` go on with it. Blocks.
    private func step<Value>(_ body: (inout KeyExchange, [InnerAddresses: Partner]) throws -> Value) throws -> Value {
        try exchange.withLock { slot in
            guard var exchange = slot else { throw StoreRefusal.stopped("it is shutting down") }
            defer {
                slot = exchange
                published.withLock { $0 = exchange }
            }
            let partners = partners()
            let installed = try datapath.keys.installedKeys()
            let isWanted = agent.topology.zones.values.contains { $0.step != .off }
            isInUse.store(isWanted || !installed.isEmpty, ordering: .relaxed)
            for id in exchange.observe(partners.mapValues(\.peer), installed, now: monotonicNanoseconds()) {
                try datapath.keys.remove(id)
            }
            return try body(&exchange, partners)
        }
    }

    /// A host without a node, such as a removed one, gets no keys.
    private func partners() -> [InnerAddresses: Partner] {
        let nodes = replica.withState {
            Dictionary($0.nodes.values.map { ($0.name, $0) }) { first, _ in first }
        }
        var partners: [InnerAddresses: Partner] = [:]
        for tunnel in agent.probedTunnels() where tunnel.isEncrypted {
            partners[tunnel.innerAddresses] = nodes[tunnel.host].map { Partner(tunnel: tunnel, node: $0) }
        }
        return partners
    }

    private func round() -> [KeyExchange.Question] {
        DroppedErrors.attempt("can't update the tunnel keys") {
            try step { exchange, partners in
                let now = monotonicNanoseconds()
                let alarms = exchange.statuses(now: now).sorted { $0.key < $1.key }.compactMap { tunnel, status in
                    partners[tunnel].flatMap { alarm(status, host: $0.node.name) }
                }
                replica.alarms.set(.keys, alarms)
                return exchange.questions(partners.mapValues(\.peer), now: now)
            }
        } ?? []
    }

    private func alarm(_ status: KeyExchange.Status, host: String) -> Alarm? {
        guard let failure = status.failure, failure.duration >= Self.alarmDelay,
            status.sendingAge ?? .max >= keyLifetime
        else { return nil }
        let effect =
            status.sendingAge == nil
            ? "there is no key for the tunnel to \(host), so it passes no traffic"
            : "the key for the tunnel to \(host) is overdue for rotation, and stays in use"
        return Alarm(
            .keys, about: host, "\(effect) (\(failure.reason))",
            remedy: "keys are exchanged automatically when both nodes can connect over TCP; selvage doctor tests that"
        )
    }

    // MARK: - Sending keys

    private func ask(_ question: KeyExchange.Question) async {
        do {
            let grant = try await rpc.call(NodeID(question.node), PeerCalls.tunnelKey, question.request)
            try await hostThread.run { [self] in try install(grant, for: question) }
        } catch {
            let reason = String("\(error)".prefix { $0 != "\n" })
            let pause = try? await hostThread.run { [self] in
                exchange.withLock { $0?.fail(question, reason: reason, now: monotonicNanoseconds()) }
            }
            try? await Task.sleep(for: .nanoseconds(pause ?? 0))
        }
        runtime.fire(Self.exchanged)
    }

    private func install(_ grant: KeyGrant, for question: KeyExchange.Question) throws {
        try step { exchange, partners in
            guard exchange.awaits(question), let tunnel = partners[question.request.tunnel]?.tunnel else { return }
            guard grant.address.family == tunnel.local.family else {
                throw MalformedBytes("an address of the wrong family")
            }
            let source = try OuterAddresses().local(for: tunnel.local, toward: grant.address)
            try datapath.keys.install(grant.association(for: question.request.tunnel, from: source))
            exchange.accept(question, spi: grant.spi, now: monotonicNanoseconds())
            let remotes = Set(partners.values.map(\.tunnel.remote))
            destinations.withLock { known in
                known = known.filter { remotes.contains($0.key) }
                known[tunnel.remote] = grant.address
            }
        }
    }

    // MARK: - Receiving keys

    private func grant(_ request: TunnelKeyRequest, to node: NodeID) throws -> KeyGrant {
        try step { exchange, partners in
            guard let partner = partners[request.tunnel.reversed],
                let id = exchange.grant(
                    request, from: node.value, spi: .random(in: KeyID.spis), now: monotonicNanoseconds())
            else {
                throw StoreRefusal.refused(
                    agent.tunnelProblem ?? "it doesn't know of this encrypted tunnel yet", "see selvage status")
            }
            let outer = try OuterAddresses()
            let tunnel = partner.tunnel
            let port = agent.encryptedPort
            let material = KeyMaterial(
                Cryptography.random(KeyMaterial.length), for: datapath.keys.receivingCipher)
            let local = try outer.local(for: tunnel.local, toward: tunnel.remote)
            try datapath.keys.install(
                SecurityAssociation(
                    id, material, local: local, remote: tunnel.remote, remotePort: partner.node.encryptedPort))
            let isOfDefaultZone = agent.topology.hosts[agent.host]?.tunnelAddresses["default"] == tunnel.local
            let translated = outer.translated(own: peerAddress, for: partner.node.peerAddress)
            let address = isOfDefaultZone && translated?.family == tunnel.local.family ? translated : nil
            return KeyGrant(spi: id.spi, material, address: address ?? tunnel.local, port: port)
        }
    }
}
