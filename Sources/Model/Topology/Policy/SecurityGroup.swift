// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A group of ports, with rules for their machines' traffic.
///
/// A machine receives only replies and packets that an inbound rule of its groups allows. It may send anything unless
/// one of its groups has outbound rules; then it sends only replies and allowed packets. It must use the port's MAC and
/// addresses. Ports declare membership in ``Port/security``. Chains may name the group as a port group.
package struct SecurityGroup: Sendable, Equatable {
    /// Security groups and port groups of a tenant share one namespace.
    package var path: DevicePath
    package var ownership = Ownership()
    /// Allowed traffic to the machines.
    package var inward: [SecurityRule] = []
    /// Allowed traffic from the machines; empty allows all.
    package var outward: [SecurityRule] = []

    /// Limit for each direction.
    package static let rulesPerGroup = 512
    package static let groupsPerPort = 8
    /// Maximum size of ``Port/allowed``.
    package static let allowedPerPort = 64

    /// A group that lets nothing in.
    package init(path: DevicePath) { self.path = path }
}

/// Traffic that a security group allows: all fields that are set must match.
package struct SecurityRule: Sendable, Hashable {
    /// The other end of a connection.
    package enum Remote: Sendable, Hashable {
        case anyone
        case networks(Set<Prefix>)
        /// Machines of a security group of the tenant.
        case group(String)
        /// An address group of the tenant.
        case addressGroup(String)
        /// The addresses that the sender's port has resolved for these DNS names.
        case domains(Set<DomainPattern>)
    }

    /// Names the rule in its list.
    package var id: String
    /// `nil` matches any.
    package var ipProtocol: UInt8?
    /// Destination ports of TCP, UDP or SCTP; empty matches all.
    package var ports: Set<PortRange> = []
    /// ICMP or ICMPv6 type.
    package var icmp: ICMPMatch?
    package var remote = Remote.anyone
    package var comment: String?

    package var domains: Set<DomainPattern>? { if case .domains(let patterns) = remote { patterns } else { nil } }

    /// A rule for everything.
    package init(id: String) { self.id = id }
}

/// An address, or a network of them, that a machine may send from besides its own.
package struct AllowedAddress: Sendable, Hashable, Comparable {
    package var prefix: Prefix
    /// Default: the port's MAC.
    package var mac: MACAddress?

    package init(_ prefix: Prefix, mac: MACAddress? = nil) {
        self.prefix = prefix
        self.mac = mac
    }

    /// By prefix, then by MAC.
    package static func < (a: AllowedAddress, b: AllowedAddress) -> Bool {
        a.prefix == b.prefix ? (a.mac?.bits ?? 0) < (b.mac?.bits ?? 0) : a.prefix < b.prefix
    }
}

extension AllowedAddress: CustomStringConvertible {
    static let form = Form<Self>.described("an address, a network, or \"ADDRESS MAC\"") { AllowedAddress($0) }

    /// As in `10.0.0.9/32`, `10.0.0.9/32 02:00:00:00:00:09`.
    package var description: String { mac.map { "\(prefix) \($0)" } ?? "\(prefix)" }

    /// Parses ``description``; an address alone is a network of one.
    package init?(_ text: String) {
        let words = text.split(separator: " ").map(String.init)
        guard words.count == 1 || words.count == 2 else { return nil }
        if let address = IPAddress(words[0]) {
            prefix = Prefix(address, length: address.family.width)
        } else {
            guard let network = try? Prefix(parsing: words[0]) else { return nil }
            prefix = network
        }
        if words.count == 2 {
            guard let own = MACAddress(words[1]) else { return nil }
            mac = own
        }
    }
}

extension SecurityRule: CustomStringConvertible {
    /// As in `tcp 80 443 group web`.
    package var description: String {
        var words: [String] = []
        words.append(ipProtocol.map { IPProtocol.name(of: $0) } ?? "any")
        words += ports.sorted().map(\.description)
        if let icmp { words.append(icmp.description) }
        switch remote {
        case .anyone: break
        case .networks(let networks): words += networks.sorted().map(\.description)
        case .group(let name): words += ["group", name]
        case .addressGroup(let name): words += ["addressGroup", name]
        case .domains(let patterns): words += ["domains"] + patterns.sorted().map(\.description)
        }
        return words.joined(separator: " ")
    }
}

extension SecurityRule {

