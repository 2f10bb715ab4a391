// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowState
import FlowTables
import Glibc
import Gossip
import Manifest
import Simulation
import TestSupport
import Topology
import Wire

@testable import Agent
@testable import Datapath
@testable import Names
@testable import Netlink
@testable import Reachability

// Any bytes into any parser. The first byte chooses which; libFuzzer finds the rest.

@_silgen_name("LLVMFuzzerRunDriver")
func runDriver(
    _ count: UnsafeMutablePointer<Int32>,
    _ arguments: UnsafeMutablePointer<UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>>,
    _ body: @convention(c) (UnsafePointer<UInt8>?, Int) -> Int32
) -> Int32

/// A topology to send packets through, made once.
private struct Stage {
    let fabric: Fabric
    let ports: [PortIndex]

    init(_ text: String) {
        // The drawing is a constant of the tests; without it there is nothing to fuzz.
        guard let topology = try? draw(text) else { fatalError("the drawing is wrong") }
        fabric = Fabric(topology, localHost: "h1")
        ports = fabric.localPorts
    }
}

/// A bridge that gives addresses, and a router with a virtual address, so that what comes to them is read as well.
private let services = Drawings.threeNetworks.replacing(
    "  a:\n",
    with: """
          a:
                subnet: [10.0.1.0/24, "fd00:1::/64"]
                ra: true
                multicast: true
                dns: { forward: [203.0.113.1] }
                dhcp:
                  - { range: 10.0.1.100-10.0.1.109, options: ["43 0x01"] }
                  - { subnet: "fd00:1::/64", range: "fd00:1::100-fd00:1::10f", dns: ["fd00:1::53"] }

        """
).replacing(
    "    routers:\n",
    with: """
            pools: { web: { persistence: 60, members: [10.0.1.11, 10.0.1.12] } }
            routers:
              gw:
                links: [{ bridge: a, address: 10.0.1.1/24 }, { bridge: b, address: 10.0.2.1/24 }, { bridge: out, address: 203.0.113.1/24 }]
                vips: [{ address: 203.0.113.10, port: 1-65535, pool: web }, { address: 203.0.113.10, protocol: udp, port: 53, pool: web }]

        """)

private let stages = [Stage(Drawings.routers), Stage(Drawings.vlans), Stage(services)]

private func fuzz(_ kind: UInt8, _ bytes: UnsafeRawBufferPointer) {
    if kind & 8 != 0 { return fuzzStore(kind, Array(bytes)) }
    switch kind % 8 {
    case 0:
        fuzzFrame(bytes)
        fuzzSuggestions(Array(bytes))
    case 1:
        _ = GRE.parse(bytes.bytes)
        _ = VXLAN.parse(bytes.bytes)
        fuzzDoctor(Array(bytes))
        fuzzVIPs(Array(bytes))
        fuzzEncryption(Array(bytes))
    case 2:
        _ = try? PacketDescription(parsing: String(decoding: bytes, as: UTF8.self))
        _ = Claim(String(decoding: bytes, as: UTF8.self), in: "t")
        fuzzKubernetesClient(bytes)
        fuzzKubernetesResources(Array(bytes))
        _ = OriginName.readings(of: String(decoding: bytes, as: UTF8.self)).map { OriginName.namespace(of: $0.origin) }
        fuzzHypervisors(String(decoding: bytes, as: UTF8.self))
    case 3:
        fuzzEditing(String(decoding: bytes, as: UTF8.self))
        if let manifest = try? ManifestReader.read(ManifestFile.text(of: Array(bytes), file: "f"), file: "f") {
            _ = ReachAnswer(from: .anything, to: .anything, in: manifest.topology, budget: Budget(probes: 200))
            for tenant in manifest.tenants { _ = manifest.topology.breaches(of: tenant, budget: Budget(probes: 200)) }
            _ = Fabric(manifest.topology, localHost: "h1")
        }
    case 4:
        let key = KeyCodec.decode(bytes)
        var buffer = MessageBuffer(capacity: 4096)
        KeyCodec.encode(key, shape: key, isMask: false, isTunnel: key.tunnelID != 0, into: &buffer)
        buffer.free()
    case 5:
        NetlinkReader.forEachMessage(bytes) { reader in
            _ = RouteNetlink.link(reader)
            _ = reader.reason
            _ = TrackedConnection(reader)
            _ = RoutingRule(reader)?.description
            _ = NFTraceEvent(reader)
            _ = Listener(reader, ipProtocol: IPProtocol.tcp)
        }
        _ = Listener.udp(inProcTable: String(decoding: bytes, as: UTF8.self))
    case 6:
        _ = try? GossipFrame.decode(Array(bytes))
        _ = try? BFDPacket(reading: Array(bytes))
        _ = try? StreamBatch(reading: Array(bytes))
        _ = try? SegmentClaim(reading: Array(bytes))
        var news: Set<Wire.Tag> = []
        let table = StateTable()
        try? table.merge(Array(bytes), now: 1, &news)
        _ = try? table.find(Array(bytes), now: 1, unknown: &news)
    default:
        let text = String(decoding: bytes, as: UTF8.self)
        _ = IPAddress(text)
        _ = MACAddress(text)
        _ = try? Prefix(parsing: text)
        _ = PortPath(text)
        if let message = DHCPMessage(Array(bytes)) {
            _ = DHCPMessage(message.encoded(message.options.keys.sorted(), largest: 1400))
        }
        for own in ["10.0.1.1", "fd00:1::1"].compactMap({ IPAddress($0) }) {
            let agent = DHCPRelayAgent(address: own)
            let sender = DHCPRelayAgent.Sender(mac: MACAddress(bits: 2), address: own, port: "p", mayActForOthers: true)
            _ = (try? agent.forward(Array(bytes), from: sender), try? agent.deliver(Array(bytes)))
        }
        _ = (GroupMessage(igmp: Array(bytes)), GroupMessage(mld: Array(bytes)))
        if let query = DNSQuery(Array(bytes)) { _ = (query.answer(code: .refused), query.reverseAddress) }
        if let reply = DNSReply(Array(bytes), to: DNSQuery(id: 0, "a", type: 1)) {
            _ = reply.aged(1, for: DNSQuery(id: 0, "a", type: 1))
            for (alias, _) in reply.resolution(of: "a").aliases { _ = DomainPattern(exactly: alias) }
        }
        if let pattern = try? DomainPattern(parsing: text) { _ = Set([pattern]).matches(text) }
        if let segment = TCPSegment(Array(bytes)) { _ = segment.reset }
        for service in [BridgeClient.Service.names, .metadata] { fuzzConnection(Array(bytes), service) }
        _ = HostResolvers.servers(in: text)
        if let message = DHCPv6Message(Array(bytes)) {
            guard DHCPv6Message(message.encoded()) != nil else { fatalError("what was read can't be read again") }
        }
    }
}

