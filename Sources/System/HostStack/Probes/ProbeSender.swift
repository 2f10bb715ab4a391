// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux
import Netlink
import Wire

/// Injects the packets of ``HostProbe``s, and follows them by nftables tracing.
struct ProbeSender {
    enum Fate {
        case passed(link: Int32?)
        case dropped(NFTraceEvent, isRouted: Bool)
        /// Dropped outside nftables.
        case lost
    }

    private let link: Int32
    private let socket: Descriptor
    private let events: NetlinkSocket
    private let control: TrafficControl
    private let connections: ConntrackNetlink

    /// - Parameter socket: a packet socket on the link. Closing one takes an RCU grace period, so the caller keeps it.
    init(link: Int32, socket: Descriptor) throws {
        (self.link, self.socket) = (link, socket)
        (events, control, connections) = try (NFTraceEvent.subscribe(), TrafficControl(), ConntrackNetlink())
    }

    @available(*, noasync)
    func send(_ probe: HostProbe, isReply: Bool, into input: RouteNetlink.Link) throws -> Fate {
        do { try control.redirect(mark: 0, sentBy: link, into: input.index) } catch {
            _ = try control.holders()[link] ?? control.addHolder(to: link)
            try control.redirect(mark: 0, sentBy: link, into: input.index)
        }
        // The request was dropped before conntrack confirmed it, so the reply needs an entry. A killed node may have left one.
        let reply = probe.translated.reversed
        try? connections.remove(reply, zone: 0)
        if isReply {
            try connections.add(
                probe.request, translatedTo: probe.translated, zone: EgressID(interface: probe.input)?.zone ?? 0,
                mark: probe.isEgress ? 0 : probe.mark)
        }
        defer { if isReply { try? connections.remove(reply, zone: 0) } }
        let frame = Self.frame(isReply ? reply : probe.request, to: input.mac ?? .zero, isReply: isReply)
        let remote = HostProbe.remote(reply.family)
        // Full traces would clutter `nft monitor trace` and the log of iptables-legacy, so only failures get one.
        let fate = try follow(frame, remote, priority: HostProbe.priority, milliseconds: 10)
        if case .passed = fate { return fate }
        return try follow(frame, remote, priority: HostProbe.tracedPriority, milliseconds: 100)
    }

    private func follow(_ frame: [UInt8], _ remote: IPAddress, priority: Int32, milliseconds: Int32) throws -> Fate {
        _ = try events.drain { _ in }
        var priority = priority
        // The socket expects a virtio-net header.
        let bytes = [UInt8](repeating: 0, count: 10) + frame
        guard setsockopt(socket.number, SOL_SOCKET, SO_PRIORITY, &priority, 4) == 0,
            Glibc.send(socket.number, bytes, bytes.count, 0) >= 0
        else { throw SystemError(errno, "send a probe") }
        let deadline = monotonicNanoseconds() + UInt64(milliseconds) * 1_000_000
        var (ids, output, fate): (Set<UInt32>, Int32?, Fate?) = ([], nil, nil)
        repeat {
            waitReadable(events.descriptor, timeoutMilliseconds: milliseconds)
            _ = try events.drain { reader in
                guard fate == nil, let event = NFTraceEvent(reader) else { return }
                let isEnd = event.table == RuleSet.packetTable && event.chain == HostProbe.endChain
                // The operator may be tracing other packets.
                if isEnd || event.networkHeader.firstRange(of: remote.bytes) != nil { ids.insert(event.packetID) }
                guard ids.contains(event.packetID) else { return }
                output = event.outputLink ?? output
                if event.isDrop { fate = isEnd ? .passed(link: output) : .dropped(event, isRouted: output != nil) }
            }
        } while fate == nil && monotonicNanoseconds() < deadline
        return fate ?? .lost
    }

    private static func frame(_ tuple: ConnectionTuple, to mac: MACAddress, isReply: Bool) -> [UInt8] {
        let source = MACAddress(bits: 0x0e5e_1f00_0003)
        if tuple.ipProtocol == IPProtocol.udp {
            return Frame.udp(
                etherSource: source, etherDestination: mac, source: tuple.source, destination: tuple.destination,
                sourcePort: tuple.sourcePort, destinationPort: tuple.destinationPort, data: [0])
        }
        return Frame.tcp(
            etherSource: source, etherDestination: mac, source: tuple.source, destination: tuple.destination,
            sourcePort: tuple.sourcePort, destinationPort: tuple.destinationPort, flags: isReply ? 0x10 : 0x02,
            maximumSegmentSize: isReply ? nil : 1220)
    }
}
