// SPDX-License-Identifier: Apache-2.0
import Testing
import Wire

/// A packet in the network of ``ConditionWalkTests``. The default is a SYN from `a/vm` to port 80 of `a/db`.
struct SamplePacket: Sendable {
    enum Tracked { case request, reply }

    var client = "a/vm"
    /// `nil`: the address ``external``.
    var server: String? = "a/db"
    var external = "198.51.100.7"
    var family = AddressFamily.ipv4
    var ipProtocol = IPProtocol.tcp
    var sourcePort: UInt16 = 40_000
    var port: UInt16 = 80
    var icmpType: UInt8 = 8
    var tcpFlags: UInt8 = 0x02
    var dscp: UInt8 = 0
    var vlan: UInt8?
    var isFragment = false
    /// Its place in a known connection.
    var tracked: Tracked?

    /// Whether it opens a connection of a kind that `reach` covers.
    var isAnalyzed: Bool { tracked == nil && icmpType == 8 && !isFragment }

    /// Its connection, as the expectation `CLIENT verb SERVER SERVICE FAMILY`.
    func expectation(_ verb: String) -> String {
        let service = ipProtocol == IPProtocol.icmp ? "icmp" : "\(IPProtocol.name(of: ipProtocol)) \(port)"
        return "\(client) \(verb) \(server ?? external) \(service) \(family == .ipv4 ? "ipv4" : "ipv6")"
    }
}

/// A value of one rule condition, with a packet that matches it and one that doesn't.
struct ConditionSample: Sendable, CustomTestStringConvertible {
    let field: String
    let value: String
    /// Other conditions that the field requires, in YAML with a trailing comma.
    let prerequisites: String
    let isAllowedInNAT: Bool
    private(set) var matching = SamplePacket()
    private(set) var other: SamplePacket

    init(
        _ field: String, _ value: String, with prerequisites: String = "", isAllowedInNAT: Bool = true,
        matching: (inout SamplePacket) -> Void = { _ in }, other: (inout SamplePacket) -> Void
    ) {
        (self.field, self.value, self.prerequisites, self.isAllowedInNAT) = (
            field, value, prerequisites, isAllowedInNAT
        )
        matching(&self.matching)
        self.other = self.matching
        other(&self.other)
    }

    var testDescription: String { field }
    var negatedField: String { "not\(field.prefix(1).uppercased())\(field.dropFirst())" }

    static let all = [
        Self("inPort", "a/vm", other: { $0.client = "a/near" }),
        Self("outPort", "a/db", other: { $0.server = "a/web" }),
        Self("inPortGroup", "chosen", other: { $0.client = "a/near" }),
        Self("outPortGroup", "chosen", other: { $0.server = "a/web" }),
        Self("ingressPortGroup", "chosen", other: { $0.client = "a/near" }),
        Self("traversed", "gw", matching: { $0.client = "b/routed" }, other: { $0.client = "a/vm" }),
        Self("sender", "same-host", other: { $0.client = "a/far" }),
        Self("etherType", "ipv4", other: { $0.family = .ipv6 }),
        Self("sourceMac", "'0e:00:00:00:01:11'", other: { $0.client = "a/near" }),
        Self("destinationMac", "'0e:00:00:00:01:21'", other: { $0.server = "a/web" }),
        Self("vlan", "0", other: { $0.vlan = 7 }),
        Self("protocol", "tcp", other: { $0.ipProtocol = IPProtocol.udp }),
        Self("source", "10.0.1.11", other: { $0.client = "a/near" }),
        Self("destination", "10.0.1.21", other: { $0.server = "a/web" }),
        Self("sourceGroup", "listed", other: { $0.client = "a/near" }),
        Self("destinationGroup", "listed", other: { $0.server = "a/web" }),
        Self(
            "domains", "example.org", isAllowedInNAT: false, matching: { $0.server = nil },
            other: { $0.external = "198.51.100.8" }),
        Self("dscp", "46", isAllowedInNAT: false, matching: { $0.dscp = 46 }, other: { $0.dscp = 0 }),
        Self("fragment", "unfragmented", isAllowedInNAT: false, other: { $0.isFragment = true }),
        Self(
            "sourcePort", "123", with: "protocol: tcp,", matching: { $0.sourcePort = 123 },
            other: { $0.sourcePort = 40_000 }),
        Self("destinationPort", "80", with: "protocol: tcp,", other: { $0.port = 81 }),
        Self(
            "icmp", "8", with: "protocol: icmp,", matching: { $0.ipProtocol = IPProtocol.icmp },
            other: { $0.icmpType = 13 }),
        Self(
            "tcpFlags", "'syn,ece'", with: "protocol: tcp,", isAllowedInNAT: false, matching: { $0.tcpFlags = 0xc2 },
            other: { $0.tcpFlags = 0x02 }),
        Self("state", "new", isAllowedInNAT: false, other: { ($0.tracked, $0.tcpFlags) = (.request, 0x10) }),
        Self("direction", "forward", isAllowedInNAT: false, other: { ($0.tracked, $0.tcpFlags) = (.reply, 0x10) }),
    ]
}
