// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// A connection in a ``TrackingNetwork``, as its two ends know it.
struct SimulatedConnection {
    /// The port by which its last request came in.
    var client: PortPath
    let tuple: ConnectionTuple
    /// The ports that may get it, and the port number there.
    let servers: [PortPath]
    let service: UInt16
    /// Whether SNAT gives it the address of its uplink.
    let hasSNAT: Bool
    /// The ports by which its client may come in, and its replies may leave. Empty: only ``client``.
    let edges: [PortPath]
    /// For an outbound connection: the uplinks by which its replies may come in. Empty: only the one that it leaves by.
    let returnEdges: [PortPath]

    /// Where and how its first packet arrived.
    var seen: TrackingCluster.Arrival?
    var judge: ConnectionJudge
    /// The hosts that have carried its packets.
    var hosts: Set<String> = []
    /// Whether the server has sent the first FIN.
    var isClosedByServer = false
    /// Whether it has met a suspicion, which may move it to another uplink. It must keep its source address.
    var mayChangeUplink = false

    var isTCP: Bool { tuple.ipProtocol == IPProtocol.tcp }

    /// Derives what the network must do with a client's tuple. Returns `nil` if no server has the destination.
    ///
    /// - Parameter server: decides between workloads with one address.
    init?(
        from client: PortPath, _ tuple: ConnectionTuple, server: PortPath? = nil, in ports: TrackingPorts, now: UInt64
    ) {
        let (tenant, family) = (client.device.tenant, tuple.family)
        func isIn(_ network: Int, _ address: IPAddress) -> Bool {
            Prefix(TrackingNetwork.address(network, 0, family), length: family == .ipv4 ? 24 : 64).contains(address)
        }
        let members = TrackingNetwork.members.map { ports.machine($0, of: tenant) }
        let (isAnnounced, isInternet) = (
            isIn(TrackingNetwork.announced, tuple.destination), isIn(TrackingNetwork.internet, tuple.destination)
        )
        let floating = TrackingNetwork.floating.first {
            TrackingNetwork.address(3, $0.key, family) == tuple.destination
        }
        if client.isOutside || isIn(9, tuple.destination) {
            servers = members
        } else if isInternet {
            servers = ports.uplinks(of: tenant)
        } else if isIn(TrackingNetwork.uplink, tuple.destination) {
            servers = [ports.machine("uplink", of: tenant)]
        } else if let floating {
            servers = [ports.machine(floating.value, of: tenant)]
        } else if let server = server ?? ports.machine(at: tuple.destination, of: tenant) {
            servers = [server]
        } else {
            return nil
        }
        (self.client, self.tuple) = (client, tuple)
        let isPublished = client.isOutside && !isAnnounced
        service =
            isPublished
            ? tuple.destinationPort &- TrackingNetwork.publishedPort(of: tenant) &+ 80 : tuple.destinationPort
        hasSNAT = [TrackingNetwork.uplink, TrackingNetwork.internet].contains {
            tuple.destination == TrackingNetwork.address($0, TrackingNetwork.publicServer, family)
        }
        edges =
            if isAnnounced { ports.outsidePorts(of: tenant) } else if isIn(TrackingNetwork.internet, tuple.source) {
                ports.uplinks(of: tenant)
            } else { [] }
        returnEdges = isInternet ? servers : []
        judge = ConnectionJudge(isTCP: tuple.ipProtocol == IPProtocol.tcp, now: now)
    }

    /// The phase after a packet; `nil` if no TCP stack would send it now.
    func phase(after flags: UInt8, isReply: Bool) -> TrackingPhase? {
        guard isTCP else { return isReply ? .answered : judge.phase }
        return switch (judge.phase, flags, isReply) {
        case (.synSent, Segment.synAck, true): .synReceived
        case (.synReceived, Segment.ack, false): .open
        case (.open, Segment.ack, _), (.closing, Segment.ack, _): judge.phase
        case (.open, Segment.fin, _): .closing
        case (.closing, Segment.fin, !isClosedByServer), (.closed, Segment.ack, isClosedByServer): .closed
        case (.open, Segment.reset, _): .reset
        default: nil
        }
    }

    /// Whether the arrival of its first packet is at a server of its own, with the right header.
    func acceptsFirst(_ seen: TrackingCluster.Arrival, _ ports: TrackingPorts) -> Bool {
        let destination = seen.port.isUplink ? tuple.destination : ports.address(of: seen.port, tuple.family)
        guard servers.contains(seen.port), seen.tuple.destination == destination, seen.tuple.destinationPort == service
        else { return false }
        guard hasSNAT else { return seen.tuple.source == tuple.source }
        // A UDP session may go on that began with fragments, which take another route.
        return (isTCP && !mayChangeUplink ? [seen.port] : servers).contains { uplink in
            TrackingNetwork.uplinks[uplink.name].map { TrackingNetwork.address($0, 1, tuple.family) }
                == seen.tuple.source
        }
    }

    func accepts(
        _ arrivals: [TrackingCluster.Arrival], as tuple: ConnectionTuple, at receiver: PortPath, isError: Bool = false
    ) -> Bool {
        guard arrivals.count == 1, arrivals[0].tuple == tuple else { return false }
        if arrivals[0].port == receiver { return true }
        if receiver == client { return edges.contains(arrivals[0].port) }
        // Fragments and ICMP errors have no ports to choose a route by. TCP keeps its uplink.
        return (isError || !isTCP || mayChangeUplink) && returnEdges.contains(arrivals[0].port)
    }
}

/// The TCP flags that scenarios use.
enum Segment {
    static let (syn, synAck, ack, fin, reset): (UInt8, UInt8, UInt8, UInt8, UInt8) = (2, 0x12, 0x10, 0x11, 4)
    static let names: KeyValuePairs = ["syn": syn, "syn-ack": synAck, "ack": ack, "fin": fin, "rst": reset, "none": 0]

    static func name(of flags: UInt8) -> String { names.first { $0.value == flags }?.key ?? "\(flags)" }
}
