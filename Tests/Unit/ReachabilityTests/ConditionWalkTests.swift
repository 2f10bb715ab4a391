// SPDX-License-Identifier: Apache-2.0
import Fabric
import Fields
import FlowTables
import Machines
import Reachability
import Simulation
import TestSupport
import Testing
import Topology
import Wire

/// Walks every rule condition through the code that has to know it. The compiler notices none of these omissions, and each would
/// make a rule, an analysis or a warning silently ignore the condition.
@Suite struct ConditionWalkTests {
    private static let fields = Set(Condition.fields.map(\.key.name))

    @Test func `every condition has a sample`() {
        let covered = ConditionSample.all.flatMap { [$0.field, $0.negatedField] } + ["inverted"]
        #expect(Self.fields.subtracting(covered).isEmpty, "add these to ConditionSample.all")
    }

    @Test(arguments: ConditionSample.all)
    func `forwarding accepts the packets that match, and no others`(_ sample: ConditionSample) throws {
        for (condition, accepted, refused) in forms(of: sample) {
            let topology = try network(accepting: condition)
            #expect(try isDelivered(accepted, in: topology), "\(condition)")
            #expect(try !isDelivered(refused, in: topology), "\(condition)")
        }
    }

    /// An expectation that the analysis can't decide counts as breached too, so a reported gap passes this test.
    @Test(arguments: ConditionSample.all)
    func `reach confirms no expectation that a packet contradicts`(_ sample: ConditionSample) throws {
        for (condition, accepted, refused) in forms(of: sample) {
            var wrong = accepted.isAnalyzed ? [accepted.expectation("cannot reach")] : []
            if refused.isAnalyzed, refused.expectation("reaches") != accepted.expectation("reaches") {
                wrong.append(refused.expectation("reaches"))
            }
            let breaches = try network(accepting: condition, expecting: wrong).breaches(of: "t")
            #expect(breaches.count == wrong.count, "\(condition): of \(wrong), it found \(breaches.map(\.expectation))")
        }
    }

    @Test(arguments: ConditionSample.all)
    func `a rule shadows only later rules that have its condition`(_ sample: ConditionSample) throws {
        let (condition, wider) = (forms(of: sample)[0].condition, sample.prerequisites)
        let narrower = condition + (sample.field == "dscp" ? "vlan: 0," : "dscp: 1,")
        func warnings(before later: String) throws -> [String] {
            let topology = try network(rules: "{ \(condition) action: accept }, { \(later) action: accept }")
            return topology.shadowedRules(in: topology.chains.values.map(\.key))
        }
        #expect(try warnings(before: wider).isEmpty)
        #expect(try warnings(before: narrower).count == 1)
    }

    @Test(arguments: ConditionSample.all)
    func `NAT rules refuse the conditions that can change within a connection`(_ sample: ConditionSample) {
        let topology = try? network(nat: "{ \(forms(of: sample)[0].condition) action: masquerade }")
        #expect((topology?.problems().isEmpty == true) == sample.isAllowedInNAT)
    }

    /// The condition and its negations, each with the packet that it matches and the one that it doesn't.
    private func forms(of sample: ConditionSample) -> [(condition: String, SamplePacket, SamplePacket)] {
        let plain = "\(sample.prerequisites) \(sample.field): \(sample.value),"
        var negations = sample.field == "domains" ? [] : ["\(plain) inverted: true,"]
        if Self.fields.contains(sample.negatedField) {
            negations.append("\(sample.prerequisites) \(sample.negatedField): \(sample.value),")
        }
        return [(plain, sample.matching, sample.other)] + negations.map { ($0, sample.other, sample.matching) }
    }

    private func network(accepting condition: String, expecting expectations: [String] = []) throws -> Topology {
        try network(rules: "{ \(condition) action: accept }, { action: drop }", expecting: expectations)
    }

