// SPDX-License-Identifier: Apache-2.0
import CLinux
import Datapath
import Glibc
import Linux
import Netlink
import TestSupport
import Testing
import Wire

private let a = MACAddress(bits: 0x0e00_0000_000a)
private let b = MACAddress(bits: 0x0e00_0000_000b)
private func ip(_ text: String) -> IPAddress { IPAddress(text) ?? IPAddress(IPv4Address(bits: 0)) }

func udp(
    _ destination: String = "10.0.0.2", source: String = "10.0.0.1", port: UInt16 = 2000, ttl: UInt8 = 64,
    size: Int = 20
) -> [UInt8] {
    Frame.udp(
        etherSource: a, etherDestination: b, source: ip(source), destination: ip(destination), sourcePort: 1000,
        destinationPort: port, ttl: ttl, data: [UInt8](repeating: 7, count: size))
}

/// Waits until something is so.
func wait(_ what: String, _ isSo: () throws -> Bool) throws {
    let deadline = monotonicNanoseconds() + TestEnvironment.deadlineNanoseconds
    while try !isSo() {
        try #require(monotonicNanoseconds() < deadline, "waited in vain for \(what)")
        usleep(1000)
    }
}

/// What every engine must do alike.
@Suite(.serialized, .enabled(if: Engines.canRun, "needs root with network namespaces"))
struct ConformanceTests {
    /// A flow of a port for what a frame is in the given fields.
    func flow(_ frame: [UInt8], at port: PortNumber, _ fields: [FlowField] = [.etherType], _ actions: [Action])
        -> Flow
    {
        var key = parse(frame)
        key.inPort = port.value
        var mask = FlowMask()
        mask.include(.inPort)
        for field in fields { mask.include(field) }
        return Flow(key: key, mask: mask, actions: actions)
    }

