// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Wire

/// The choices from which the frames of one packet are made. Most are honest, so that packets get far.
struct FrameRecipe {
    enum Content: CaseIterable {
        case udp, tcp, echo, arp, solicitation, advertisement, routerAdvertisement, redirect, dhcpReply, vxlan, gre
    }
    /// Fragments: none, or the bytes in the first one, and whether padding behind it imitates the headers that follow.
    enum Split {
        case whole
        case at(Int, isPadded: Bool)
    }

    var etherSource = MACAddress.zero
    var etherDestination = MACAddress.zero
    var tags: [(type: UInt16, control: UInt16)] = []
    var source = address("::")
    var destination = address("::")
    /// The target of neighbor discovery.
    var claimed = address("::")
    var content = Content.udp
    var ports: (source: UInt16, destination: UInt16) = (0, 0)
    var tcpFlags: UInt8 = 0x02
    /// Words of IPv4 options, or IPv6 extension headers.
    var extensions = 0
    var split = Split.whole
    var arpHardware: UInt16 = 1

    private static let choices = 8

    init(from sender: FrameScene.Station, _ scene: FrameScene, _ random: inout SeededRandom) {
        source = address(Bool.random(using: &random) ? "::" : "0.0.0.0")
        for choice in 0..<Self.choices { draw(choice, sender, scene, &random) }
    }

    /// The first packet of a connection to a station.
    init(
        from sender: FrameScene.Station, to receiver: FrameScene.Station, _ scene: FrameScene,
        _ random: inout SeededRandom
    ) {
        destination = receiver.addresses.randomElement(using: &random) ?? destination
        // The source is drawn in the family that it has.
        source = destination
        draw(0, sender, scene, &random)
        content = Bool.random(using: &random) ? .udp : .tcp
        ports = (UInt16.random(in: 10_000..<60_000, using: &random), 4000)
    }

    /// A packet to an address and port. Hosts and cables forward the packets of any client.
    init(
        from sender: FrameScene.Station, to target: IPAddress, _ ipProtocol: UInt8, port: UInt16, _ scene: FrameScene,
        _ random: inout SeededRandom
    ) {
        (source, destination) = (target, target)
        for choice in [0, 7] { draw(choice, sender, scene, &random) }
        etherSource = sender.mac
        etherDestination = scene.deviceMACs[sender.network]?.last ?? .broadcast
        content = ipProtocol == IPProtocol.tcp ? .tcp : .udp
        ports = (UInt16.random(in: 40_000..<40_004, using: &random), port)
    }

    /// The reply to a packet as it has arrived.
    func reply(to got: LinuxReceiver.Reading, by sender: FrameScene.Station) -> Self? {
        guard let from = got.source, let to = got.destination, let arrived = got.ports else { return nil }
        var reply = self
        (reply.source, reply.destination, reply.ports) = (to, from, (arrived.destination, arrived.source))
        (reply.etherSource, reply.etherDestination, reply.tcpFlags) = (sender.mac, got.etherSource, 0x12)
        return reply
    }

    /// A packet of the same connection, in either direction.
    func continued(by sender: FrameScene.Station, _ scene: FrameScene, _ random: inout SeededRandom) -> Self {
        var next = self
        if Bool.random(using: &random) { next.reverse() }
        next.etherSource = sender.mac
        // SYN, SYN-ACK, ACK, FIN, RST.
        next.tcpFlags = [0x02, 0x12, 0x10, 0x11, 0x04].randomElement(using: &random) ?? tcpFlags
        for choice in [3, 7] { next.draw(choice, sender, scene, &random) }
        return next
    }

    private mutating func reverse() {
        swap(&source, &destination)
        ports = (ports.destination, ports.source)
    }

    /// A recipe that differs in one choice, or that answers this one.
    func varied(from sender: FrameScene.Station, _ scene: FrameScene, _ random: inout SeededRandom) -> Self {
        var other = self
        if Int.random(in: 0..<6, using: &random) == 0 {
            other.reverse()
            other.draw(3, sender, scene, &random)
        } else {
            other.draw(Int.random(in: 0..<Self.choices, using: &random), sender, scene, &random)
        }
        return other
    }