    /// The rule as a condition of a chain.
    ///
    /// - Parameter members: names the address group that has the addresses of a security group's machines.
    package func condition(isInward: Bool, members: (String) -> String) -> Condition {
        var condition = Condition()
        condition.ipProtocol = ipProtocol.map { Match($0) }
        if !ports.isEmpty { condition.destinationPorts = Match(ports) }
        condition.icmp = icmp.map { Match($0) }
        switch (remote, isInward) {
        case (.anyone, _): break
        case (.networks(let networks), true): condition.sources = Match(networks)
        case (.networks(let networks), false): condition.destinations = Match(networks)
        case (.addressGroup(let name), true): condition.sourceGroup = Match(name)
        case (.addressGroup(let name), false): condition.destinationGroup = Match(name)
        case (.domains(let patterns), _): condition.domains = patterns
        // Identify the sender by its ingress port, because its address may have been translated.
        case (.group(let name), true): condition.ingressPortGroup = Match(name)
        case (.group(let name), false): condition.destinationGroup = Match(members(name))
        }
        return condition
    }
}

extension SecurityGroup: TenantObject, OwnableObject {
    package static let kind = ObjectKind(Self.self, code: 9, "security-group", table: .init(\.securityGroups))
    package static let columns = [Column(counting: "in"), Column(counting: "out", empty: "everything")]
    package static let fields = settings + ownershipFields
    private static let settings: [Field] = [
        Field(
            "in", \.inward, rules(remote: "source"),
            "Rules that allow inbound traffic to the group's workloads; 512 at most"
        ).always(
            in: .api
        )
        .labeled("in rule").planned { $0.inward.map { ("in \($0.id)", $0.description.commented($0.comment)) } },
        Field(
            "out", \.outward, rules(remote: "destination").protecting(unless: "out: []"),
            "Rules that allow outbound traffic from the group's workloads; 512 at most"
        )
        .usually("all").labeled("out rule").planned {
            $0.outward.map { ("out \($0.id)", $0.description.commented($0.comment)) }
        },
    ]

    private static func rules(remote: String) -> Form<[SecurityRule]> {
        .records(.record(fields: SecurityRule.keys(remote: remote)).protecting(unless: "- {}"))
    }

    package static func details(of group: Value) -> (columns: [Column], rows: [Value])? {
        let rows = ["in", "out"].flatMap { way in
            (group[way]?.items ?? []).map { Value(.object($0.members + [.init("way", .string(way))])) }
        }
        return (
            [Column("way"), Column("id"), Column("match", title: "ALLOWS", empty: "everything")]
                + rows.descriptionColumn, rows
        )
    }

    package func check(in topology: Topology, _ found: inout [Problem]) { topology.check(self, &found) }
}

extension SecurityRule: Record {
    package static let blank = SecurityRule(id: "")
    package static let spelling = Spelling("SecurityRule")
    package static let fields: [RecordField<SecurityRule>] = keys(remote: "source")

    /// - Parameter remote: the key that a chain has for the other end, `source` or `destination`.
    static func keys(remote: String) -> [Field] {
        [
            Field("id", \.id, .name, "ID shown in command output").usually("its position in the list"),
            Field("match", \.match, .record(.lists, fields: matchFields(remote)), "Packets that the rule allows")
                .inline(),
            Field("description", \.comment, .optional(.line), "Free-form description").since(Rule.descriptionFormat),
        ]
    }

    private static func matchFields(_ remote: String) -> [Field] {
        [
            Field("protocol", \.ipProtocol, .optional(.ipProtocol), "IP protocol").usually("all"),
            Field("port", \.ports, .set(.portRange).protecting(unless: "port: []"), "Destination ports").usually("all")
                .aliased("destinationPort"),
            Field("icmp", \.icmp, .optional(.icmp), "ICMP type").usually("all"),
            Field(
                "network", Form<Set<Prefix>>.set(.addressOrNetwork).nonEmpty, "Remote addresses or networks",
                get: { if case .networks(let all) = $0.remote { all } else { [] } }, set: { $0.remote = .networks($1) }
            ).usually("all").aliased(remote),
            Field(
                "group", Form<String>.name, "Remote security group, instead of `network`",
                get: { if case .group(let name) = $0.remote { name } else { "" } }, set: { $0.remote = .group($1) }
            ).excludes("network").mentioning(.name(kinds: ["security-group"])),
            Field(
                "addressGroup", Form<String>.name, "Remote address group, instead of `network`",
                get: { if case .addressGroup(let name) = $0.remote { name } else { "" } },
                set: { $0.remote = .addressGroup($1) }
            ).excludes("network", "group").mentioning(.name(kinds: ["address-group"])).aliased(remote + "Group"),
            Field(
                "domains", DomainPattern.list, "In `out` rules: DNS names, instead of `network`; 256 at most",
                get: { $0.domains ?? [] }, set: { $0.remote = .domains($1) }
            ).excludes("network", "group", "addressGroup").since(DomainPattern.format),
        ]
    }

    /// The rule without its id and description.
    private var match: SecurityRule {
        get { labeled(like: .blank) }
        set { self = newValue.labeled(like: self) }
    }

    private func labeled(like other: SecurityRule) -> SecurityRule {
        var rule = self
        rule.id = other.id
        rule.comment = other.comment
        return rule
    }
}
