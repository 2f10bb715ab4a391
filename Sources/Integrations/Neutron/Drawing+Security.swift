// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// Neutron's security groups as Selvage's.
extension Drawing {
    /// Outbound rules that no packet matches. Without any, a group of Selvage lets everything out, and one of Neutron nothing.
    static let nothing: Value = [["id": "nothing", "network": "0.0.0.0/32"]]

    private static let protocols: [String: UInt8] = [
        "ip": 0, "ipv6-route": 43, "ipv6-frag": 44, "ipv6-nonxt": 59, "ipv6-opts": 60, "icmp": 1, "igmp": 2, "ipip": 4,
        "tcp": 6, "egp": 8, "udp": 17, "dccp": 33, "ipv6-encap": 41, "rsvp": 46,
        "gre": 47, "esp": 50, "ah": 51,
        "icmpv6": 58, "ipv6-icmp": 58, "ospf": 89, "vrrp": 112, "pgm": 113, "sctp": 132, "udplite": 136,
    ]

    /// The group, and its members' addresses by family: a rule with a remote group is for one family.
    func group(_ group: Value) throws -> [Object] {
        let rules = cloud.all(.rule, "security_group_id", group.id).filter {
            $0["remote_group_id"]?.text.map { cloud[.securityGroup, $0] != nil } ?? true
        }
        func matches(_ direction: Value) throws -> Value {
            .array(
                try rules.filter { $0["direction"] == direction }.map {
                    try Self.match(of: $0).overlaid(by: ["id": .string($0.id)])
                })
        }
        let members = cloud.all(.port) { $0.groups.contains(group.id) }
            .flatMap { $0.list("fixed_ips") + $0.list("allowed_address_pairs") }.compactMap { $0.network("ip_address") }
        let (path, outward) = (Self.path(group.id), try matches("egress"))
        let lists = [AddressFamily.ipv4, .ipv6].map { family -> Object in
            (AddressGroup.kind, "\(path).\(family)", .array(members.filter { $0.family == family }.map { .text($0) }))
        }
        return lists + [
            (
                SecurityGroup.kind, "\(path)",
                ["in": try matches("ingress"), "out": outward == [] ? Self.nothing : outward]
            )
        ]
    }

    /// The packets of a rule, as a manifest has them.
    static func match(of rule: Value) throws -> Value {
        // Without its address group, the rule would be for everybody.
        if rule.string("remote_address_group_id") != "" {
            throw NeutronError.invalid("address groups aren't supported: use remote_ip_prefix")
        }
        let family: AddressFamily = rule["ethertype"] == "IPv6" ? .ipv6 : .ipv4
        let network = rule.network("remote_ip_prefix") ?? .all(family)
        guard network.family == family else { throw NeutronError.invalid("Conflicting value ethertype for \(network)") }
        var match: Value =
            rule["remote_group_id"]?.text.map { ["addressGroup": .string("\($0).\(family)")] } ?? [
                "network": .text(network)
            ]
        let name = rule.string("protocol").lowercased()
        guard var number = name.isEmpty ? 0 : protocols[name] ?? UInt8(name) else {
            throw NeutronError.invalid("protocol \(name) isn't known: use its number")
        }
        if number == 1, family == .ipv6 { number = 58 }
        if number != 0 { match["protocol"] = .integer(Int(number)) }
        switch (number, rule.number("port_range_min"), rule.number("port_range_max")) {
        case (_, nil, nil): break
        case (1, let type?, let code), (58, let type?, let code):
            match["icmp"] = .string("\(type)" + (code.map { "/\($0)" } ?? ""))
        case (_, let first?, let last?)
        where [IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp].contains(number) && first <= last:
            match["port"] = .string("\(first)-\(last)")
        default:
            throw NeutronError.invalid(
                "port_range_min must be <= port_range_max, with protocol tcp, udp or sctp; for ICMP they are type and code"
            )
        }
        return match
    }
}