    @Test(arguments: Engines.all)
    func `a packet that no flow holds comes up with the key that parsing gives it`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            var fragment = udp()
            fragment[21] = 9
            var first = udp()
            first[20] = 0x20
            var short = udp()
            short[14] = 0x43
            let options: [UInt8] =
                [60, 0, 0, 0, 0, 0, 0, 0] + [17, 0, 0, 0, 0, 0, 0, 0] + [0, 1, 0, 2, 0, 8, 0, 0]
            func fragment6(_ offsetAndMore: UInt8) -> [UInt8] {
                Frame.ip(
                    etherSource: a, etherDestination: b, source: ip("fd00::1"), destination: ip("fd00::2"),
                    ipProtocol: IPProtocol.fragment,
                    payload: [17, 0, 0, offsetAndMore, 0, 0, 0, 1, 0, 1, 0, 2, 0, 16, 0, 0])
            }
            let frames: [(String, [UInt8])] = [
                ("first IPv6 fragment", fragment6(1)), ("later IPv6 fragment", fragment6(8)),
                ("RARP", Frame.reverseARP(for: a)),
                ("UDP", udp()), ("UDP over IPv6", udp("fd00::2", source: "fd00::1")),
                (
                    "TCP",
                    Frame.tcp(
                        etherSource: a, etherDestination: b, source: ip("10.0.0.1"), destination: ip("10.0.0.2"),
                        sourcePort: 5, destinationPort: 6, flags: 0x12)
                ),
                (
                    "ICMP",
                    Frame.icmp(
                        etherSource: a, etherDestination: b, source: ip("10.0.0.1"), destination: ip("10.0.0.2"),
                        type: 8,
                        code: 0, rest: 1, data: [1, 2])
                ),
                (
                    "ARP",
                    Frame.arp(
                        operation: 1, sender: (a, IPv4Address(bits: 0x0a00_0001)),
                        target: (.zero, IPv4Address(bits: 0x0a00_0002)),
                        etherDestination: .broadcast)
                ),
                (
                    "neighbor advertisement",
                    Frame.neighborAdvertisement(
                        target: IPv6Address(high: 1, low: 2), mac: a, etherDestination: b,
                        destination: IPv6Address(high: 3, low: 4), solicited: true, isRouter: false)
                ),
                ("later fragment", fragment), ("first fragment", first), ("malformed header", short),
                (
                    "extension headers",
                    Frame.ip(
                        etherSource: a, etherDestination: b, source: ip("fd00::1"), destination: ip("fd00::2"),
                        ipProtocol: 0,
                        payload: options)
                ),
                ("VLAN", Frame.tagged(udp(), vlan: 0x2005)),
                ("two VLANs", Frame.tagged(Frame.tagged(udp(), vlan: 6), vlan: 5, tpid: 0x88a8)),
                (
                    "something else",
                    Frame.ethernet(from: a, to: b, type: 0x0900, payload: [UInt8](repeating: 1, count: 46))
                ),
                (
                    "an 802.3 length",
                    Frame.ethernet(from: a, to: b, type: 46, payload: [UInt8](repeating: 0x42, count: 46))
                ),
            ]
            for (name, frame) in frames {
                try bench.send(frame, into: 0)
                let upcall = try bench.upcall(name)
                var expected = parse(frame)
                expected.inPort = bench.numbers[0].value
                // The only difference: the kernel names the fragment header here. The simulator reads the protocol from the packet.
                if kind == .kernel, name == "later IPv6 fragment" { expected.ipProtocol = IPProtocol.fragment }
                let difference = (0..<FlowKey.wordCount).filter { upcall.key.words[$0] != expected.words[$0] }.map {
                    "word \($0): \(String(upcall.key.words[$0], radix: 16)), parsed \(String(expected.words[$0], radix: 16))"
                }
                #expect(difference == [], "\(name)")
                #expect(upcall.bytes == frame, "\(name)")
                #expect(upcall.cookie == 0)
            }
        }
    }

    @Test(arguments: Engines.all)
    func `an installed flow carries packets, counts them and asks nobody`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            let flow = flow(udp(), at: bench.numbers[0], [.etherType], [.output(bench.numbers[1])])
            bench.install(flow)
            for port in 0..<5 {
                let frame = udp(port: UInt16(port))
                try bench.send(frame, into: 0)
                #expect(try bench.receive(from: 1) == frame)
            }
            #expect(bench.pendingUpcalls == 0)
            let statistics = try #require(bench.statistics(flow.id))
            #expect(statistics.packets == 5)
            #expect(statistics.bytes == UInt64(5 * udp().count))
            #expect(statistics.usedNanoseconds > 0)
            // Another port's packets are not its own.
            try bench.send(udp(), into: 2)
            #expect(try bench.upcall().key.inPort == bench.numbers[2].value)
        }
    }

    @Test(arguments: Engines.all)
    func `a mask of part of an address holds what agrees in it`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            var wide = flow(udp("10.1.2.3"), at: bench.numbers[0], [.etherType], [.output(bench.numbers[1])])
            var mask = wide.mask
            mask.includeDestination(prefix: 16)
            var key = parse(udp("10.1.2.3"))
            key.inPort = bench.numbers[0].value
            wide = Flow(key: key, mask: mask, actions: wide.actions)
            bench.install(wide)
            try bench.send(udp("10.1.200.1"), into: 0)
            #expect(try bench.receive(from: 1) == udp("10.1.200.1"))
            try bench.send(udp("10.2.0.1"), into: 0)
            #expect(try bench.upcall().key.ipDestination == ip("10.2.0.1"))
        }
    }

    @Test(arguments: Engines.all)
    func `flows carry frames of any type behind any tags, whether they match the type or not`(_ kind: DatapathKind)
        throws
    {
        try Bench.run(kind) { bench in
            // Beginnings that the kernel parses: RARP, MPLS twice, NSH. Then LLDP, and a length.
            let starts: [UInt16: [UInt8]] = [
                0x8035: [0, 1, 8, 0, 6, 4, 0, 3], 0x8847: [0, 1, 1, 64], 0x8848: [0, 1, 1, 64],
                0x894f: [0x0f, 0xc6, 1, 3], 0x88cc: [], 46: [],
            ]
            for (type, start) in starts {
                let plain = Frame.ethernet(from: a, to: b, type: type, payload: start + repeatElement(1, count: 46))
                let tagged = Frame.tagged(plain, vlan: 6)
                for (tags, frame) in [plain, tagged, Frame.tagged(tagged, vlan: 5, tpid: 0x88a8)].enumerated() {
                    for field in [FlowField.etherType, .etherSource] {
                        let flow = flow(frame, at: bench.numbers[0], [field], [.output(bench.numbers[1])])
                        bench.install(flow)
                        try bench.send(frame, into: 0)
                        #expect(try bench.receive(from: 1, "type \(type), \(tags) tags, \(field)") == frame)
                        bench.onThread { $0.remove(flow.id) }
                    }
                }
            }
            #expect(try bench.datapath.statistics().refused == 0)
        }
    }

    @Test(arguments: Engines.all)
    func `a flow of tagged frames may leave open what is inside`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            bench.install(
                flow(Frame.tagged(udp(), vlan: 5), at: bench.numbers[0], [.vlanTCI], [.output(bench.numbers[1])]))
            let other = Frame.tagged(
                Frame.ethernet(from: a, to: b, type: 0x0900, payload: [UInt8](repeating: 1, count: 46)), vlan: 5)
            try bench.send(other, into: 0)
            #expect(try bench.receive(from: 1) == other)
            try bench.send(Frame.tagged(udp(), vlan: 6), into: 0)
            #expect(try bench.upcall().key.vlanTCI == 0x1006)
            #expect(try bench.datapath.statistics().refused == 0)
        }
    }

    @Test(arguments: Engines.all)
    func `installing a flow again gives it new actions, removing it lets packets come up`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            bench.install(flow(udp(), at: bench.numbers[0], [.etherType], [.output(bench.numbers[1])]))
            try bench.send(udp(), into: 0)
            _ = try bench.receive(from: 1)
            let other = flow(udp(), at: bench.numbers[0], [.etherType], [.output(bench.numbers[2])])
            bench.install(other)
            try bench.send(udp(), into: 0)
            #expect(try bench.receive(from: 2) == udp())
            bench.onThread { $0.remove(other.id) }
            try bench.send(udp(), into: 0)
            _ = try bench.upcall()
            #expect(bench.statistics(other.id) == nil)
            #expect(try bench.datapath.statistics().flows == 0)
        }
    }

    @Test(arguments: Engines.all, [false, true])
    func `a flow that leaves open what frames carry is given new actions as well`(_ kind: DatapathKind, isTagged: Bool)
        throws
    {
        try Bench.run(kind) { bench in
            let frame = isTagged ? Frame.tagged(udp(), vlan: 5) : udp()
            let fields: [FlowField] = isTagged ? [.vlanTCI] : []
            bench.install(flow(frame, at: bench.numbers[0], fields, []))
            for out in [1, 2, 1] {
                bench.install(flow(frame, at: bench.numbers[0], fields, [.output(bench.numbers[out])]))
                try bench.send(frame, into: 0)
                #expect(try bench.receive(from: out) == frame)
            }
            #expect(try bench.datapath.statistics().flows == 1)
            #expect(try bench.datapath.statistics().refused == 0)
        }
    }

    @Test(arguments: Engines.all)
    func `an empty list of actions drops in silence`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            bench.install(flow(udp(), at: bench.numbers[0], [.etherType], []))
            bench.install(
                flow(udp("fd00::2", source: "fd00::1"), at: bench.numbers[0], [.etherType], [.output(bench.numbers[1])])
            )
            try bench.send(udp(), into: 0)
            // What is sent behind it arrives alone.
            let six = udp("fd00::2", source: "fd00::1")
            try bench.send(six, into: 0)
            #expect(try bench.receive(from: 1) { _ in true } == six)
            #expect(bench.pendingUpcalls == 0)
        }
    }

    @Test(arguments: Engines.all)
    func `headers are rewritten and checksums stay right`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            var ttl = FlowKey()
            ttl.ipTTL = 0xff
            var value = FlowKey()
            value.ipTTL = 63
            let ethernet = Action.setEthernet(
                source: MACAddress(bits: 0x0e11), sourceMask: 0xffff_ffff_ffff, destination: MACAddress(bits: 0x0e22),
                destinationMask: 0xffff_ffff_ffff)
            bench.install(
                flow(
                    udp(), at: bench.numbers[0], [.etherType, .ipTTL],
                    [ethernet, .setIPv4(value: IPFields(value), mask: IPFields(ttl)), .output(bench.numbers[1])]))
            try bench.send(udp(), into: 0)
            let four = try bench.receive(from: 1)
            #expect(parse(four).ipTTL == 63)
            #expect(parse(four).etherSource == MACAddress(bits: 0x0e11))
            #expect(parse(four).etherDestination == MACAddress(bits: 0x0e22))
            #expect(four[14..<34].withUnsafeBytes { InternetChecksum.of($0) } == 0)
            #expect(Array(four[34...]) == Array(udp()[34...]))
            let six = udp("fd00::2", source: "fd00::1")
            bench.install(
                flow(
                    six, at: bench.numbers[0], [.etherType, .ipTTL],
                    [.setIPv6(value: IPFields(value), mask: IPFields(ttl)), .output(bench.numbers[1])]))
            try bench.send(six, into: 0)
            #expect(parse(try bench.receive(from: 1) { $0[12] == 0x86 }).ipTTL == 63)
        }
    }

    @Test(arguments: Engines.all)
    func `VLAN tags are pushed, popped and changed, each output as it was when its turn came`(_ kind: DatapathKind)
        throws
    {
        try Bench.run(kind) { bench in
            let tagged = Frame.tagged(udp(), vlan: 5)
            bench.install(
                flow(
                    udp(), at: bench.numbers[0], [.etherType],
                    [.output(bench.numbers[1]), .pushVLAN(tpid: 0x8100, tci: 5), .output(bench.numbers[2])]))
            try bench.send(udp(), into: 0)
            #expect(try bench.receive(from: 1) == udp())
            #expect(try bench.receive(from: 2) == tagged)
            bench.install(
                flow(
                    tagged, at: bench.numbers[1], [.etherType, .vlanTCI],
                    [.popVLAN, .output(bench.numbers[0]), .pushVLAN(tpid: 0x8100, tci: 9), .output(bench.numbers[2])]))
            try bench.send(tagged, into: 1)
            #expect(try bench.receive(from: 0) == udp())
            #expect(try bench.receive(from: 2) == Frame.tagged(udp(), vlan: 9))
        }
    }

    @Test(arguments: Engines.all)
    func `the output behind a length is cut to it, and that one alone`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            bench.install(
                flow(
                    udp(), at: bench.numbers[0], [.etherType],
                    [.truncate(60), .output(bench.numbers[1]), .output(bench.numbers[2])]))
            try bench.send(udp(size: 500), into: 0)
            #expect(try bench.receive(from: 1) == (kind == .kernel ? udp(size: 500) : Array(udp(size: 500)[..<60])))
            #expect(try bench.receive(from: 2) == udp(size: 500))
            // What is shorter is whole.
            try bench.send(udp(size: 4), into: 0)
            #expect(try bench.receive(from: 1) == udp(size: 4))
        }
    }

    @Test(arguments: Engines.all)
    func `one packet of so many is sampled, and all go on`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            func install(oneOf count: UInt32) {
                bench.install(
                    flow(
                        udp(), at: bench.numbers[0], [.etherType],
                        [
                            .sampled(oneOf: count, [.userspace(cookie: 0x1234_5678_9abc_de03)]),
                            .sampled(oneOf: count, [.truncate(60), .output(bench.numbers[2])]),
                            .output(bench.numbers[1]),
                        ]))
            }
            install(oneOf: 1)
            try bench.send(udp(size: 500), into: 0)
            let upcall = try bench.upcall()
            #expect(upcall.cookie == 0x1234_5678_9abc_de03)
            #expect(try bench.receive(from: 1) == udp(size: 500))
            #expect(try bench.receive(from: 2) == (kind == .kernel ? udp(size: 500) : Array(udp(size: 500)[..<60])))
            install(oneOf: 4)
            for _ in 0..<400 {
                try bench.send(udp(size: 500), into: 0)
                #expect(try bench.receive(from: 1) == udp(size: 500))
            }
            // The sentinel comes behind what was sampled.
            bench.install(flow(udp(), at: bench.numbers[0], [.etherType], [.output(bench.numbers[2])]))
            try bench.send(udp("10.9.9.9"), into: 0)
            var sampled = 0
            while try bench.receive(from: 2) != udp("10.9.9.9") { sampled += 1 }
            // Five standard deviations.
            #expect((57...143).contains(sampled), "\(sampled) of 400 where one in 4 was asked for")
        }
    }

    @Test(arguments: Engines.all)
    func `packets over a length go up with a cookie, others go on`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            bench.install(
                flow(
                    udp(), at: bench.numbers[0], [.etherType],
                    [.checkLength(limit: 100, tooLong: [.userspace(cookie: 77)], fits: [.output(bench.numbers[1])])]))
            // 20 of IP, 8 of UDP and 72 are just 100.
            try bench.send(udp(size: 72), into: 0)
            #expect(try bench.receive(from: 1) == udp(size: 72))
            try bench.send(udp(size: 73), into: 0)
            let upcall = try bench.upcall()
            #expect(upcall.cookie == 77)
            #expect(upcall.length == 101)
        }
    }

    @Test(arguments: Engines.all)
    func `the packet of an upcall and a packet of our own can be sent`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            let out = bench.numbers[1]
            bench.answer { packet, thread in
                if !Bench.isChatter([UInt8](UnsafeRawBufferPointer(packet.bytes))) {
                    thread.execute([.output(out)], on: packet)
                }
            }
            try bench.send(udp(), into: 0)
            #expect(try bench.receive(from: 1) == udp())
            let own = udp("10.9.9.9")
            bench.onThread { $0.execute([.output(out)], on: OwnedPacket(bytes: own)) }
            #expect(try bench.receive(from: 1) == own)
        }
    }

    @Test(arguments: Engines.all)
    func `a port that is removed neither sends nor receives, and its number is told no more`(_ kind: DatapathKind)
        throws
    {
        try Bench.run(kind) { bench in
            bench.install(
                flow(udp(), at: bench.numbers[0], [.etherType], [.output(bench.numbers[1]), .output(bench.numbers[2])]))
            try bench.datapath.removePort(bench.numbers[1])
            #expect(try bench.datapath.ports().map(\.number) == [bench.numbers[0], bench.numbers[2]])
            // Again and again: a frame was seen to be lost here once, by a guest that stood still.
            try wait("what goes to the other port") {
                try bench.send(udp(), into: 0)
                return (try? bench.receive(from: 2, within: 500_000_000)) == udp()
            }
            #expect(throws: SystemError.self) { try bench.datapath.addPort(.interface("none")) }
        }
    }

    @Test(arguments: Engines.all)
    func `frames of all sizes come out whole and in their order`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            try bench.setMTU(9000)
            let sizes = [20, 8000, 20, 20, 4000, 8000, 1400, 1990, 2100, 20, 8900, 1472]
            let frames = sizes.enumerated().map { udp(port: UInt16(5000 + $0.offset), size: $0.element) }
            bench.install(flow(frames[0], at: bench.numbers[0], [.etherType], [.output(bench.numbers[1])]))
            // More rounds than the ring of a port has slots.
            for _ in 0..<60 {
                for frame in frames { try bench.send(frame, into: 0) }
                for frame in frames {
                    let got = try bench.receive(from: 1) { $0.starts(with: frame[..<14]) }
                    #expect(got == frame)
                }
            }
        }
    }

    @Test(arguments: Engines.all)
    func `the host's own network stack does not hear what comes in by a port`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            try RouteNetlink().addAddress(try InterfaceAddress(parsing: "192.0.2.1/24"), to: "lo")
            let service = Descriptor(
                try SystemError.check(cl_udp_socket(0xc000_0201, 4789, 1 << 16), "open a UDP socket"))
            // As a guest would that knows the host's address: as a broadcast, which needs no MAC of the host.
            let forged = Frame.udp(
                etherSource: a, etherDestination: .broadcast, source: ip("192.0.2.2"), destination: ip("192.0.2.1"),
                sourcePort: 9, destinationPort: 4789, data: [8, 0, 0, 0, 0xff, 0xff, 0xff, 0])
            try bench.send(forged, into: 0)
            // It came up, so it was there.
            while try bench.upcall().key.destinationPort != 4789 {}
            #expect(!waitReadable(service.number, timeoutMilliseconds: 100))
            // An interface that is given back is heard again.
            try bench.datapath.removePort(bench.numbers[0])
            try bench.send(forged, into: 0)
            #expect(waitReadable(service.number, timeoutMilliseconds: 120_000))
        }
    }

    @Test(arguments: Engines.all, [true, false])
    func `a tunnel wraps with key and addresses, and unwraps into the key`(_ kind: DatapathKind, _ isGRE: Bool) throws {
        try Bench.run(kind) { bench in
            // The third cable is the underlay.
            try bench.datapath.removePort(bench.numbers[2])
            let route = try RouteNetlink()
            try route.addAddress(try InterfaceAddress(parsing: "192.0.2.1/24"), to: "p2")
            try route.addNeighbor(ip("192.0.2.2"), mac: MACAddress(bits: 0x0e02), on: "p2")
            let local = IPv4Address(bits: 0xc000_0201)
            let tunnel = try bench.datapath.addPort(isGRE ? .gre(local: local) : .vxlan(local: local, port: VXLAN.port))
            let marked = TunnelHeader(
                id: 0xabcdef, source: ip("192.0.2.1"), destination: ip("192.0.2.2"), tos: 46 << 2)
            bench.install(flow(udp(), at: bench.numbers[0], [.etherType], [.setTunnel(marked), .output(tunnel)]))
            try bench.send(udp(), into: 0)
            #expect(parse(try bench.receive(from: 2) { parse($0).ipDestination == ip("192.0.2.2") }).ipTOS == 46 << 2)
            let header = TunnelHeader(id: 0xabcdef, source: ip("192.0.2.1"), destination: ip("192.0.2.2"))
            bench.install(flow(udp(), at: bench.numbers[0], [.etherType], [.setTunnel(header), .output(tunnel)]))
            try bench.send(udp(), into: 0)
            let outer = try bench.receive(from: 2) { parse($0).ipDestination == ip("192.0.2.2") }
            #expect(parse(outer).ipSource == ip("192.0.2.1") && parse(outer).ipTOS == 0)
            #expect(parse(outer).ipProtocol == (isGRE ? IPProtocol.gre : IPProtocol.udp))
            let at = isGRE ? 34 : 42
            let parsed = outer[at...].withUnsafeBytes { isGRE ? GRE.parse($0.bytes)?.key : VXLAN.parse($0.bytes) }
            #expect(parsed == 0xabcdef)
            #expect(Array(outer[(at + 8)...]) == udp())

            // The other way: a miss tells the key, a flow of the key carries on.
            var wrapped = [UInt8](repeating: 0, count: 8)
            wrapped.withUnsafeMutableBytes {
                isGRE ? GRE.write(key: 0x123456, to: $0) : VXLAN.write(vni: 0x123456, to: $0)
            }
            wrapped += udp()
            let gateway = MACAddress(bits: 0x0e02)
            let mine = interfaceMAC("p2")
            let incoming =
                isGRE
                ? Frame.ip(
                    etherSource: gateway, etherDestination: mine, source: ip("192.0.2.2"), destination: ip("192.0.2.1"),
                    ipProtocol: IPProtocol.gre, payload: wrapped)
                : Frame.udp(
                    etherSource: gateway, etherDestination: mine, source: ip("192.0.2.2"), destination: ip("192.0.2.1"),
                    sourcePort: 5000, destinationPort: VXLAN.port, data: wrapped)
            try bench.send(incoming, into: 2)
            let upcall = try bench.upcall()
            #expect(upcall.key.tunnelID == 0x123456)
            #expect(upcall.key.tunnelSourceWords.0 >> 32 == 0xc000_0202)
            #expect(upcall.key.inPort == tunnel.value)
            #expect(upcall.bytes == udp())
            var key = FlowKey()
            key.inPort = tunnel.value
            key.tunnelID = 0x123456
            var mask = FlowMask()
            mask.include(.inPort)
            mask.include(.tunnelID)
            bench.install(Flow(key: key, mask: mask, actions: [.output(bench.numbers[1])]))
            try bench.send(incoming, into: 2)
            #expect(try bench.receive(from: 1) == udp())
            #expect(bench.pendingUpcalls == 0)
            // Given new actions it goes by them, though the kernel does not see that it is the same flow.
            bench.install(Flow(key: key, mask: mask, actions: [.output(bench.numbers[0])]))
            try bench.send(incoming, into: 2)
            #expect(try bench.receive(from: 0) == udp())
            #expect(try bench.datapath.statistics().refused == 0)
        }
    }
}
