// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Topology
import Wire

/// The lines about one connection.
extension ScenarioRun {
    func connect(_ line: inout ScenarioLine) throws(ScenarioError) {
        let (name, tuple, isFragmented) = (try line.word(), try line.tuple(), line.has("fragments"))
        let (client, server) = (try port("from", in: &line), try line.option("server") { ports[$0] })
        guard var new = SimulatedConnection(from: client, tuple, server: server, in: ports, now: cluster.now) else {
            throw ScenarioError("no server has the destination of \(tuple)")
        }
        let key = TenantTuple(client, tuple)
        if connections[name] != nil || connections.values.contains(where: { TenantTuple($0.client, $0.tuple) == key }) {
            throw ScenarioError("an open connection has this name or tuple; forget it first")
        }
        abandoned.remove(name)
        guard new.service == openPort || !new.servers[0].isGuarded else {
            abandoned.insert(name)
            return expectNothing(tuple, Segment.syn, from: client, to: new.servers[0])
        }
        follow(ended[key], &new)
        if let flush = lastFlush, cluster.now <= flush.end,
            ([client] + new.servers).contains(where: { cluster.host(of: $0)?.name == flush.host })
        {
            new.judge.noteFault(downtime, now: cluster.now)
        }
        let packet = frames(tuple, Segment.syn, from: client, to: new.servers[0], isFragmented: isFragmented)
        let arrivals = deliver(packet, of: &new, from: client)
        connections[name] = new
        guard arrivals.count == 1, let seen = arrivals.first, new.acceptsFirst(seen, ports) else {
            return fail(name, new.judge.exemption, "the first packet of \(tuple) from \(client) became \(arrivals)")
        }
        for (other, var rival) in connections where rival.seen.map({ $0 == seen }) == true {
            rival.judge.noteTime(cluster.now)
            fail(other, rival.judge.exemption, "\(tuple) has taken \(seen.tuple) at \(seen.port) from \(rival.tuple)")
        }
        if !deliveredTuples.insert(TenantTuple(seen.port, seen.tuple)).inserted { new.judge.hasPredecessor = true }
        if seen.tuple.sourcePort != tuple.sourcePort, !new.hasSNAT { counts["changed ports", default: 0] += 1 }
        counts["connections", default: 0] += 1
        new.seen = seen
        connections[name] = new
    }

    /// Carries over what the network can't tell from the last connection with the same tuple.
    private func follow(_ predecessor: ConnectionJudge?, _ new: inout SimulatedConnection) {
        guard let predecessor else { return }
        new.judge.hasPredecessor = true
        let idle = cluster.now - predecessor.lastPacket
        // Linux takes the SYN for a retransmission, which doesn't renew its entry.
        if predecessor.phase == .synSent, idle < 2 * predecessor.timeout {
            new.judge.lastPacket = predecessor.lastPacket
        }
        // A UDP session goes on.
        if !new.isTCP, idle < 2 * predecessor.timeout { new.judge.exemption = predecessor.exemption }
    }

    func continueConnection(_ name: String, _ line: inout ScenarioLine) throws(ScenarioError) {
        guard var connection = connections[name], let seen = connection.seen else {
            throw ScenarioError("no open connection is named \(name)")
        }
        if line.verb == "forget" { return end(name) }
        let isByServer =
            line.verb == "icmp"
            ? try line.value("client or server") { ["client": false, "server": true][$0] } : line.verb == "reply"
        let edges = isByServer ? connection.returnEdges : connection.edges
        let edge = try line.option("via") { text in ports[text].flatMap { edges.contains($0) ? $0 : nil } }
        let sender = edge ?? (isByServer ? seen.port : connection.client)
        connection.judge.noteTime(cluster.now)
        if line.verb == "icmp" {
            guard isByServer || connection.judge.phase.isAnswered else {
                throw ScenarioError("the client has got no packet to report")
            }
            return sendError(name, &connection, seen, from: sender, isByServer: isByServer)
        }
        let flags = connection.isTCP ? try line.flags() : Segment.ack
        guard let phase = connection.phase(after: flags, isReply: isByServer) else {
            throw ScenarioError("\(name) can't have this segment in the phase \(connection.judge.phase)")
        }
        if !isByServer, sender != connection.client {
            connection.judge.noteEdgeChange(downtime, now: cluster.now)
            connection.client = sender
            counts["edge changes", default: 0] += 1
        }
        let packet = Packet(
            flags: flags, isReply: isByServer, sender: sender, isFragmented: line.has("fragments"), phase: phase)
        send(packet, name, &connection, seen)
    }

