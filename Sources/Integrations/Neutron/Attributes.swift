// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// An attribute that clients may set.
struct Attribute: Sendable {
    /// The values of an attribute.
    indirect enum Shape: Sendable {
        case text, flag, address, network, addressOrNetwork, mac, any
        case number(ClosedRange<Int>)
        case choice([String])
        case list(Shape)
        case object([String: Shape], required: [String])
        case optional(Shape)
    }

    let name: String
    let shape: Shape
    /// `nil`: required.
    let usual: Value?
    let isFixed: Bool
    let isAdmins: Bool

    init(_ name: String, _ shape: Shape, _ usual: Value? = nil, fixed: Bool = false, admin: Bool = false) {
        (self.name, self.shape, self.usual, isFixed, isAdmins) = (
            name, usual == .null ? .optional(shape) : shape, usual, fixed, admin
        )
    }
}

extension Attribute.Shape {
    /// The value in its usual spelling; `nil` if it doesn't fit.
    func normalized(_ value: Value) -> Value? {
        let text = value.isArray ? nil : value.text
        switch self {
        case .any: return value.json.count <= 4096 ? value : nil
        case .optional(let shape): return value.isNull ? value : shape.normalized(value)
        case .text: return text.flatMap { $0.unicodeScalars.count <= 255 ? .string($0) : nil }
        case .flag: return text.flatMap { Bool($0.lowercased()) }.map(Value.boolean)
        case .address: return text.flatMap { IPAddress($0) }.map { .text($0) }
        case .network: return value.prefix.map { .text($0) }
        case .addressOrNetwork: return value.prefix == nil ? nil : text.map(Value.string)
        case .mac: return text.flatMap { MACAddress($0) }.flatMap { $0.isGroup ? nil : .text($0) }
        case .number(let range): return text.flatMap { Int($0) }.flatMap { range.contains($0) ? .integer($0) : nil }
        case .choice(let words): return words.first { $0.lowercased() == text?.lowercased() }.map(Value.string)
        case .list(let shape):
            let items = value.items.prefix(256).compactMap(shape.normalized)
            return items.count == value.items.count ? .array(items) : nil
        case .object(let shapes, let required):
            let members = value.members.compactMap { member in
                shapes[member.key]?.normalized(member.value).map { Value.Member(member.key, $0) }
            }
            return value.isObject && members.count == value.members.count && required.allSatisfy { value[$0] != nil }
                ? Value(.object(members)) : nil
        }
    }

    var words: String {
        switch self {
        case .any: "JSON of up to 4096 bytes"
        case .optional(let shape): shape.words
        case .text: "text of up to 255 characters"
        case .flag: "true or false"
        case .address: "an IP address"
        case .network, .addressOrNetwork: "a network such as 10.0.1.0/24"
        case .mac: "a unicast MAC address"
        case .number(let range): "\(range.lowerBound) to \(range.upperBound)"
        case .choice(let words): words.joined(separator: " or ")
        case .list(let shape): "a list of up to 256, each \(shape.words)"
        case .object(let shapes, _): "an object with \(shapes.keys.sorted().joined(separator: ", "))"
        }
    }
}

extension Resource {
    private static let routes = Attribute.Shape.list(
        .object(["destination": .network, "nexthop": .address], required: ["destination", "nexthop"]))
    private static let fixedIPs = Attribute.Shape.list(
        .object(["subnet_id": .text, "ip_address": .address], required: []))
    private static let ipv6Mode = Attribute.Shape.choice(["slaac", "dhcpv6-stateful", "dhcpv6-stateless"])

