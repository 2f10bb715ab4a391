// SPDX-License-Identifier: Apache-2.0
import Glibc
import HostSide
import Linux
import Synchronization
import Wire

/// The packet socket (packet(7)) and the thread of a `NeighborProxy`, for one family on one NIC.
final class NeighborResponder: Sendable {
    struct Place: Hashable {
        var index: Int32
        var name: String
        var mac: MACAddress
        var family: AddressFamily
    }

    /// `struct sockaddr_ll`.
    private struct LinkAddress {
        var family = UInt16(AF_PACKET)
        var etherType: UInt16 = 0
        var index: Int32 = 0
        var hardware: UInt16 = 0
        var packetType: UInt8 = 0
        var length: UInt8 = 0
        var address: (UInt32, UInt32) = (0, 0)
    }

    private static let attachFilter: Int32 = 26  // SO_ATTACH_FILTER
    private static let otherHost: UInt8 = 3  // PACKET_OTHERHOST
    /// Classic BPF that accepts ICMPv6 types 135 and 136.
    private static let discoveryFilter: [(code: UInt16, ifTrue: UInt8, ifFalse: UInt8, value: UInt32)] = [
        (0x30, 0, 0, 20), (0x15, 0, 4, 58), (0x30, 0, 0, 54), (0x15, 1, 0, 135), (0x15, 0, 1, 136),
        (0x06, 0, 0, 1514), (0x06, 0, 0, 0),
    ]
    /// `optmem_max` limits the multicast groups of a socket.
    private static let groupsPerSocket = 128

    private let place: Place
    private let socket: Descriptor
    private let waker: Waker
    private let proxy: Mutex<NeighborProxy>
    private let memberships = Mutex<(groups: Set<IPv6Address>, sockets: [Descriptor])>(([], []))
    private let isClosed = Atomic(false)

    init(_ place: Place) throws {
        let socket = try Descriptor(socket: AF_PACKET, SOCK_RAW)
        if place.family == .ipv6 {
            try Self.discoveryFilter.withUnsafeBufferPointer {
                try socket.setOption(
                    SOL_SOCKET, Self.attachFilter, (UInt16($0.count), $0.baseAddress), "filter a packet socket")
            }
        }
        let type = place.family == .ipv4 ? EtherType.arp : EtherType.ipv6
        try socket.bind(to: LinkAddress(etherType: type.bigEndian, index: place.index), "bind a packet socket")
        (self.place, self.socket, waker) = (place, socket, try Waker())
        proxy = Mutex(NeighborProxy(mac: place.mac))
        _ = try NamedThread("sel-neighbors") { [self] in serve() }
    }

    var answered: [IPAddress] { proxy.withLock { $0.answered(now: monotonicNanoseconds()) } }

    func set(held: [IPAddress], probed: [IPAddress], renewing: Set<IPAddress>) throws {
        proxy.withLock { $0.set(held: held, probed: probed, renewing: renewing) }
        waker.wake()
        try join(Set(held.compactMap { $0.v6?.solicitedNode }))
    }

    /// Answers for whole networks. Their solicitations have too many multicast groups to join.
    func answer(for networks: [Prefix], except: Set<IPAddress>) throws {
        let isFirst = proxy.withLock { exchange(&$0.ranges, with: (networks, except)).networks.isEmpty }
        guard isFirst, place.family == .ipv6 else { return }
        // SOL_PACKET, PACKET_ADD_MEMBERSHIP, and a `struct packet_mreq` with PACKET_MR_ALLMULTI.
        try socket.setOption(263, 1, (place.index, UInt16(2), UInt16(0), UInt64(0)), "receive all multicast")
    }

    func close() {
        isClosed.store(true, ordering: .relaxed)
        waker.wake()
    }

    /// NICs and switches with MLD snooping deliver solicitations only to members of their group.
    private func join(_ groups: Set<IPv6Address>) throws {
        if memberships.withLock({ $0.groups == groups }) { return }
        var sockets: [Descriptor] = []
        for (count, group) in groups.enumerated() {
            if count % Self.groupsPerSocket == 0 { sockets.append(try Descriptor(socket: AF_INET6, SOCK_DGRAM)) }
            try sockets.last?.setOption(
                Int32(IPPROTO_IPV6), IPV6_JOIN_GROUP, (group.high.bigEndian, group.low.bigEndian, place.index),
                "join \(group)")
        }
        memberships.withLock { [sockets] in $0 = (groups, sockets) }
    }

    private func serve() {
        var buffer = [UInt8](repeating: 0, count: 1514)
        while !isClosed.load(ordering: .relaxed) {
            let now = monotonicNanoseconds()
            var (frames, due) = proxy.withLock { ($0.dueFrames(now: now), $0.due) }
            var (source, size) = (LinkAddress(), socklen_t(MemoryLayout<LinkAddress>.size))
            let count = withUnsafeMutableBytes(of: &source) {
                recvfrom(
                    socket.number, &buffer, buffer.count, 0, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self),
                    &size)
            }
            // Frames of the NIC's VLANs arrive here too, without their tags.
            if count > 0, source.index == place.index, source.packetType < Self.otherHost,
                let reply = proxy.withLock({ proxy in
                    buffer[..<count].withUnsafeBytes { proxy.receive($0.bytes, now: now) }
                })
            {
                frames.append(reply)
            }
            for frame in frames where send(socket.number, frame, frame.count, 0) < 0 {
                DroppedErrors.note("a neighbor may miss a VIP", SystemError(errno, "send on \(place.name)"))
            }
            if count < 0 { waker.wait(until: min(due, now + 3_600_000_000_000), or: socket.number) }
        }
    }
}
