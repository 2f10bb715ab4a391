// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Topology
import Wire

/// Frames, and their way through the cluster.
extension ScenarioRun {
    /// A sender repeats a packet so often, 200 ms apart. That outlasts a stall.
    private static let attempts = 72

    /// Whether no event accounts for a lost packet.
    var isSteady: Bool { cluster.isSteady && cluster.now >= unsteadyUntil }

    func allowLosses(forMilliseconds milliseconds: UInt64) {
        unsteadyUntil = max(unsteadyUntil, cluster.now + milliseconds * FlowWorld.millisecond)
    }

    /// - Parameter to: the receiver's MAC is used if it is a neighbor with the destination address.
    func frame(_ tuple: ConnectionTuple, _ flags: UInt8, from: PortPath, to: PortPath, bytes: Int = 0) -> [UInt8] {
        let router = PortPath(
            device: DevicePath(tenant: from.device.tenant, name: from.name == "remote" ? "front" : "r"),
            name: from.device.name)
        let isNeighbor = from.device == to.device && ports.address(of: to, tuple.family) == tuple.destination
        var source = cluster.topology.ports[from]?.mac ?? Transit.hostMAC
        var next = cluster.topology.ports[isNeighbor ? to : router]?.mac ?? Transit.mac
        if from.isUplink { (source, next) = (TrackingCluster.gatewayMAC, source) }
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

    func frames(_ tuple: ConnectionTuple, _ flags: UInt8, from: PortPath, to: PortPath, isFragmented: Bool) -> [[UInt8]]
    {
        let whole = frame(tuple, flags, from: from, to: to, bytes: isFragmented ? 1200 : 0)
        return isFragmented ? Frame.fragments(whole, size: 1000) : [whole]
    }

    /// Sends the frames of one packet once. Returns the ports that it leaves by.
    private func transmit(_ frames: [[UInt8]], from: PortPath) -> [TrackingCluster.Arrival] {
        counts["packets", default: 0] += 1
        let upcalls = cluster.upcalls
        var arrivals: [TrackingCluster.Arrival] = []
        for frame in frames {
            cluster.inject(frame, from: from)
            cluster.awaitArrival()
            arrivals += cluster.arrivals
        }
        tell(
            "  \(cluster.now / FlowWorld.millisecond) ms, from \(cluster.host(of: from)?.name ?? ""): "
                + "\(arrivals.map { "\($0) \($1)" }), \(cluster.upcalls - upcalls) upcalls")
        require(
            arrivals.allSatisfy { $0.port.device.tenant == from.device.tenant },
            "a packet from \(from) has reached another tenant: \(arrivals)")
        return arrivals
    }

    /// Sends a connection's packet until it arrives somewhere, for as long as its loss has a cause.
    func deliver(_ frames: [[UInt8]], of connection: inout SimulatedConnection, from: PortPath, isRepeated: Bool = true)
        -> [TrackingCluster.Arrival]
    {
        cluster.wait(milliseconds: cluster.packetGap)
        let sent = TrackingCluster.key(of: frames[0]).tuple
        let isError = ![IPProtocol.tcp, IPProtocol.udp].contains(sent.ipProtocol)
        for _ in 0..<(isRepeated ? Self.attempts : 1) {
            if cluster.suspicionEnd > cluster.now {
                connection.mayChangeUplink = true
                if !connection.returnEdges.isEmpty { connection.judge.noteEdgeChange(downtime, now: cluster.now) }
            }
            let (lost, wasSteady) = (cluster.lost, isSteady && cluster.now >= cluster.gossipRepairedAt)
            var arrivals = transmit(frames, from: from)
            connection.hosts.formUnion(([from] + arrivals.map(\.port)).compactMap { cluster.host(of: $0)?.name })
            // A router reports a neighbor as unreachable for three seconds if the network has lost all its solicitations. And an
            // ICMP error that finds no connection takes the default route.
            let hasReturned = arrivals.allSatisfy { $0.port == from && ($0.tuple == sent || isError) }
            if !wasSteady || cluster.loss != (0, 0), !arrivals.isEmpty, hasReturned {
                arrivals = []
                allowLosses(forMilliseconds: 300)
            }
            guard arrivals.isEmpty, !wasSteady || cluster.lost > lost else { return arrivals }
            counts["repeated packets", default: 0] += 1
            // A host that has found no state doesn't ask again at once.
            if cluster.lost > lost { allowLosses(forMilliseconds: 700) }
            cluster.wait(milliseconds: 200)
        }
        return []
    }

    /// - Parameter mayStray: whether it may arrive anywhere but at `to`.
    func expectNothing(_ tuple: ConnectionTuple, _ flags: UInt8, from: PortPath, to: PortPath, mayStray: Bool = false) {
        cluster.wait(milliseconds: cluster.packetGap)
        let arrivals = transmit([frame(tuple, flags, from: from, to: to)], from: from).filter {
            !mayStray || $0.port == to
        }
        // A router may answer with an error.
        require(
            arrivals.allSatisfy { $0.port == from || $0.port.isUplink && from.isUplink },
            "\(Segment.name(of: flags)) \(tuple) from \(from) became \(arrivals), not nothing")
    }

    /// A packet of no connection. That of `intrude` must reach nobody.
    func sendForged(_ line: inout ScenarioLine) throws(ScenarioError) {
        let (tuple, flags) = (try line.tuple(), try line.flags())
        let (from, to) = (try port("from", in: &line), try port("to", in: &line))
        if line.verb == "intrude" { return expectNothing(tuple, flags, from: from, to: to) }
        _ = transmit([frame(tuple, flags, from: from, to: to)], from: from)
    }
}
