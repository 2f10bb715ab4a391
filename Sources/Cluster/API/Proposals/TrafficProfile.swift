// SPDX-License-Identifier: Apache-2.0
import Wire

/// The connections of one workload, as its captured frames show them. Pure.
struct TrafficProfile {
    /// Connections between the workload and one peer, to one port.
    struct Use: Hashable {
        /// Whether the workload is the server.
        var isInbound: Bool
        var ipProtocol: UInt8
        /// The server's port, or the type of an ICMP request.
        var port: UInt16?
        var peer: IPAddress
    }

    /// How much the frames prove, from most to least.
    enum Evidence: Comparable {
        case answered
        /// The connection was open before the capture, so the port numbers decide who the server is.
        case openBefore
        /// Repeated UDP datagrams that got neither a reply nor an ICMP error.
        case oneWay
        /// Attempts that were refused, dropped or unanswered. They never become rules.
        case failed
    }

    /// The source of frames that the workload has sent.
    struct Sender: Hashable {
        var mac: MACAddress
        var address: IPAddress
    }

    private struct Tuple: Hashable {
        var ipProtocol: UInt8
        var ownPort: UInt16
        var peer: IPAddress
        var peerPort: UInt16
    }

    /// The packets of one direction. TCP resets aren't counted.
    private struct Direction {
        var requests = 0
        var replies = 0
        var others = 0

        var count: Int { requests + replies + others }
    }

    private struct Flow {
        var sent = Direction()
        var received = Direction()
        var wasFirstSent: Bool
    }

    static let maxFlows = 100_000
    private static let maxSenders = 256
    /// Clients use this port and higher ones on Linux, Windows and macOS.
    private static let firstEphemeralPort: UInt16 = 32_768
    /// Security groups have built-in rules for these.
    private static let dhcpPorts: Set<UInt16> = [67, 68, 546, 547]

    private var flows: [Tuple: Flow] = [:]
    /// Peers with which the workload has exchanged ICMP errors.
    private var refusing: Set<IPAddress> = []
    /// The peers that the workload has sent to since the last ``takeRecentPeers()``.
    private var recentPeers: Set<IPAddress> = []
    /// Frames of further connections, for which there was no room.
    private(set) var skipped = 0
    /// Of untagged frames only, because port security allows any address in other VLANs.
    private(set) var senders: Set<Sender> = []

    mutating func add(_ frame: [UInt8], isSent: Bool) {
        var layout = PacketLayout()
        let key = frame.withUnsafeBytes { FlowKey(parsing: $0.bytes, layout: &layout) }
        guard [EtherType.ipv4, EtherType.ipv6].contains(key.etherType), !key.etherDestination.isGroup,
            key.ipFragment != FragmentKind.later
        else { return }
        if isSent, !key.hasVLAN, senders.count < Self.maxSenders {
            senders.insert(Sender(mac: key.etherSource, address: key.ipSource))
        }
        var tuple = Tuple(
            ipProtocol: key.ipProtocol, ownPort: 0, peer: isSent ? key.ipDestination : key.ipSource, peerPort: 0)
        var counter: WritableKeyPath<Direction, Int> = \.others
        switch key.ipProtocol {
        case IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp:
            tuple.ownPort = isSent ? key.sourcePort : key.destinationPort
            tuple.peerPort = isSent ? key.destinationPort : key.sourcePort
            if key.ipProtocol == IPProtocol.udp, Self.dhcpPorts.contains(key.destinationPort) { return }
            guard key.ipProtocol == IPProtocol.tcp else { break }
            if key.tcpFlags & TCPFlags.rst != 0 { return }
            if key.tcpFlags & TCPFlags.syn != 0 { counter = key.tcpFlags & TCPFlags.ack == 0 ? \.requests : \.replies }
        case IPProtocol.icmp, IPProtocol.icmpv6:
            // The key has the ICMP type in place of the source port.
            let (request, reply, unreachable): (UInt16, UInt16, UInt16) =
                key.ipProtocol == IPProtocol.icmp ? (8, 0, 3) : (128, 129, 1)
            if key.sourcePort == unreachable, refusing.count < Self.maxFlows { refusing.insert(tuple.peer) }
            guard key.sourcePort == request || key.sourcePort == reply else { return }
            counter = key.sourcePort == request ? \.requests : \.replies
            tuple.ownPort = request
            tuple.peerPort = request
        default: break
        }
        guard flows.count < Self.maxFlows || flows[tuple] != nil else { return skipped += 1 }
        if isSent { recentPeers.insert(tuple.peer) }
        let direction: WritableKeyPath<Flow, Direction> = isSent ? \.sent : \.received
        flows[tuple, default: Flow(wasFirstSent: isSent)][keyPath: direction.appending(path: counter)] += 1
    }

    mutating func takeRecentPeers() -> Set<IPAddress> { exchange(&recentPeers, with: []) }

    /// The best evidence for each use.
    var uses: [Use: Evidence] {
        var found: [Use: Evidence] = [:]
        var datagrams: [Use: Int] = [:]
        for (tuple, flow) in flows {
            let hasPorts = tuple.ownPort != 0 || tuple.peerPort != 0
            func note(isInbound: Bool, _ evidence: Evidence) {
                let port = hasPorts ? (isInbound ? tuple.ownPort : tuple.peerPort) : nil
                let use = Use(isInbound: isInbound, ipProtocol: tuple.ipProtocol, port: port, peer: tuple.peer)
                found[use] = min(found[use] ?? evidence, evidence)
                if evidence == .failed, tuple.ipProtocol == IPProtocol.udp {
                    datagrams[use, default: 0] += flow.sent.count + flow.received.count
                }
            }
            if flow.received.requests > 0 { note(isInbound: true, flow.sent.replies > 0 ? .answered : .failed) }
            if flow.sent.requests > 0 { note(isInbound: false, flow.received.replies > 0 ? .answered : .failed) }
            guard flow.sent.requests + flow.received.requests == 0, flow.sent.others + flow.received.others > 0 else {
                continue
            }
            let isTCP = tuple.ipProtocol == IPProtocol.tcp
            if flow.sent.count > 0, flow.received.count > 0 {
                let areAlike = (tuple.ownPort < Self.firstEphemeralPort) == (tuple.peerPort < Self.firstEphemeralPort)
                let isInbound = areAlike && !isTCP ? !flow.wasFirstSent : tuple.ownPort < tuple.peerPort
                note(isInbound: isInbound, isTCP ? .openBefore : .answered)
            } else if !isTCP {
                note(isInbound: !flow.wasFirstSent, .failed)
            }
        }
        for (use, count) in datagrams where count > 1 && found[use] == .failed && !refusing.contains(use.peer) {
            found[use] = .oneWay
        }
        return found
    }
}