    var attributes: [Attribute] {
        let common = [Attribute("description", .text, ""), Attribute("project_id", .text, "", fixed: true)]
        let (name, state) = (Attribute("name", .text, ""), Attribute("admin_state_up", .flag, true))
        let own: [Attribute] =
            switch self {
            case .securityGroup: [name, Attribute("stateful", .flag, true)]
            case .rule:
                [
                    Attribute("security_group_id", .text, fixed: true),
                    Attribute("direction", .choice(["ingress", "egress"]), fixed: true),
                    Attribute("ethertype", .choice(["IPv4", "IPv6"]), "IPv4", fixed: true),
                    Attribute("protocol", .text, .null, fixed: true),
                    Attribute("port_range_min", .number(0...65_535), .null, fixed: true),
                    Attribute("port_range_max", .number(0...65_535), .null, fixed: true),
                    Attribute("remote_ip_prefix", .addressOrNetwork, .null, fixed: true),
                    Attribute("remote_group_id", .text, .null, fixed: true),
                ]
            case .network:
                [
                    name, state, Attribute("port_security_enabled", .flag, true),
                    Attribute("mtu", .number(576...9000), .null), Attribute("is_default", .flag, false, admin: true),
                    Attribute("shared", .flag, false, admin: true),
                    Attribute("router:external", .flag, false, admin: true),
                    Attribute(
                        "provider:network_type", .choice(["flat", "vlan", "vxlan"]), "vxlan", fixed: true, admin: true),
                    Attribute("provider:physical_network", .text, .null, fixed: true, admin: true),
                    Attribute("provider:segmentation_id", .number(1...4094), .null, fixed: true, admin: true),
                ]
            case .subnet:
                [
                    name, Attribute("network_id", .text, fixed: true), Attribute("cidr", .network, fixed: true),
                    Attribute("ip_version", .number(4...6), fixed: true), Attribute("gateway_ip", .address, .null),
                    Attribute(
                        "allocation_pools",
                        .list(.object(["start": .address, "end": .address], required: ["start", "end"])), []),
                    Attribute("enable_dhcp", .flag, true), Attribute("dns_nameservers", .list(.address), []),
                    Attribute("host_routes", Self.routes, []),
                    Attribute("ipv6_ra_mode", Self.ipv6Mode, .null, fixed: true),
                    Attribute("ipv6_address_mode", Self.ipv6Mode, .null, fixed: true),
                ]
            case .router:
                [
                    name, state, Attribute("routes", Self.routes, []),
                    Attribute(
                        "external_gateway_info",
                        .object(
                            ["network_id": .text, "enable_snat": .flag, "external_fixed_ips": Self.fixedIPs],
                            required: []), .null),
                ]
            case .port:
                [
                    name, state, Attribute("network_id", .text, fixed: true), Attribute("mac_address", .mac, ""),
                    Attribute("fixed_ips", Self.fixedIPs, []), Attribute("device_id", .text, ""),
                    Attribute("device_owner", .text, ""),
                    Attribute("security_groups", .list(.text), []), Attribute("port_security_enabled", .flag, true),
                    Attribute(
                        "allowed_address_pairs",
                        .list(
                            .object(["ip_address": .addressOrNetwork, "mac_address": .mac], required: ["ip_address"])),
                        []),
                    Attribute("binding:vnic_type", .choice(["normal"]), "normal"),
                    Attribute("binding:host_id", .optional(.text), "", admin: true),
                    Attribute("binding:profile", .any, [:], admin: true),
                ]
            case .floatingIP:
                [
                    Attribute("floating_network_id", .text, fixed: true),
                    Attribute("subnet_id", .text, .null, fixed: true),
                    Attribute("floating_ip_address", .address, .null, fixed: true, admin: true),
                    Attribute("port_id", .text, .null),
                    Attribute("fixed_ip_address", .address, .null),
                ]
            }
        return own + common
    }

    /// The attributes that clients only read, see ``Session/view(_:_:)``.
    var derivedAttributes: [String] {
        let own: [String] =
            switch self {
            case .securityGroup: ["shared"]
            case .rule: ["remote_address_group_id"]
            case .network: ["status", "subnets", "availability_zones", "availability_zone_hints"]
            case .subnet: ["service_types", "subnetpool_id", "shared", "router:external"]
            case .router: ["status", "availability_zones", "availability_zone_hints"]
            case .port: ["status", "binding:vif_type"]
            case .floatingIP: ["status", "router_id"]
            }
        return own + ["id", "tenant_id", "revision_number", "created_at", "updated_at"]
    }

    /// Terraform lists a network's provider attributes as its only segment.
    private func withSegment(_ body: Value) throws -> Value {
        guard self == .network, let segments = body["segments"]?.items else { return body }
        guard segments.count <= 1 else { throw NeutronError.invalid("a network can have only one segment") }
        var flat = body
        flat["segments"] = nil
        let given = segments.flatMap(\.members).filter { !["", "0"].contains($0.value.text) }
        return flat.overlaid(by: Value(.object(given)))
    }

    /// Checks the attributes of a request, and returns them in their usual spelling.
    func checked(_ body: Value, isNew: Bool, isAdmin: Bool) throws -> Value {
        guard body.isObject else { throw NeutronError.invalid("the body needs an object \(rawValue)") }
        var given: Value = [:]
        let attributes = attributes
        for member in try withSegment(body).members {
            guard
                let attribute = attributes.first(where: {
                    $0.name == (member.key == "tenant_id" ? "project_id" : member.key)
                })
            else {
                throw NeutronError.invalid(
                    "Unrecognized attribute \(member.key): \(suggestion(member.key, attributes.map(\.name)))")
            }
            guard isNew || !attribute.isFixed else { throw NeutronError.invalid("\(member.key) can't be changed") }
            guard let value = attribute.shape.normalized(member.value) else {
                throw NeutronError.invalid("Invalid value for \(member.key): use \(attribute.shape.words)")
            }
            if attribute.isAdmins, !isAdmin, !isNew || value != attribute.usual {
                throw NeutronError.forbidden("setting \(member.key)")
            }
            given[attribute.name] = value
        }
        if isNew, let missing = attributes.first(where: { $0.usual == nil && given[$0.name] == nil }) {
            throw NeutronError.invalid("\(missing.name) is missing")
        }
        return given
    }
}