/// The bytes of a machine for a service of its bridge; the first byte says how long its segments are.
private func fuzzConnection(_ bytes: [UInt8], _ service: BridgeClient.Service) {
    var server = BridgeConnection(TCPSegment(sequence: 0, flags: TCPFlags.syn), start: 0, now: 0, service: service)
    let size = Int(bytes.first ?? 0) + 1
    var at = 1
    while at < bytes.count, !server.isOver {
        let segment = TCPSegment(
            sequence: UInt32(at), acknowledgement: 1, flags: TCPFlags.ack, window: 0xffff,
            data: Array(bytes[at...].prefix(size)))
        for request in server.take(segment, now: 0).requests {
            switch request {
            case .question(let query): _ = server.answer(query.answer(code: .refused), now: 0)
            case .page(let request):
                _ = server.answer(MetadataPages(of: .blank, in: Topology()).response(to: request), now: 0)
            }
        }
        at += size
    }
}

/// A frame through parser, rewriter, segmenter and the whole simulation.
private func fuzzFrame(_ bytes: UnsafeRawBufferPointer) {
    guard let selector = bytes.first else { return }
    var frame = Array(bytes.dropFirst())
    var layout = PacketLayout()
    let key = frame.withUnsafeBytes { FlowKey(parsing: $0.bytes, layout: &layout) }
    let stage = stages[Int(selector) % stages.count]
    var simulator = Simulator(fabric: stage.fabric, state: EmptyFlowState())
    simulator.isTracing = selector & 0x80 != 0
    let length = layout.networkLength > 0 ? layout.networkLength : max(0, frame.count - Int(layout.network))
    let port = stage.ports[Int(selector >> 1 & 0x1f) % stage.ports.count]
    frame.withUnsafeBytes { raw in
        simulator.simulate(SimulatedPacket(key: key, layout: layout, bytes: raw.bytes, length: length), at: port)
        for generated in simulator.verdict.packets { precondition(generated.frame.count >= 14) }
        _ = FlowMask.exact.describe(key)
    }
    var value = FlowKey()
    var mask = FlowKey()
    for word in 10...15 { (value.words[word], mask.words[word]) = (0x5a5a_5a5a_5a5a_5a5a, ~0) }
    frame.withUnsafeMutableBytes { raw in
        for partial in [false, true] {
            let rewriter = FrameRewriter(raw, layout: layout, partialChecksum: partial)
            if key.etherType == EtherType.ipv6 { rewriter.setIPv6(value, mask) } else { rewriter.setIPv4(value, mask) }
            rewriter.setPorts(value, mask, ipProtocol: key.ipProtocol)
        }
        var offload = Offload()
        offload.flags = 1
        offload.checksumStart = UInt16(selector) &* 7
        offload.checksumOffset = 16
        _ = offload.completeChecksum(of: raw)
        offload.segmentation = selector & 1 == 0 ? 1 : 5
        offload.segmentSize = UInt16(selector) &+ 1
        offload.headerLength = UInt16(truncatingIfNeeded: Int(layout.transport) + 20)
        guard let segments = Segmentation(raw, layout, offload) else { return }
        var out = [UInt8](repeating: 0, count: Segmentation.longestHeaders)
        for index in 0..<min(4, segments.count) {
            out.withUnsafeMutableBytes { segments.writeHeaders(index, to: $0) }
        }
    }
}

var count = CommandLine.argc
var arguments = UnsafeMutablePointer(mutating: CommandLine.unsafeArgv).withMemoryRebound(
    to: UnsafeMutablePointer<CChar>?.self, capacity: Int(count)
) { $0 }
exit(
    runDriver(&count, &arguments) { data, size in
        guard let data, size > 0 else { return 0 }
        fuzz(data[0], UnsafeRawBufferPointer(start: data + 1, count: size - 1))
        return 0
    })
