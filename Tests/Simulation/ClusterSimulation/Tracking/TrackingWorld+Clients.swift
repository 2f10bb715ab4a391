// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// The connections that clients open, and the packets of intruders.
extension TrackingWorld {
    func connection(from client: PortPath, _ tuple: ConnectionTuple, server: PortPath? = nil) -> SimulatedConnection {
        guard let new = SimulatedConnection(from: client, tuple, server: server, in: ports, now: cluster.now) else {
            preconditionFailure("no server has the destination of \(tuple)")
        }
        return new
    }

    private func tuple(from client: PortPath, to server: PortPath, port: UInt16, like other: ConnectionTuple? = nil)
        -> ConnectionTuple
    {
        let family = other?.family ?? pick(Transit.families)
        nextPort += 2
        return ConnectionTuple(
            source: ports.address(of: client, family), destination: ports.address(of: server, family),
            sourcePort: other?.sourcePort ?? nextPort, destinationPort: port,
            ipProtocol: other?.ipProtocol ?? pick([IPProtocol.tcp, IPProtocol.tcp, IPProtocol.udp]))
    }

    /// The workloads that can reply to this one. The router doesn't know the decoy.
    private func partners(of one: PortPath) -> [PortPath] {
        ports.machines.filter { other in
            other != one && other.device.tenant == one.device.tenant
                && (other.device == one.device || one.isGuarded && other.isGuarded)
        }
    }

    func anyClient() -> PortPath {
        let tenant = pick(TrackingNetwork.tenants)
        switch pick(0..<(hasEdges ? 5 : 10)) {
        case ..<2: return ports.outsidePorts(of: tenant)[0]
        case ..<4: return ports.machine(pick(["uplink", "remote"]), of: tenant)
        default: return pick(ports.machines)
        }
    }

    /// A connection of a kind that the client can open.
    ///
    /// - Parameters:
    ///   - other: a connection whose source address and port it shares.
    ///   - isOutbound: whether it leaves by an uplink if the client can do that.
    func plan(from sender: PortPath, port: UInt16, like other: ConnectionTuple? = nil, isOutbound: Bool = false)
        -> SimulatedConnection
    {
        let tenant = sender.device.tenant
        let client = sender.isUplink ? ports.machine("uplink", of: tenant) : sender
        let members = TrackingNetwork.members.map { ports.machine($0, of: tenant) }
        let isBehindFront = client.name == "uplink" || client.name == "remote"
        let isInside = !client.isOutside && !isBehindFront && client.name != "visitor"
        var server = pick(isInside ? partners(of: client) : members)
        var tuple = tuple(from: client, to: server, port: port, like: other)
        func address(_ network: Int, _ number: Int) -> IPAddress {
            TrackingNetwork.address(network, number, tuple.family)
        }
        if client.isOutside { return external(tuple, of: tenant) }
        if client.isGuarded || client.name == "remote", isOutbound || pick(0..<(hasEdges ? 3 : 8)) == 0 {
            // The workload without a group has no firewall to keep state for.
            let hasSNAT = !hasEdges || !client.isGuarded || Bool.random(using: &random)
            tuple.destination = address(
                hasEdges ? TrackingNetwork.internet : TrackingNetwork.uplink,
                hasSNAT ? TrackingNetwork.publicServer : 98)
        } else if client.name != "decoy", !members.contains(client), pick(0..<(isBehindFront ? 5 : 2)) > 0 {
            tuple.destination = address(9, pick(1...(isBehindFront ? 3 : 2)))
        } else if client.name == "visitor" {
            tuple.destination = address(3, pick(TrackingNetwork.floating.keys.sorted()))
        }
        if hasEdges, client.isUplink {
            tuple.source = address(TrackingNetwork.internet, 99)
            // This workload is in no pool, so no router translates.
            if pick(0..<4) == 0 {
                server = ports.machine("m11", of: tenant)
                tuple.destination = ports.address(of: server, tuple.family)
            }
        }
        return connection(from: client, tuple, server: server)
    }

