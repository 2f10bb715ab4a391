// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Consensus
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
final class KeyService: NodeService {
    private let context: NodeContext
    /// Only jobs of the host's thread lock it. `nil` once the node stops.
    private let exchange: Mutex<KeyExchange?>
    /// A copy for readers that can't wait for the engine.
    private let published = Mutex(KeyExchange())
    /// The addresses that peers have named for their packets, by their tunnel address.
    private let destinations = Mutex<[IPAddress: IPAddress]>([:])
    private let rounds = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    /// Whether the last round found tunnels or keys.
    private let isInUse = Atomic(true)

    private static let timeoutSeconds: Int64 = 2
    /// Time for which requests fail before the alarm, nanoseconds.
    private static let alarmDelay: UInt64 = 2_000_000_000

    /// An encrypted tunnel, and the node at its other end.
    private struct Partner {
        var tunnel: TunnelReport
        var node: NodeRecord

        var peer: KeyExchange.Peer { .init(node: node.id.value, isDown: tunnel.state == .down) }
    }

    init(_ context: NodeContext) {
        self.context = context
        exchange = Mutex(KeyExchange(lifetime: context.configuration.tunnelKeyLifetime))
    }

    var statuses: [InnerAddresses: KeyExchange.Status] {
        published.withLock { $0.statuses(now: monotonicNanoseconds()) }
    }

    /// The address that encrypted packets for a tunnel address go to: that of its NAT, if it has one.
    func destination(for remote: IPAddress) -> IPAddress { destinations.withLock { $0[remote] } ?? remote }

    /// Inherited keys belong to the nodes of the stored state, so they are sorted before the replica brings a newer one.
    func start() { _ = DroppedErrors.attempt("the keys of tunnels aren't read") { try step { _, _ in } } }

    func handle(_ event: NodeEvent) {
        switch event {
        case .tunnelsChanged, .clusterChanged: rounds.continuation.yield()
        default: break
        }
    }

    func run() async {
        let period = Duration.nanoseconds(min(1_000_000_000, context.configuration.tunnelKeyLifetime / 4))
        await withDiscardingTaskGroup { group in
            group.addTask { [self] in
                repeat {
                    if isInUse.load(ordering: .relaxed) { rounds.continuation.yield() }
                } while await Beat.next(period)
            }
            for await _ in rounds.stream {
                for question in await context.hostThread.run({ [self] in round() }) {
                    group.addTask { [self] in await ask(question) }
                }
            }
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
            let installed = try context.datapath.keys.installedKeys()
            let isWanted = context.agent.topology.zones.values.contains { $0.step != .off }
            isInUse.store(isWanted || !installed.isEmpty, ordering: .relaxed)
            for id in exchange.observe(partners.mapValues(\.peer), installed, now: monotonicNanoseconds()) {
                try context.datapath.keys.remove(id)
            }
            return try body(&exchange, partners)
        }
    }

    /// A host without a node, such as a removed one, gets no keys.
    private func partners() -> [InnerAddresses: Partner] {
        let nodes = context.replica.withState {
            Dictionary($0.nodes.values.map { ($0.name, $0) }) { first, _ in first }
        }
        var partners: [InnerAddresses: Partner] = [:]
        for tunnel in context.agent.probedTunnels() where tunnel.isEncrypted {
            partners[tunnel.innerAddresses] = nodes[tunnel.host].map { Partner(tunnel: tunnel, node: $0) }
        }
        return partners
    }

    private func round() -> [KeyExchange.Question] {
        DroppedErrors.attempt("the keys of tunnels don't change") {
            try step { exchange, partners in
                let now = monotonicNanoseconds()
                let alarms = exchange.statuses(now: now).sorted { $0.key < $1.key }.compactMap { tunnel, status in
                    partners[tunnel].flatMap { alarm(status, host: $0.node.name) }
                }
                context.alarms.set(.keys, alarms)
                return exchange.questions(partners.mapValues(\.peer), now: now)
            }
        } ?? []
    }