    /// The rules filter what the servers and the uplink receive, so replies don't pass them.
    private func network(rules: String = "", nat: String = "", expecting expectations: [String] = []) throws -> Topology
    {
        func port(_ name: String, _ number: Int, on host: String = "h1", _ more: String = "") -> String {
            """
            \(name): { host: \(host), interface: tap\(number), mac: "0e:00:00:00:01:\(number)", \
            address: [10.0.1.\(number)/24, "fd00:1::\(number)/64"], \(more) }
            """
        }
        return try draw(
            """
            hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
            tenants:
              t:
                portGroups: [chosen]
                addressGroups: { listed: [10.0.1.11, 10.0.1.21] }
                chains: { filter: [\(rules)] }
                bridges:
                  a:
                    subnet: [10.0.1.0/24, "fd00:1::/64"]
                    dns: true
                    ports:
                      \(port("vm", 11, "groups: chosen"))
                      \(port("near", 12))
                      \(port("far", 13, on: "h2"))
                      \(port("db", 21, "groups: chosen, outbound: filter"))
                      \(port("web", 22, "outbound: filter"))
                  b:
                    subnet: 10.0.2.0/24
                    ports: { routed: { host: h1, interface: tap2, mac: "0e:00:00:00:02:11", address: 10.0.2.11/24 } }
                routers:
                  gw:
                    links: [{ bridge: a, mac: "\(Self.routerMAC)" }, { bridge: b, mac: "\(Self.routerMAC)" }]
                    ports: { wan: { host: h1, interface: wan, address: 203.0.113.2/24, outbound: filter } }
                    routes: [{ to: 0.0.0.0/0, via: 203.0.113.1 }]
                    nat: [\(nat)]
                expect: \(expectations)
            """)
    }

    private static let routerMAC = MACAddress(bits: 0x0e00_0000_00fe)

    private func isDelivered(_ packet: SamplePacket, in topology: Topology) throws -> Bool {
        func port(_ name: String) throws -> Port { try #require(PortPath("t/\(name)").flatMap { topology.ports[$0] }) }
        func address(_ port: Port) -> IPAddress? { port.addresses.map(\.address).first { $0.family == packet.family } }
        let (client, server) = try (port(packet.client), packet.server.map(port))
        let frame = try Self.frame(
            packet, from: (client.mac, #require(address(client))),
            to: (
                server.flatMap { $0.path.device == client.path.device ? $0.mac : nil } ?? Self.routerMAC,
                #require(server.flatMap(address) ?? IPAddress(packet.external))
            ))
        let fabric = Fabric(topology, localHost: try #require(client.host))
        let ingress = try #require(fabric.port(client.path))
        var simulator = Simulator(fabric: fabric, state: SampleState(tracked: packet.tracked))
        frame.withUnsafeBytes { bytes in
            var layout = PacketLayout()
            let key = FlowKey(parsing: bytes.bytes, layout: &layout)
            simulator.simulate(
                SimulatedPacket(key: key, layout: layout, bytes: bytes.bytes, length: layout.networkLength), at: ingress
            )
        }
        return !simulator.verdict.outputs.isEmpty
    }

    private static func frame(
        _ packet: SamplePacket, from source: (mac: MACAddress, address: IPAddress),
        to destination: (mac: MACAddress, address: IPAddress)
    ) -> [UInt8] {
        // One layout serves as the header of TCP, UDP and ICMP.
        var header = [UInt8](repeating: 0, count: 24)
        let words =
            packet.ipProtocol == IPProtocol.icmp
            ? [UInt16(packet.icmpType) << 8] : [packet.sourcePort, packet.port, 24]
        for (index, word) in words.enumerated() {
            (header[2 * index], header[2 * index + 1]) = (UInt8(word >> 8), UInt8(word & 0xff))
        }
        (header[12], header[13]) = (0x50, packet.tcpFlags)
        var frame = Frame.ip(
            etherSource: source.mac, etherDestination: destination.mac, source: source.address,
            destination: destination.address, ipProtocol: packet.ipProtocol, tos: packet.dscp << 2, payload: header)
        // The flag "more fragments" of IPv4.
        if packet.isFragment { frame[20] = 0x20 }
        if let vlan = packet.vlan { frame.insert(contentsOf: [0x81, 0, 0, vlan], at: 12) }
        return frame
    }
}

/// The flow state of a client that has resolved example.org to the default external address.
private final class SampleState: FlowStateView {
    let tracked: SamplePacket.Tracked?

    init(tracked: SamplePacket.Tracked?) { self.tracked = tracked }

    func port(of mac: MACAddress, vlan: UInt16, bridge: Wire.Tag) -> Wire.Tag? { nil }
    func neighbor(_ address: IPAddress, port: Wire.Tag) -> NeighborState { .at(MACAddress(bits: 0x0200_0000_0099)) }

    func connection(_ tuple: ConnectionTuple, zone: Wire.Tag, flags: UInt16) -> ConnectionMatch? {
        tracked.map { ConnectionMatch(isReturn: $0 == .reply) }
    }

    func names(of answer: ResolvedName.Answer, at port: Wire.Tag) -> [String] {
        IPAddress(SamplePacket().external).map(ResolvedName.Answer.address) == answer ? ["example.org"] : []
    }
}