    /// A connection to a host's published port, or to an announced VIP.
    private func external(_ planned: ConnectionTuple, of tenant: String) -> SimulatedConnection {
        let (client, family) = (pick(ports.outsidePorts(of: tenant)), planned.family)
        var tuple = planned
        if hasEdges, pick(0..<4) > 0 {
            let vip = pick(TrackingNetwork.announcedVIPs(of: tenant))
            tuple.destination = TrackingNetwork.address(TrackingNetwork.announced, vip, family)
        } else if let entry = Transit.entries(hosts: cluster.hosts.map(\.name))[client.outsideHost ?? ""]?
            .first(where: { $0.family == family })
        {
            tuple.destination = entry
            tuple.destinationPort += TrackingNetwork.publishedPort(of: tenant) - 80
        }
        return connection(from: client, tuple)
    }

    /// A connection with the tuple that the NAT has given to an open one of the same outside client.
    func directTwin() -> SimulatedConnection? {
        let translated = conversations.map(\.connection).filter {
            $0.client.isUplink && $0.service == run.openPort && $0.seen?.tuple.destination != $0.tuple.destination
        }
        guard let other = translated.randomElement(using: &random), let seen = other.seen else { return nil }
        return connection(from: other.client, seen.tuple, server: seen.port)
    }

    // MARK: - Intruders

    private func forge(_ verb: String, _ tuple: ConnectionTuple, _ flags: UInt8, from: PortPath, to: PortPath) {
        perform("\(verb) \(tuple) \(Segment.name(of: flags)) from=\(from) to=\(to)")
    }

    func intrude() {
        let tenant = pick(TrackingNetwork.tenants)
        let (sender, decoy) = (ports.machine("m11", of: tenant), ports.machine("decoy", of: tenant))
        let flags = pick([Segment.synAck, Segment.ack, Segment.fin, Segment.reset, 0])
        switch pick(0..<4) {
        case 0: replyToOtherTenant(from: tenant, flags)
        case 1:  // A connection to the decoy goes on to the workload with the same address.
            let tuple = tuple(from: sender, to: decoy, port: 22)
            forge("stray", tuple, Segment.syn, from: sender, to: decoy)
            forge("stray", tuple.reversed, Segment.synAck, from: decoy, to: sender)
            forge("intrude", tuple, flags, from: sender, to: ports.machine("m23", of: tenant))
        case 2:  // The decoy sends a request in a victim's name, and the reply goes to the victim.
            let victim = ports.machine(pick(["m12", "m22"]), of: tenant)
            let tuple = tuple(from: victim, to: sender, port: run.openPort)
            if nextPort.isMultiple(of: 64) { installWildcardFlow(near: tuple, from: decoy, to: sender) }
            let upcalls = cluster.upcalls
            forge("stray", tuple, Segment.syn, from: decoy, to: sender)
            if cluster.upcalls == upcalls { run.counts["spoofed through wildcard flows", default: 0] += 1 }
            forge("intrude", tuple.reversed, flags, from: sender, to: victim)
        default:
            let victim = pick(partners(of: sender).filter(\.isGuarded))
            forge("intrude", tuple(from: sender, to: victim, port: 22), flags, from: sender, to: victim)
        }
    }

    /// Sends the reply of the other tenant's last connection.
    private func replyToOtherTenant(from tenant: String, _ flags: UInt8) {
        guard let connection = conversations.last?.connection, let seen = connection.seen,
            case let client = connection.client, client.device.tenant != tenant, client.isGuarded
        else { return }
        let reply = seen.tuple.reversed
        guard seen.port.isUplink else {
            let (from, to) = (ports.machine(seen.port.name, of: tenant), ports.machine(client.name, of: tenant))
            return forge("intrude", reply, flags, from: from, to: to)
        }
        // Nor may another server use the port.
        var forged = reply
        forged.sourcePort += 1000
        forge("intrude", forged, flags, from: seen.port, to: client)
        // Both tenants use the same addresses and ports for SNAT, so the packet may belong to the sender's own tenant.
        forge("stray", reply, 0, from: ports.machine("uplink", of: tenant), to: client)
    }

    /// Sends requests from unused addresses until the port is busy. Its flow then also matches the addresses of other workloads.
    private func installWildcardFlow(near tuple: ConnectionTuple, from: PortPath, to: PortPath) {
        var request = tuple
        request.source = tuple.source.advanced(by: 1024)
        for _ in 0..<250 {
            request.source = request.source.advanced(by: 1)
            forge("stray", request, Segment.syn, from: from, to: to)
        }
    }
}
