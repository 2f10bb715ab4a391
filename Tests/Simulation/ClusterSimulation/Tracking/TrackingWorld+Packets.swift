// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Topology
import Wire

/// Packets of connections, and of intruders.
extension TrackingWorld {
    /// A sender repeats a packet so often, as TCP would within a few seconds.
    static let attempts = 24

    /// - Parameter to: the receiver's MAC is used if it is a neighbor with the destination address.
    func frame(_ tuple: ConnectionTuple, _ flags: UInt8, from: PortPath, to: PortPath, bytes: Int = 0) -> [UInt8] {
        let ports = cluster.topology.ports
        let router = PortPath(
            device: DevicePath(tenant: from.device.tenant, name: from.name == "remote" ? "front" : "r"),
            name: from.device.name)
        let isNeighbor = from.device == to.device && address(of: to, tuple.family) == tuple.destination
        var (source, next) = (ports[from]?.mac ?? Transit.hostMAC, ports[isNeighbor ? to : router]?.mac ?? Transit.mac)
        if from.name.hasPrefix("uplink") { (source, next) = (TrackingCluster.gatewayMAC, source) }
        if tuple.ipProtocol == IPProtocol.tcp {
            return Frame.tcp(
                etherSource: source, etherDestination: next, source: tuple.source, destination: tuple.destination,
                sourcePort: tuple.sourcePort, destinationPort: tuple.destinationPort, flags: flags)
        }
        return Frame.udp(
            etherSource: source, etherDestination: next, source: tuple.source, destination: tuple.destination,
            sourcePort: tuple.sourcePort, destinationPort: tuple.destinationPort,
            data: [UInt8](repeating: 0, count: bytes))
    }

    /// Sends the frames of one packet once. Returns the ports that it leaves by.
    private func send(_ frames: [[UInt8]], from: PortPath) -> [TrackingCluster.Arrival] {
        counts["packets", default: 0] += 1
        let (before, key) = (cluster.upcalls, TrackingCluster.key(of: frames[0]))
        var arrivals: [TrackingCluster.Arrival] = []
        for frame in frames {
            cluster.inject(frame, from: from)
            cluster.awaitArrival()
            arrivals += cluster.arrivals
        }
        guard isTelling else { return arrivals }
        let host = cluster.host(of: from)?.name ?? ""
        say(
            "\(cluster.now / FlowWorld.millisecond) ms: \(from) \(host): \(key.tuple), \(frames.count > 1 ? "fragments" : "\(key.tcpFlags)") -> "
                + "\(arrivals.map { "\($0) \($1)" }), \(cluster.upcalls - before) upcalls")
        tellState()
        return arrivals
    }

    /// Sends a connection's packet until it arrives somewhere, for as long as its loss has a cause.
    func deliver(_ frames: [[UInt8]], of connection: inout Connection, from: PortPath, attempts: Int = attempts)
        -> [TrackingCluster.Arrival]
    {
        cluster.wait(milliseconds: cluster.packetGap)
        // It also outlasts a stall.
        for _ in 0..<(hasStalls && attempts > 1 ? 3 * attempts : attempts) {
            noteFlushWindow(&connection)
            if cluster.suspicionEnd > cluster.now { connection.mayChangeUplink = true }
            let (lost, wasSteady) = (
                cluster.lost, cluster.isSteady && cluster.now >= max(unsteadyUntil, cluster.gossipRepairedAt)
            )
            var arrivals = send(frames, from: from)
            // A router reports a neighbor as unreachable for three seconds if the network has lost all its solicitations.
            let sent = TrackingCluster.key(of: frames[0]).tuple
            // An ICMP error that finds no connection takes the default route.
            let isError = ![IPProtocol.tcp, IPProtocol.udp].contains(sent.ipProtocol)
            let hasReturned = arrivals.allSatisfy { $0.port == from && ($0.tuple == sent || isError) }
            if !wasSteady || cluster.loss != (0, 0), !arrivals.isEmpty, hasReturned {
                (arrivals, unsteadyUntil) = ([], max(unsteadyUntil, cluster.now + 300 * FlowWorld.millisecond))
            }
            guard arrivals.isEmpty, !wasSteady || cluster.lost > lost else { return arrivals }
            counts["repeated packets", default: 0] += 1
            // A host that has found no state doesn't ask again at once.
            if cluster.lost > lost { unsteadyUntil = max(unsteadyUntil, cluster.now + 700 * FlowWorld.millisecond) }
            cluster.wait(milliseconds: 200)
        }
        return []
    }