    private struct Packet {
        var flags: UInt8
        var isReply: Bool
        var sender: PortPath
        var isFragmented: Bool
        /// The connection's phase once it has arrived.
        var phase: TrackingPhase
    }

    private func send(
        _ packet: Packet, _ name: String, _ connection: inout SimulatedConnection, _ seen: TrackingCluster.Arrival
    ) {
        let (sender, receiver) = (packet.sender, packet.isReply ? connection.client : seen.port)
        let (sent, wanted) =
            packet.isReply ? (seen.tuple.reversed, connection.tuple.reversed) : (connection.tuple, seen.tuple)
        // TCP repeats neither a reset nor the last ACK.
        let isLast = packet.phase == .reset || connection.judge.phase == .closed
        let (lost, wasSteady) = (cluster.lost, isSteady)
        let frames = frames(sent, packet.flags, from: sender, to: receiver, isFragmented: packet.isFragmented)
        let arrivals = deliver(frames, of: &connection, from: sender, isRepeated: !isLast)
        connections[name] = connection
        if isLast, arrivals.isEmpty, !wasSteady || cluster.lost > lost { return end(name) }
        guard connection.accepts(arrivals, as: wanted, at: receiver) else {
            let kind = connection.isTCP ? Segment.name(of: packet.flags) : "datagram"
            return fail(
                name, connection.judge.exemption,
                "\(kind) \(sent) from \(sender) became \(arrivals), not \(wanted) at \(receiver)")
        }
        if receiver == capturedPort, arrivals[0].port == receiver, packet.isReply, !packet.isFragmented,
            cluster.now > unsteadyUntil + FlowWorld.second, cluster.isSteady
        {
            require(cluster.captured.last == wanted, "a capture at \(receiver) saw \(cluster.captured), not \(wanted)")
            counts["captured replies", default: 0] += 1
        }
        if connection.judge.phase == .open { connection.isClosedByServer = packet.isReply }
        connection.judge.notePacket(leadingTo: packet.phase, downtime, now: cluster.now)
        connections[name] = connection
        if isLast { end(name) }
    }

    /// Either end reports an ICMP error about the other's packet, which must arrive quoted as it was sent.
    private func sendError(
        _ name: String, _ connection: inout SimulatedConnection, _ seen: TrackingCluster.Arrival, from sender: PortPath,
        isByServer: Bool
    ) {
        let (tuple, client) = (connection.tuple, connection.client)
        let receiver = isByServer ? client : seen.port
        let (quoted, wanted) = isByServer ? (seen.tuple, tuple) : (tuple.reversed, seen.tuple.reversed)
        let back = TrackingCluster.key(of: frame(quoted.reversed, Segment.ack, from: sender, to: receiver))
        let error = Frame.icmp(
            etherSource: back.etherSource, etherDestination: back.etherDestination, source: quoted.destination,
            destination: quoted.source, type: quoted.family == .ipv4 ? ICMP.unreachable : ICMPv6.packetTooBig,
            code: quoted.family == .ipv4 ? 4 : 0, rest: 1300,
            data: frame(quoted, Segment.ack, from: receiver, to: sender).dropFirst(14))
        // Meanwhile, a sweep may hand over a connection that has lost its pool member or its lent port.
        let mustStayFast = tuple == seen.tuple && isSteady && cluster.hasEntry(tuple, at: client)
        let arrivals = deliver([error], of: &connection, from: sender)
        connections[name] = connection
        counts["ICMP errors", default: 0] += 1
        guard connection.accepts(arrivals, as: wanted, at: receiver, isError: true) else {
            return fail(
                name, connection.judge.exemption,
                "an ICMP error about \(quoted) from \(sender) became \(arrivals), not \(wanted) at \(receiver)")
        }
        if mustStayFast, !cluster.hasEntry(tuple, at: client) {
            fail(name, connection.judge.exemption, "an ICMP error from \(sender) moved \(tuple) to the slow path")
        }
    }
}