    private mutating func draw(
        _ choice: Int, _ sender: FrameScene.Station, _ scene: FrameScene, _ random: inout SeededRandom
    ) {
        func pick<Choice>(_ choices: [Choice]) -> Choice { choices[Int.random(in: choices.indices, using: &random)] }
        let family = source.family
        let neighbors = scene.stations.filter { $0.network == sender.network }
        let devices = scene.deviceMACs[sender.network] ?? []
        func ofFamily(_ list: [IPAddress]) -> [IPAddress] { list.filter { $0.family == family } }
        func any() -> IPAddress {
            let others = ["0.0.0.0", "8.8.8.8", "255.255.255.255", "203.0.113.77", "::", "fe80::7", "ff02::1"]
            let linkLocals = (neighbors.map(\.mac) + devices).map { IPAddress(IPv6Address.linkLocal(for: $0)) }
            let pools = [
                scene.addresses, scene.addresses, neighbors.flatMap(\.addresses), scene.hosts.values.sorted(),
                linkLocals, others.map(address),
            ]
            return pick(pick(pools.map(ofFamily).filter { !$0.isEmpty }))
        }
        switch choice {
        case 0:
            let own = ofFamily(sender.addresses + [IPAddress(IPv6Address.linkLocal(for: sender.mac))])
            source = own.isEmpty || pick([true, false]) ? any() : pick(own)
        case 1: destination = any()
        case 2: etherSource = pick(Array(0..<12)) == 0 ? pick(scene.stations.map(\.mac) + devices) : sender.mac
        case 3:
            let owners = neighbors.filter { $0.addresses.contains(destination) }.map(\.mac)
            let others = [MACAddress.broadcast, MACAddress(bits: 0x0e99), MACAddress(bits: 0x3333_0000_0001)]
            etherDestination = pick(
                pick([owners, devices, devices, neighbors.map(\.mac), others].filter { !$0.isEmpty }))
        case 4:
            tags = (0..<pick([0, 0, 0, 0, 0, 1, 1, 1, 2, 3])).map { _ in
                (pick([0x8100, 0x8100, 0x88a8]), pick([0, 0, 0xa000, 10, 10, 20]))
            }
        case 5:
            content = pick(Content.allCases + [.udp, .udp])
            claimed = pick([source, any()])
            arpHardware = pick([1, 1, 1, 6])
            ports = (pick([4000, 4000, 53, 68]), pick([4000, 53, 67, 4789]))
            if content == .dhcpReply { ports = family == .ipv4 ? (67, 68) : (547, 546) }
            if content == .vxlan { ports.destination = pick([4789, FrameScene.vtepPort]) }
        case 6: extensions = pick([0, 0, 0, 0, 1, 2, 3, 17])
        default: split = pick([0, 0, 0, 1]) == 0 ? .whole : .at(pick([8, 8, 16]), isPadded: pick([true, false]))
        }
    }

    var frames: [[UInt8]] {
        if content == .arp, source.family == .ipv4 { return [frame(0x0806, arp)] }
        return source.family == .ipv4 ? ipv4Packets.map { frame(0x0800, $0) } : ipv6Packets.map { frame(0x86dd, $0) }
    }

    private func frame(_ type: UInt16, _ payload: [UInt8]) -> [UInt8] {
        let head = bytes(etherDestination.bits, 6) + bytes(etherSource.bits, 6)
        return head + tags.flatMap { bytes($0.type, 2) + bytes($0.control, 2) } + bytes(type, 2) + payload
    }

    private func bytes(_ number: some BinaryInteger, _ count: Int) -> [UInt8] {
        (0..<count).reversed().map { UInt8(truncatingIfNeeded: number >> (8 * $0)) }
    }