    private func alarm(_ status: KeyExchange.Status, host: String) -> Alarm? {
        guard let failure = status.failure, failure.duration >= Self.alarmDelay,
            status.sendingAge ?? .max >= context.configuration.tunnelKeyLifetime
        else { return nil }
        let effect =
            status.sendingAge == nil
            ? "there is no key for the tunnel to \(host), so it carries nothing"
            : "the key for the tunnel to \(host) is overdue, and stays in use"
        return Alarm(
            .keys, about: host, "\(effect) (\(failure.reason))",
            remedy: "keys come by themselves when both nodes run and reach each other by TCP; selvage doctor tries that"
        )
    }

    // MARK: - Sending keys

    private func ask(_ question: KeyExchange.Question) async {
        do {
            let answer = try await context.ask(
                NodeID(question.node), .tunnelKey, question.request.bytes, seconds: Self.timeoutSeconds)
            let grant = try KeyGrant(reading: answer)
            try await context.hostThread.run { [self] in try install(grant, for: question) }
        } catch {
            let reason = String("\(error)".prefix { $0 != "\n" })
            let pause = await context.hostThread.run { [self] in
                exchange.withLock { $0?.fail(question, reason: reason, now: monotonicNanoseconds()) }
            }
            try? await Task.sleep(for: .nanoseconds(pause ?? 0))
        }
        rounds.continuation.yield()
    }

    private func install(_ grant: KeyGrant, for question: KeyExchange.Question) throws {
        try step { exchange, partners in
            guard exchange.awaits(question), let tunnel = partners[question.request.tunnel]?.tunnel else { return }
            guard grant.address.family == tunnel.local.family else {
                throw MalformedBytes("an address of another family")
            }
            let source = try OuterAddresses().local(for: tunnel.local, toward: grant.address)
            try context.datapath.keys.install(grant.association(for: question.request.tunnel, from: source))
            exchange.accept(question, spi: grant.spi, now: monotonicNanoseconds())
            let remotes = Set(partners.values.map(\.tunnel.remote))
            destinations.withLock { known in
                known = known.filter { remotes.contains($0.key) }
                known[tunnel.remote] = grant.address
            }
        }
    }

    // MARK: - Receiving keys

    /// Answers `PeerMethod.tunnelKey`.
    func grant(_ bytes: [UInt8], to node: NodeID) async throws -> [UInt8] {
        let request = try TunnelKeyRequest(reading: bytes)
        defer { rounds.continuation.yield() }
        return try await context.hostThread.run { [self] in try grant(request, to: node).bytes }
    }

    private func grant(_ request: TunnelKeyRequest, to node: NodeID) throws -> KeyGrant {
        try step { exchange, partners in
            guard let partner = partners[request.tunnel.reversed],
                let id = exchange.grant(
                    request, from: node.value, spi: .random(in: KeyID.spis), now: monotonicNanoseconds())
            else {
                throw StoreRefusal.refused(
                    context.agent.tunnelProblem ?? "it doesn't know of this encrypted tunnel yet", "see selvage status")
            }
            let outer = try OuterAddresses()
            let tunnel = partner.tunnel
            let port = context.agent.encryptedPort
            let material = KeyMaterial(
                Cryptography.random(KeyMaterial.length), for: context.datapath.keys.receivingCipher)
            let local = try outer.local(for: tunnel.local, toward: tunnel.remote)
            try context.datapath.keys.install(
                SecurityAssociation(
                    id, material, local: local, remote: tunnel.remote, remotePort: partner.node.encryptedPort))
            let isOfDefaultZone = context.agent.topology.hosts[context.name]?.tunnelAddresses["default"] == tunnel.local
            let translated = outer.translated(own: context.identity.peerAddress, for: partner.node.peerAddress)
            let address = isOfDefaultZone && translated?.family == tunnel.local.family ? translated : nil
            return KeyGrant(spi: id.spi, material, address: address ?? tunnel.local, port: port)
        }
    }
}
