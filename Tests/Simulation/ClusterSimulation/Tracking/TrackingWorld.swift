// SPDX-License-Identifier: Apache-2.0
import Agent
import TestSupport
import Topology
import Wire

/// Generates a random scenario while a ``ScenarioRun`` performs it. Connections open and close while rules and pools change,
/// workloads move and are replaced, nodes stop and crash, tables are flushed, and the network loses packets.
package final class TrackingWorld {
    /// Bugs to put in, each of which a run must find.
    package enum Bug: String, Sendable, CaseIterable {
        case noReservations, clientsNotRestored, serversNotRestored, opensWithoutAsking
        case neverSweeps, neverAnswers, stopsWithoutSweep, endingsIgnored, entryHostsConfused

        var omissions: ConnectionCollector.Omissions {
            switch self {
            case .noReservations: .reservations
            case .clientsNotRestored: .clientRestore
            case .serversNotRestored: .serverRestore
            case .opensWithoutAsking: .recordRequests
            case .neverSweeps: .sweeps
            case .neverAnswers, .stopsWithoutSweep, .endingsIgnored, .entryHostsConfused: []
            }
        }
    }

    /// What the ends of an open connection will still send.
    struct Conversation {
        var name: String
        var connection: SimulatedConnection
        /// Last first.
        var packets: [(flags: UInt8, isReply: Bool)]
        /// Whether all its requests are fragmented.
        var isAlwaysLarge: Bool
    }

    var random: SeededRandom
    let run: ScenarioRun
    private let seed: UInt64
    /// Whether outside clients use announced VIPs and three uplinks, and change between their edges.
    let hasEdges: Bool
    /// Whether few clients reuse few source ports. That finds defects between successive connections sooner.
    package var isDense = false
    /// Whether hosts stall, and nodes suspect silent hosts.
    package var hasStalls = false

    var conversations: [Conversation] = []
    var finished: [SimulatedConnection] = []
    /// The tuples of connections that broke under an exemption. Their clients still use them.
    private var stuckTuples: Set<ConnectionTuple> = []
    var nextPort: UInt16 = 32_768
    private var nextName = 0
    /// The upstream router's hash seed, and when it changed last.
    private var upstream: (seed: UInt64, since: UInt64) = (1, 0)

    private static let steps = 2000

    /// - Parameter watchedPort: the source port of a connection whose state `say` gets whenever it changes.
    package init(
        seed: UInt64, bug: Bug? = nil, hasEdges: Bool = false, watchedPort: UInt16? = nil,
        say: ((String) -> Void)? = nil
    ) {
        (random, self.seed, self.hasEdges) = (SeededRandom(seed: seed), seed, hasEdges)
        run = ScenarioRun(hasEdges: hasEdges, seed: seed, bug: bug, say: say)
        run.watchedPort = watchedPort
    }

    var cluster: TrackingCluster { run.cluster }
    var ports: TrackingPorts { run.ports }
    var violation: String? { run.failures.first { $0.exemption == nil }?.text }
    package var counts: [String: Int] { run.counts }
    package var packetDigest: UInt64 { cluster.packetDigest }

    /// The lines so far.
    package var scenario: Scenario { Scenario(lines: run.lines.map(\.text), hasEdges: hasEdges, seed: seed) }

    /// Returns what was violated, if anything was.
    package func live() -> String? {
        for _ in 0..<Self.steps where violation == nil {
            forgetExpired()
            switch pick(0..<1000) {
            case ..<130: openSome()
            case ..<880: if !conversations.isEmpty { advance(pick(conversations.indices)) }
            case ..<895: if !conversations.isEmpty { sendError(about: pick(conversations)) }
            case ..<975: if isDense { openSome() } else { intrude() }
            case ..<980 where hasEdges: rehash()
            case 990... where hasStalls: stall()
            default: disturb()
            }
        }
        return violation
    }

    func pick<Items: Collection>(_ items: Items) -> Items.Element {
        items[items.index(items.startIndex, offsetBy: Int.random(in: 0..<items.count, using: &random))]
    }

    /// Performs a line, and retires the conversations that it has ended.
    func perform(_ line: String) {
        guard violation == nil else { return }
        let failures = run.failures.count
        do { try run.perform(line) } catch { preconditionFailure("\(line): \(error)") }
        for index in conversations.indices.reversed() {
            if let current = run.connections[conversations[index].name] {
                conversations[index].connection = current
                continue
            }
            let ended = conversations.remove(at: index)
            if run.failures.count > failures, run.abandoned.contains(ended.name) {
                stuckTuples.insert(ended.connection.tuple)
            } else {
                finished.append(ended.connection)
            }
        }
    }

    // MARK: - Connections

    /// A third of the connections share the source port of an open one, and a quarter reuse the tuple of a closed one.
    private func openSome() {
        let open = conversations.map(\.connection)
        var new = plan(from: anyClient(), port: pick([80, 81]))
        if pick(0..<4) == 0, let old = finished.popLast(), old.isTCP, old.service == run.openPort {
            new = old
        } else if pick(0..<2) == 0, !open.isEmpty, case let other = pick(open), other.service == run.openPort {
            new = plan(from: other.client, port: run.openPort, like: other.tuple)
        }
        if isDense, pick(0..<4) > 0, let other = (open.suffix(4) + finished.suffix(4)).randomElement(using: &random) {
            new = plan(from: other.client, port: run.openPort, like: other.tuple)
        }
        if hasEdges, pick(0..<8) == 0, let twin = directTwin() { new = twin }
        // A client's own stack uses no tuple twice. Nobody can tell when a UDP session has ended.
        let rivals = open + finished.filter { !$0.isTCP }
        guard !rivals.contains(where: { $0.tuple == new.tuple }), !stuckTuples.contains(new.tuple) else { return }
        self.open(new, packets: pick([0, 2, 2, 30]))
    }

    func open(_ new: SimulatedConnection, packets count: Int, mayFragment: Bool = true) {
        nextName += 1
        let (name, failures) = ("c\(nextName)", run.failures.count)
        let isLarge = mayFragment && !new.isTCP && new.tuple.family == .ipv4 && pick(0..<8) == 0
        let server = new.servers[0].name == "decoy" ? " server=\(new.servers[0])" : ""
        perform(
            "connect \(name) \(new.tuple) from=\(hashed(new, among: new.edges) ?? new.client)\(server)"
                + (isLarge ? " fragments" : ""))
        guard let connection = run.connections[name] else {
            if run.failures.count > failures { stuckTuples.insert(new.tuple) }
            return
        }
        let first = Bool.random(using: &random)
        var packets = [(Segment.synAck, true), (Segment.ack, false)]
        // A one-way stream.
        if !new.isTCP, pick(0..<4) == 0 { packets = Array(repeating: (Segment.ack, false), count: 4) + packets }
        for _ in 0..<count { packets.append((Segment.ack, Bool.random(using: &random))) }
        if pick(0..<4) == 0 {
            packets.append((Segment.reset, first))
        } else {
            packets += [(Segment.fin, first), (Segment.ack, !first), (Segment.fin, !first), (Segment.ack, first)]
        }
        conversations.append(
            Conversation(name: name, connection: connection, packets: packets.reversed(), isAlwaysLarge: isLarge))
    }

    func advance(_ index: Int, mayFragment: Bool = true) {
        let (flags, isReply) = conversations[index].packets.removeLast()
        let (own, connection) = (conversations[index], conversations[index].connection)
        let edge = hashed(connection, among: isReply ? connection.returnEdges : connection.edges)
        // A second failure before the first is over may lose both copies of any state.
        if !isReply, let edge, edge != connection.client { perform("settle fully") }
        let isLarge =
            own.isAlwaysLarge && !isReply
            || mayFragment && !connection.isTCP && connection.tuple.family == .ipv4 && pick(0..<25) == 0
        let words = [
            isReply ? "reply" : "request", own.name, connection.isTCP ? Segment.name(of: flags) : nil,
            edge.map { "via=\($0)" }, isLarge ? "fragments" : nil,
        ]
        perform(words.compactMap(\.self).joined(separator: " "))
        if own.packets.isEmpty, run.connections[own.name] != nil { perform("forget \(own.name)") }
    }

    private func sendError(about own: Conversation) {
        let connection = own.connection
        let isByServer = Bool.random(using: &random) || !connection.judge.phase.isAnswered
        // An error has no ports, so ECMP may give it to another edge than its connection.
        let edge =
            isByServer
            ? hashed(connection, among: connection.returnEdges) : connection.edges.randomElement(using: &random)
        perform("icmp \(own.name) \(isByServer ? "server" : "client")" + (edge.map { " via=\($0)" } ?? ""))
    }

    /// Drops the connections that Linux would have forgotten too, or nearly.
    private func forgetExpired() {
        for own in conversations {
            let judge = own.connection.judge
            if cluster.now + 8 * FlowWorld.second > judge.lastPacket + judge.timeout { perform("forget \(own.name)") }
        }
    }

    // MARK: - ECMP

    /// The edge that the upstream router chooses.
    private func hashed(_ connection: SimulatedConnection, among edges: [PortPath]) -> PortPath? {
        edges.isEmpty ? nil : edges[Int(connection.tuple.directedHash(upstream.seed) >> 32) % edges.count]
    }

    /// Changes the upstream router's hash, as a route that comes or goes does. Only dense runs let routes flap.
    private func rehash() {
        if isDense || cluster.now > upstream.since + 15 * FlowWorld.second {
            upstream = (upstream.seed + 1, cluster.now)
        }
    }
}
