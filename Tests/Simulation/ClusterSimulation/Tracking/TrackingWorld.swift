// SPDX-License-Identifier: Apache-2.0
import Agent
import Datapath
import TestSupport
import Topology
import Wire

/// One run of connections in a ``TrackingNetwork``, while rules and pools change, workloads move and are replaced, nodes stop and
/// crash, tables are flushed, and the network loses packets.
///
/// The rules:
/// - Every packet of an allowed connection arrives, always at the same server and with the same header.
/// - Its sender has to repeat it only if the network lost something, or while nodes are down or disagree about the topology.
/// - No packet reaches a third party or a closed port.
/// - An ICMP error leaves its connection on the fast path.
/// - A busy client causes less than 0.1 upcalls a connection.
///
/// A connection is excused only when the sole copy of its state is lost: see `excuseUnreplicated`.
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

    /// A packet that rows must have seen to keep a connection for long.
    enum Milestone { case reply, acknowledgement }

    struct Connection {
        var client: PortPath
        var tuple: ConnectionTuple
        /// The ports that may get it, and the port number there.
        var servers: [PortPath]
        var service: UInt16
        /// Whether SNAT gives it the address of its uplink.
        var hasSNAT = false
        /// Where and how its first packet arrived.
        var seen: TrackingCluster.Arrival?
        /// The packets still to be sent, last first.
        var script: [(flags: UInt8, isReply: Bool)] = []
        var phase = TrackingPhase.synSent
        /// Whether all its requests are fragmented.
        var isAlwaysLarge = false
        var opened: UInt64 = 0
        var lastPacket: UInt64 = 0
        /// The parts of its handshake that only a crashed host knew of, and that no packet has repeated since.
        var lostMilestones: Set<Milestone> = []
        /// Whether its server's zone was lost before any reply, and with it the knowledge that it has its tuple there.
        var hasLostClaim = false
        /// The last use that other hosts knew of, if only a lost host had seen its last packet. Uses are replicated rarely.
        var lastReplicatedUse: UInt64?
        /// Why it may break although its own state has a copy.
        var excuse: String?

        /// The ports by which its client may come in, and its replies may leave. Empty: only ``client``.
        var edges: [PortPath] = []
        /// For an outbound connection: the uplinks by which its replies may come in. Empty: only the one that it leaves by.
        var returnEdges: [PortPath] = []
        /// Whether it has met a suspicion, which may move it to another uplink. It must keep its source address.
        var mayChangeUplink = false

        var isTCP: Bool { tuple.ipProtocol == IPProtocol.tcp }
    }

    var random: SeededRandom
    let cluster: TrackingCluster
    let machines: [PortPath]
    let say: (String) -> Void
    let isTelling: Bool
    /// Whether outside clients use announced VIPs and three uplinks, and change between their edges.
    let hasEdges: Bool
    var connections: [Connection] = []
    var finished: [Connection] = []
    var openPort: UInt16 = 80
    var nextPort: UInt16 = 32_768
    var violation: String?
    /// Until then, a sender may have to repeat a packet.
    var unsteadyUntil: UInt64 = 0
    /// The host whose table was flushed last, the time of its node's next step, and the flushes that the node had noticed before.
    var unnoticedFlush: (host: FlowHost, until: UInt64, noticed: UInt64?)?
    /// Excused connections. Their clients still use their tuples.
    var abandoned: Set<ConnectionTuple> = []
    /// The tuples at their servers of connections whose FIN or reset only a crashed or flushed host has seen.
    var unended: Set<ConnectionTuple> = []
    /// When the clients that gave up without a reply had sent their SYN.
    var unansweredSYNs: [ConnectionTuple: UInt64] = [:]
    /// The upstream router's hash seed, and when it changed last.
    var upstream: (seed: UInt64, since: UInt64) = (1, 0)
    var capturedPort: PortPath?
    private var toldState: [String] = []
    /// The source port of a connection whose state is printed whenever it changes.
    package var watchedPort: UInt16?
    /// Whether few clients reuse few source ports. That finds defects between successive connections sooner.
    package var isDense = false
    /// Whether hosts stall, and nodes suspect silent hosts.
    package var hasStalls = false
    package internal(set) var counts: [String: Int] = [:]

    private static let steps = 2000
    static let (syn, synAck, ack, fin, reset): (UInt8, UInt8, UInt8, UInt8, UInt8) = (2, 0x12, 0x10, 0x11, 4)

    package init(
        seed: UInt64, bug: Bug? = nil, hasEdges: Bool = false, isTelling: Bool = false,
        say: @escaping (String) -> Void = { _ in }
    ) {
        random = SeededRandom(seed: seed)
        (self.say, self.isTelling) = (say, isTelling)
        self.hasEdges = hasEdges
        let topology = TrackingNetwork.topology(open: openPort, hasEdges: hasEdges)
        machines = topology.ports.values.filter { $0.interface != nil }.map(\.path)
            .filter { $0.name == "uplink" || !$0.isUplink }.sorted()
        cluster = TrackingCluster(topology, bug: bug, seed: ~seed)
    }

    /// Returns what was violated, if anything was.
    package func live() -> String? {
        for _ in 0..<Self.steps where violation == nil {
            forgetExpired()
            switch pick(0..<1000) {
            case ..<130: openSome()
            case ..<880: if !connections.isEmpty { advance(pick(connections.indices)) }
            case ..<895: if !connections.isEmpty { sendError(about: pick(connections.indices)) }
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

    func require(_ holds: Bool, _ text: @autoclosure () -> String) {
        if !holds, violation == nil { violation = text() }
    }

    func isGuarded(_ machine: PortPath) -> Bool { machine.name.hasPrefix("m") }

    func machine(_ name: String, like other: PortPath) -> PortPath {
        machines.first { $0.name == name && $0.device.tenant == other.device.tenant } ?? other
    }

    func address(of machine: PortPath, _ family: AddressFamily) -> IPAddress {
        if machine.name == "uplink" { return TrackingNetwork.address(TrackingNetwork.uplink, 99, family) }
        return cluster.topology.ports[machine]?.addresses.first { $0.address.family == family }?.address
            ?? (family == .ipv4 ? IPAddress(IPv4Address(bits: 0x6440_0001)) : TrackingNetwork.address(99, 1, family))
    }

    private func hasExpectedSource(_ seen: TrackingCluster.Arrival, of one: Connection) -> Bool {
        guard one.hasSNAT else { return seen.tuple.source == one.tuple.source }
        // A UDP session may go on that began with fragments, which take another route.
        return (one.isTCP && !one.mayChangeUplink ? [seen.port] : one.servers).contains { uplink in
            TrackingNetwork.uplinks[uplink.name].map { TrackingNetwork.address($0, 1, one.tuple.family) }
                == seen.tuple.source
        }
    }

    func tellState() {
        guard let lines = watchedPort.map(cluster.describeState) else { return }
        for line in toldState where !lines.contains(line) { say("    - \(line)") }
        for line in lines where !toldState.contains(line) { say("    + \(line)") }
        toldState = lines
    }

    // MARK: - Connections

    func direct(_ client: PortPath, _ server: PortPath, port: UInt16, like other: ConnectionTuple? = nil) -> Connection
    {
        let family = other?.family ?? pick(Transit.families)
        nextPort += 2
        let tuple = ConnectionTuple(
            source: address(of: client, family), destination: address(of: server, family),
            sourcePort: other?.sourcePort ?? nextPort, destinationPort: port,
            ipProtocol: other?.ipProtocol ?? pick([IPProtocol.tcp, IPProtocol.tcp, IPProtocol.udp]))
        return Connection(client: client, tuple: tuple, servers: [server], service: port)
    }

    /// The workloads that can reply to this one. The router doesn't know the decoy.
    func partners(of one: PortPath) -> [PortPath] {
        machines.filter { other in
            other != one && other.device.tenant == one.device.tenant
                && (other.device == one.device || isGuarded(one) && isGuarded(other))
        }
    }

    /// A connection of a kind that the client can open.
    ///
    /// - Parameters:
    ///   - other: a connection whose source address and port it shares.
    ///   - isOutbound: whether it leaves by an uplink if the client can do that.
    func plan(from sender: PortPath, port: UInt16, like other: ConnectionTuple? = nil, isOutbound: Bool = false)
        -> Connection
    {
        let client = sender.isUplink ? machine("uplink", like: sender) : sender
        let members = TrackingNetwork.members.map { machine($0, like: client) }
        let isBehindFront = client.name == "uplink" || client.name == "remote"
        let isInside = !client.isOutside && !isBehindFront && client.name != "visitor"
        var new = direct(client, pick(isInside ? partners(of: client) : members), port: port, like: other)
        let family = new.tuple.family
        if client.isOutside {
            let host = pick(cluster.hosts).name
            new.client = PortPath(outsideOf: client.device, on: host)
            new.tuple.destination =
                Transit.entries(hosts: cluster.hosts.map(\.name))[host]?.first { $0.family == family }
                ?? new.tuple.destination
            new.tuple.destinationPort = TrackingNetwork.publishedPort(of: client.device.tenant) + port - 80
            new.servers = members
        } else if isGuarded(client) || client.name == "remote", isOutbound || pick(0..<(hasEdges ? 3 : 8)) == 0 {
            new.tuple.destination = TrackingNetwork.address(
                TrackingNetwork.uplink, TrackingNetwork.publicServer, family)
            new.servers = [machine("uplink", like: client)]
            new.hasSNAT = true
        } else if client.name != "decoy", !members.contains(client), pick(0..<(isBehindFront ? 5 : 2)) > 0 {
            new.tuple.destination = TrackingNetwork.address(9, pick(1...(isBehindFront ? 3 : 2)), family)
            new.servers = members
        } else if client.name == "visitor" {
            let (number, name) = pick(TrackingNetwork.floating.sorted(by: <))
            new.tuple.destination = TrackingNetwork.address(3, number, family)
            new.servers = [machine(name, like: client)]
        }
        if hasEdges { spreadOverEdges(&new) }
        return new
    }

    func anyClient() -> PortPath {
        let tenant = pick(TrackingNetwork.tenants)
        let outside = PortPath(outsideOf: DevicePath(tenant: tenant, name: "r"), on: "h1")
        switch pick(0..<(hasEdges ? 5 : 10)) {
        case ..<2: return outside
        case ..<4: return machine(pick(["uplink", "remote"]), like: outside)
        default: return pick(machines)
        }
    }

    /// A third of the connections share the source port of an open one, and a quarter reuse the tuple of a closed one.
    private func openSome() {
        var new = plan(from: anyClient(), port: pick([80, 81]))
        if pick(0..<4) == 0, let old = finished.popLast(), old.isTCP, old.service == openPort {
            new = old
        } else if pick(0..<2) == 0, !connections.isEmpty, case let other = pick(connections), other.service == openPort
        {
            new = plan(from: other.client, port: openPort, like: other.tuple)
        }
        if isDense, pick(0..<4) > 0,
            let other = (connections.suffix(4) + finished.suffix(4)).randomElement(using: &random)
        {
            new = plan(from: other.client, port: openPort, like: other.tuple)
        }
        if hasEdges, pick(0..<8) == 0, let twin = directTwin() { new = twin }
        // A client's own stack uses no tuple twice. Nobody can tell when a UDP session has ended.
        let rivals = connections + finished.filter { !$0.isTCP }
        guard !rivals.contains(where: { $0.tuple == new.tuple }), !abandoned.contains(new.tuple) else {
            return
        }
        open(new, packets: pick([0, 2, 2, 30]))
    }

    func open(_ planned: Connection, packets: Int, mayFragment: Bool = true) {
        var new = planned
        if !new.edges.isEmpty { new.client = edge(of: new) }
        (new.seen, new.excuse, new.lostMilestones, new.hasLostClaim) = (nil, nil, [], false)
        new.lastReplicatedUse = nil
        new.mayChangeUplink = false
        guard new.service == openPort || !isGuarded(new.servers[0]) else {
            return expectNothing(new.tuple, Self.syn, from: new.client, to: new.servers[0])
        }
        new.isAlwaysLarge = mayFragment && !new.isTCP && new.tuple.family == .ipv4 && pick(0..<8) == 0
        let whole = frame(
            new.tuple, Self.syn, from: new.client, to: new.servers[0], bytes: new.isAlwaysLarge ? 1200 : 0)
        let frames = new.isAlwaysLarge ? Frame.fragments(whole, size: 1000) : [whole]
        let arrivals = deliver(frames, of: &new, from: new.client)
        for rival in connections where arrivals.contains(where: { $0 == rival.seen ?? (new.client, new.tuple) }) {
            if let reason = excuse(for: rival) { abandon(rival, reason) }
        }
        guard arrivals.count == 1, let seen = arrivals.first, new.servers.contains(seen.port),
            hasExpectedSource(seen, of: new),
            seen.tuple.destination
                == (seen.port.isUplink ? new.tuple.destination : address(of: seen.port, new.tuple.family)),
            seen.tuple.destinationPort == new.service,
            !connections.contains(where: { $0.seen.map { $0 == seen } == true })
        else { return fail(new, "the first packet of \(new.tuple) from \(new.client) became \(arrivals)") }
        if seen.tuple.sourcePort != new.tuple.sourcePort, !new.hasSNAT {
            counts["changed ports", default: 0] += 1
        }
        if new.hasSNAT, cluster.hasEntry(new.tuple, at: new.client) { counts["lent ports", default: 0] += 1 }
        if unended.remove(seen.tuple) != nil { new.excuse = "sole copy of its predecessor's end lost" }
        let first = Bool.random(using: &random)
        var script = [(Self.synAck, true), (Self.ack, false)]
        // A one-way stream.
        if !new.isTCP, pick(0..<4) == 0 { script = Array(repeating: (Self.ack, false), count: 4) + script }
        for _ in 0..<packets { script.append((Self.ack, Bool.random(using: &random))) }
        if pick(0..<4) == 0 {
            script.append((Self.reset, first))
        } else {
            script += [(Self.fin, first), (Self.ack, !first), (Self.fin, !first), (Self.ack, first)]
        }
        (new.script, new.seen, new.phase) = (script.reversed(), seen, new.isTCP ? .synSent : .unanswered)
        (new.opened, new.lastPacket) = (cluster.now, cluster.now)
        // Linux takes this SYN for a retransmission, which doesn't renew its entry.
        if let first = unansweredSYNs.removeValue(forKey: new.tuple), cluster.now < first + 120 * FlowWorld.second {
            new.lastPacket = first
        }
        counts["connections", default: 0] += 1
        connections.append(new)
    }

    func advance(_ index: Int, mayFragment: Bool = true) {
        var one = connections[index]
        let (flags, isReply) = one.script.removeLast()
        if !isReply, !one.edges.isEmpty { followHash(&one, index) }
        guard let (server, seen) = one.seen else { return }
        let (sender, receiver) = isReply ? (returnEdge(of: one) ?? server, one.client) : (one.client, server)
        let (sent, wanted) = isReply ? (seen.reversed, one.tuple.reversed) : (one.tuple, seen)
        let isLarge =
            one.isAlwaysLarge && !isReply || mayFragment && !one.isTCP && sent.family == .ipv4 && pick(0..<25) == 0
        let whole = frame(sent, flags, from: sender, to: receiver, bytes: isLarge ? 1200 : 0)
        // TCP repeats neither a reset nor the last ACK.
        let isLast = one.isTCP && one.script.isEmpty
        let (lost, wasSteady) = (cluster.lost, cluster.isSteady && cluster.now >= unsteadyUntil)
        let frames = isLarge ? Frame.fragments(whole, size: 1000) : [whole]
        let arrivals = deliver(frames, of: &one, from: sender, attempts: isLast ? 1 : Self.attempts)
        if isLast, arrivals.isEmpty, !wasSteady || cluster.lost > lost {
            return finished.append(connections.remove(at: index))
        }
        guard one.accepts(arrivals, as: wanted, at: receiver) else {
            return fail(
                one, "\(sent) with flags \(flags) from \(sender) became \(arrivals), not \(wanted) at \(receiver)")
        }
        one.lostMilestones.remove(isReply ? .reply : .acknowledgement)
        if receiver == capturedPort, arrivals[0].port == receiver, isReply, !isLarge,
            cluster.now > unsteadyUntil + FlowWorld.second, cluster.isSteady
        {
            require(cluster.captured.last == wanted, "a capture at \(receiver) saw \(cluster.captured), not \(wanted)")
            counts["captured replies", default: 0] += 1
        }
        (one.lastPacket, one.lastReplicatedUse) = (cluster.now, nil)
        if isReply { one.hasLostClaim = false }
        if !one.isTCP {
            if isReply { one.phase = .answered }
        } else if flags != Self.ack || one.phase == .synReceived {
            one.phase = flags == Self.synAck ? .synReceived : flags == Self.ack ? .open : .closing
        }
        connections[index] = one
        if one.script.isEmpty { finished.append(connections.remove(at: index)) }
    }

    /// Either end reports an ICMP error about the other's packet, which must arrive quoted as it was sent.
    private func sendError(about index: Int) {
        var one = connections[index]
        guard let (server, seen) = one.seen else { return }
        let isByServer = Bool.random(using: &random) || !one.phase.isAnswered
        // An error has no ports, so ECMP may give it to another edge than its connection.
        let edge = one.edges.isEmpty ? one.client : one.edges[counts["ICMP errors", default: 0] % one.edges.count]
        let (sender, receiver) = isByServer ? (returnEdge(of: one) ?? server, one.client) : (edge, server)
        let (quoted, wanted) = isByServer ? (seen, one.tuple) : (one.tuple.reversed, seen.reversed)
        let back = TrackingCluster.key(of: frame(quoted.reversed, Self.ack, from: sender, to: receiver))
        let error = Frame.icmp(
            etherSource: back.etherSource, etherDestination: back.etherDestination, source: quoted.destination,
            destination: quoted.source, type: quoted.family == .ipv4 ? ICMP.unreachable : ICMPv6.packetTooBig,
            code: quoted.family == .ipv4 ? 4 : 0, rest: 1300,
            data: frame(quoted, Self.ack, from: receiver, to: sender).dropFirst(14))
        // Meanwhile, a sweep may hand over a connection that has lost its pool member or its lent port.
        let mustKeepEntry = one.tuple == seen && cluster.hasEntry(one.tuple, at: one.client)
        let wasSteady = cluster.isSteady && cluster.now >= unsteadyUntil
        let arrivals = deliver([error], of: &one, from: sender)
        require(
            !mustKeepEntry || !wasSteady || cluster.hasEntry(one.tuple, at: one.client),
            "an ICMP error from \(sender) moved \(one.tuple) to the slow path")
        guard one.accepts(arrivals, as: wanted, at: receiver, isError: true) else {
            return fail(
                one, "an ICMP error about \(quoted) from \(sender) became \(arrivals), not \(wanted) at \(receiver)")
        }
        connections[index] = one
        counts["ICMP errors", default: 0] += 1
    }

    /// Drops the connections that Linux would have forgotten too, or nearly.
    private func forgetExpired() {
        for one in connections where !one.lostMilestones.isEmpty {
            let seconds = UInt64((one.isTCP ? TrackingPhase.synReceived : .unanswered).seconds - 8)
            if cluster.now > one.opened + seconds * FlowWorld.second { abandon(one, "sole copy of its phase lost") }
        }
        let expired = connections.filter { one in
            // Both ends have sent their FIN if only the last ACK is left.
            let seconds = one.phase == .closing && one.script.count == 1 ? 60 : UInt64(one.phase.seconds)
            return cluster.now + 8 * FlowWorld.second > one.lastPacket + seconds * FlowWorld.second
        }
        connections.removeAll { one in expired.contains { $0.tuple == one.tuple } }
        for one in expired where one.phase == .synSent { unansweredSYNs[one.tuple] = one.lastPacket }
        finished += expired.filter { !$0.isTCP }
    }
}