    private func bytes(_ address: IPAddress) -> [UInt8] {
        address.family == .ipv4 ? bytes(address.high >> 32, 4) : bytes(address.high, 8) + bytes(address.low, 8)
    }

    private func zeros(_ count: Int) -> [UInt8] { [UInt8](repeating: 0, count: count) }

    private var arp: [UInt8] {
        let head: [UInt8] = bytes(arpHardware, 2) + [8, 0, 6, 4, 0, ports.source == 4000 ? 1 : 2]
        return [head, bytes(etherSource.bits, 6), bytes(source), zeros(6), bytes(destination)].flatMap(\.self)
    }

    /// Checksums stay zero: nothing on the way reads them.
    private var transport: (number: UInt8, bytes: [UInt8]) {
        let both = bytes(ports.source, 2) + bytes(ports.destination, 2)
        let isV6 = source.family == .ipv6
        func discovery(_ type: UInt8, option: UInt8) -> (UInt8, [UInt8]) {
            (58, [[type], zeros(7), bytes(claimed), [option, 1], bytes(etherSource.bits, 6)].flatMap(\.self))
        }
        switch content {
        case .tcp: return (6, [both, zeros(8), [0x50, tcpFlags], zeros(18)].flatMap(\.self))
        case .echo: return (isV6 ? 58 : 1, [isV6 ? 128 : 8] + zeros(31))
        case .gre: return (47, [0x20, 0, 0x65, 0x58, 0, 0, 0, 16] + zeros(24))
        case .solicitation where isV6: return discovery(135, option: 1)
        case .advertisement where isV6, .arp where isV6: return discovery(136, option: 2)
        case .routerAdvertisement where isV6: return (58, [134] + zeros(31))
        case .redirect where isV6: return (58, [137] + zeros(39))
        default: return (17, [both, [0, 32, 0, 0, 8, 0, 0, 0, 0, 0, 16, 0], zeros(16)].flatMap(\.self))
        }
    }

    private var ipv4Packets: [[UInt8]] {
        let (number, payload) = transport
        let options = [UInt8](repeating: 1, count: 4 * min(extensions, 10))
        func packet(_ fragment: Int, _ data: some Collection<UInt8>) -> [UInt8] {
            let length = bytes(20 + options.count + data.count, 2)
            let head = [
                [0x45 + UInt8(options.count / 4), 0], length, [0, 7], bytes(fragment, 2), [255, number, 0, 0],
            ]
            return (head + [bytes(source), bytes(destination), options, Array(data)]).flatMap(\.self)
        }
        guard case .at(let count, let isPadded) = split else { return [packet(0, payload)] }
        return [packet(0x2000, payload[..<count]) + zeros(isPadded ? 24 : 0), packet(count / 8, payload[count...])]
    }

    private var ipv6Packets: [[UInt8]] {
        var (next, payload) = transport
        for _ in 0..<extensions {
            payload = [next, 0, 1, 4, 0, 0, 0, 0] + payload
            next = 60
        }
        func packet(_ next: UInt8, _ data: [UInt8]) -> [UInt8] {
            [[0x60, 0, 0, 0], bytes(data.count, 2), [next, 255], bytes(source), bytes(destination), data].flatMap(
                \.self)
        }
        func fragment(_ field: Int, _ data: ArraySlice<UInt8>) -> [UInt8] {
            packet(44, [[next, 0], bytes(field, 2), [0, 0, 0, 7], Array(data)].flatMap(\.self))
        }
        guard case .at(let count, let isPadded) = split else { return [packet(next, payload)] }
        // The padding reads as an extension header before a harmless datagram, or before a later fragment.
        let decoy: [UInt8] = [ports.source == 53 ? 44 : 17, 0, 1, 4, 0, 0, 0, 0, 17, 0, 0, 64, 0, 8, 0, 0]
        return [fragment(1, payload[..<count]) + (isPadded ? decoy : []), fragment(count, payload[count...])]
    }
}
