// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

extension Condition: Record, CustomStringConvertible {
    package static let blank = Condition()
    package static let spelling = Spelling.lists
    package static let fields: [Field] = Array(groups.joined())

    private static let groups: [[Field]] = [
        both("inPort", \.inPorts, ports, "Port through which the packet entered the filtered device", .path),
        both("outPort", \.outPorts, ports, "Port through which the packet leaves the filtered device", .path),
        both("inPortGroup", \.inPortGroup, .name, "Port group or security group of `inPort`", portGroup),
        both("outPortGroup", \.outPortGroup, .name, "Port group or security group of `outPort`", portGroup),
        both(
            "ingressPortGroup", \.ingressPortGroup, .name,
            "Group of the port where the packet entered the virtual network",
            portGroup),
        both("traversed", \.traversed, .name, "Bridge or router that the packet passed through", .path),
        [
            Field(
                "sender", \.sender, .optional(.choice),
                "Where the packet entered the virtual network, relative to `outPort`"
            )
            .since(14)
        ],
        both("etherType", \.etherType, etherTypes, "EtherType after any VLAN tags"),
        both("sourceMac", \.sourceMAC, macs, "Source MAC"),
        both("destinationMac", \.destinationMAC, macs, "Destination MAC"),
        both("vlan", \.vlan, .number(0...4094), "VLAN; 0 for untagged frames"),
        both("protocol", \.ipProtocol, .ipProtocol, "IP protocol"),
        both("source", \.sources, .set(.addressOrNetwork).nonEmpty, "Source address"),
        both("destination", \.destinations, .set(.addressOrNetwork).nonEmpty, "Destination address"),
        both("sourceGroup", \.sourceGroup, .name, "Address group of the source", addressGroup),
        both("destinationGroup", \.destinationGroup, .name, "Address group of the destination", addressGroup),
        [
            Field(
                "domains", \.domains, .optional(DomainPattern.list),
                "DNS names that the sender has resolved to the destination; 256 at most. Only in chain rules that accept"
            ).excludes("destination", "destinationGroup").since(DomainPattern.format)
        ],
        both("dscp", \.dscp, .number(0...63), "DSCP"),
        [
            Field(
                "fragment", \.fragment, .optional(.choice),
                "IP fragment type. `header` matches unfragmented packets and first fragments")
        ],
        both("sourcePort", \.sourcePorts, .set(.portRange).nonEmpty, "Source port. Requires protocol tcp, udp or sctp"),
        both(
            "destinationPort", \.destinationPorts, .set(.portRange).nonEmpty,
            "Destination port. Requires protocol tcp, udp or sctp"),
        both("icmp", \.icmp, .icmp, "ICMP type and code. Requires protocol icmp or icmpv6"),
        both(
            "tcpFlags", \.tcpFlags, flags,
            "TCP flags: fin, syn, rst, psh, ack, urg, ece, cwr, ns. Requires protocol tcp"),
        [Field("state", \.states, .optional(stateList), "State of the connection")],
        [Field("direction", \.direction, .optional(.choice), "Direction within the connection")],
        [Field("inverted", \.isInverted, .flag, "Inverts the condition as a whole")],
    ]

    /// A field such as `source`, and its inverse `notSource`.
    private static func both<T>(
        _ name: String, _ path: WritableKeyPath<Condition, Match<T>?>, _ form: Form<T>, _ help: String,
        _ mention: Key.Mention? = nil
    ) -> [Field] {
        func field(_ name: String, isInverted: Bool) -> Field {
            Field(
                name, Form<T?>.optional(form), help,
                get: { $0[keyPath: path].flatMap { $0.isInverted == isInverted ? $0.value : nil } },
                set: { $0[keyPath: path] = $1.map { Match($0, isInverted: isInverted) } }
            ).mentioning(mention)
        }
        let plain = field(name, isInverted: false)
        let inverse = field("not\(name.prefix(1).uppercased())\(name.dropFirst())", isInverted: true).excludes(name)
        // The key of security groups.
        return name == "destinationPort" ? [plain.aliased("port"), inverse.aliased("notPort")] : [plain, inverse]
    }

    private static let portGroup = Key.Mention.name(kinds: ["port-group", "security-group"])
    private static let addressGroup = Key.Mention.name(kinds: ["address-group"])
    private static let ports = Form<Set<String>>.set(.checked("device/port", isLocalPort)).nonEmpty
    private static let etherTypes = Form<UInt16>.text(
        "ipv4, ipv6, arp or a number such as 0x88cc", parse: EtherType.number, write: EtherType.name)
    private static let macs = Form<MaskedMAC>.described("a MAC, or MAC/MASK") { MaskedMAC($0) }
    private static let flags = Form<FlagsMatch>.described("flags such as syn,!ack") { FlagsMatch($0) }
    private static let stateList: Form<Set<ConnectionState>> = Form<[ConnectionState]>.list(.choice).nonEmpty
        .map(read: { Set($0) }, write: { ConnectionState.allCases.filter($0.contains) })
    /// The condition of a rule.
    static let inRule = Form<Condition>.record(Spelling(manifest: .texts, api: .lists))

    /// As in `protocol tcp, destinationPort 80 443`; empty for all packets.
    package var description: String { value(.manifest).words(items: " ", members: ", ") }
}

extension Form<UInt8> {
    static let ipProtocol = text(
        "tcp, udp, sctp, icmp, icmpv6, gre, esp, ah, ospf, vrrp or a number", parse: IPProtocol.number,
        write: IPProtocol.name
    ).matching((IPProtocol.names.map(\.name) + ["[0-9]{1,3}"]).joined(separator: "|"))
}

extension Form<PortRange> {
    static let portRange = scalar(
        "80, or 8000-8999", .string(pattern: "^[0-9]{1,5}(-[0-9]{1,5})?$"), parse: { text, _ in PortRange(text) },
        write: { $0.first == $0.last && $1.dialect == .manifest ? .integer(Int($0.first)) : .string($0.description) }
    ).matching("[0-9]{1,5}( *- *[0-9]{1,5})?")
}

extension Form<ICMPMatch> {
    static let icmp = described("a type such as 8, or 3/4 with its code") { ICMPMatch($0) }
}