    func expectNothing(_ tuple: ConnectionTuple, _ flags: UInt8, from: PortPath, to: PortPath) {
        cluster.wait(milliseconds: cluster.packetGap)
        let arrivals = send([frame(tuple, flags, from: from, to: to)], from: from)
        // A router may answer with an error.
        require(
            arrivals.allSatisfy { $0.port == from || $0.port.isUplink && from.isUplink },
            "\(tuple) with flags \(flags) from \(from) became \(arrivals), not nothing")
    }

    func intrude() {
        let sender = machine("m11", like: pick(machines))
        let decoy = machine("decoy", like: sender)
        let flags = pick([Self.synAck, Self.ack, Self.fin, Self.reset, 0])
        switch pick(0..<4) {
        case 0:  // The reply of a connection of the other tenant.
            guard let one = connections.last, let seen = one.seen, one.client.device.tenant != sender.device.tenant,
                isGuarded(one.client)
            else { return }
            // Both tenants use the same addresses and ports for SNAT, so the packet may belong to the sender's own tenant.
            if seen.port.isUplink {
                // Nor may another server use the port.
                var forged = seen.tuple.reversed
                forged.sourcePort += 1000
                expectNothing(forged, flags, from: seen.port, to: one.client)
                let (uplink, tuple) = (machine("uplink", like: sender), seen.tuple.reversed)
                let arrivals = send([frame(tuple, 0, from: uplink, to: one.client)], from: uplink)
                return require(
                    arrivals.allSatisfy { $0.port.device.tenant == sender.device.tenant },
                    "\(tuple) from \(uplink) became \(arrivals)")
            }
            expectNothing(
                seen.tuple.reversed, flags, from: machine(seen.port.name, like: sender),
                to: machine(one.client.name, like: sender))
        case 1:  // A connection to the decoy goes on to the workload with the same address.
            let tuple = direct(sender, decoy, port: 22).tuple
            _ = send([frame(tuple, Self.syn, from: sender, to: decoy)], from: sender)
            _ = send([frame(tuple.reversed, Self.synAck, from: decoy, to: sender)], from: decoy)
            expectNothing(tuple, flags, from: sender, to: machine("m23", like: sender))
        case 2:  // The decoy sends a request in a victim's name, and the reply goes to the victim.
            let victim = machine(pick(["m12", "m22"]), like: sender)
            let tuple = direct(victim, sender, port: openPort).tuple
            if nextPort.isMultiple(of: 64) { installWildcardFlow(near: tuple, from: decoy, to: sender) }
            let upcalls = cluster.upcalls
            _ = send([frame(tuple, Self.syn, from: decoy, to: sender)], from: decoy)
            if cluster.upcalls == upcalls { counts["spoofed through wildcard flows", default: 0] += 1 }
            expectNothing(tuple.reversed, flags, from: sender, to: victim)
        default:
            let victim = pick(partners(of: sender).filter(isGuarded))
            expectNothing(direct(sender, victim, port: 22).tuple, flags, from: sender, to: victim)
        }
    }

    /// Sends requests from unused addresses until the port is busy. Its flow then also matches the addresses of other workloads.
    private func installWildcardFlow(near tuple: ConnectionTuple, from: PortPath, to: PortPath) {
        var request = tuple
        request.source = tuple.source.advanced(by: 1024)
        for _ in 0..<250 {
            request.source = request.source.advanced(by: 1)
            _ = send([frame(request, Self.syn, from: from, to: to)], from: from)
        }
    }
}
