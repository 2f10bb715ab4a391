// SPDX-License-Identifier: Apache-2.0
import Fields
import FoundationEssentials
import Machines
import Topology

/// The resources as one caller sees and changes them.
struct Session {
    var cloud: Cloud
    let topology: Topology
    /// `nil` for operators.
    let project: String?
    let time: String
    let forwarding: ForwardingPorts

    func sees(_ kind: Resource, _ resource: Value) -> Bool {
        if owns(resource) { return true }
        let network = cloud[.network, resource.string("network_id")] ?? .null
        return switch kind {
        case .network: resource.flag("shared") || resource.flag("router:external")
        case .subnet: network.flag("shared") || owns(network)
        default: false
        }
    }

    func owns(_ resource: Value) -> Bool { project == nil || resource.project == project }

    func find(_ kind: Resource, _ id: String) throws -> Value {
        guard let found = cloud[kind, id], sees(kind, found) else { throw NeutronError.notFound(kind, id) }
        return found
    }

    func own(_ kind: Resource, _ id: String) throws -> Value {
        let found = try find(kind, id)
        guard owns(found) else { throw NeutronError.forbidden("changing \(kind.rawValue) \(id)") }
        return found
    }

    /// A resource with the attributes that are derived, not stored.
    func view(_ kind: Resource, _ resource: Value) -> Value {
        var derived: Value = [:]
        switch kind {
        case .securityGroup:
            derived = [
                "shared": false, "stateful": true,
                "security_group_rules": .array(
                    cloud.all(.rule, "security_group_id", resource.id).map { view(.rule, $0) }),
            ]
        case .network:
            derived = [
                "status": "ACTIVE", "subnets": .array(subnets(of: resource.id).map { .string($0.id) }),
                "availability_zones": [], "availability_zone_hints": [],
                "mtu": .integer(min(resource.number("mtu") ?? .max, topology.roomInTunnels)),
                "is_default": .boolean(resource.flag("is_default")),
            ]
        case .subnet:
            let network = cloud[.network, resource.string("network_id")] ?? .null
            derived = [
                "service_types": [], "subnetpool_id": .null, "shared": .boolean(network.flag("shared")),
                "router:external": .boolean(network.flag("router:external")),
            ]
        case .router: derived = ["status": "ACTIVE", "availability_zones": [], "availability_zone_hints": []]
        case .port:
            let isUp =
                topology.ports[Drawing.path(ofPort: resource)].map { forwarding.isActive($0, in: topology) } ?? false
            derived = [
                "status": isUp ? "ACTIVE" : "DOWN", "extra_dhcp_opts": [], "binding:vif_details": ["port_filter": true],
                "binding:vif_type": resource.string("binding:host_id").isEmpty ? "unbound" : "midonet",
            ]
        case .floatingIP: derived = ["status": resource.string("port_id").isEmpty ? "DOWN" : "ACTIVE"]
        case .rule: break
        }
        derived["tenant_id"] = .string(resource.project)
        var whole = resource.overlaid(by: derived)
        if project != nil {
            whole.members.removeAll {
                $0.key.hasPrefix("provider:") || ["binding:host_id", "binding:profile"].contains($0.key)
            }
        }
        return whole
    }

    mutating func create(_ kind: Resource, from body: Value) throws -> Value {
        var given = try kind.checked(body, isNew: true, isAdmin: project == nil)
        if given.project.isEmpty { given["project_id"] = .string(project ?? NeutronRequest.operatorsProject) }
        guard owns(given) else { throw NeutronError.forbidden("creating resources of other projects") }
        return try update(kind, blank(kind), with: given)
    }

    /// A resource with a new id and all defaults.
    func blank(_ kind: Resource) -> Value {
        let usual = Value(.object(kind.attributes.map { .init($0.name, $0.usual ?? .null) }))
        return usual.overlaid(by: [
            "id": .string(UUID().uuidString.lowercased()), "tags": [], "created_at": .string(time),
        ])
    }

    /// Sets checked attributes of a new or stored resource, with all that follows from them.
    mutating func update(_ kind: Resource, _ resource: Value, with given: Value) throws -> Value {
        var new = resource.overlaid(by: given)
        let old = cloud[kind, resource.id]
        switch kind {
        case .securityGroup: try settleGroup(new, old)
        case .rule: if old == nil { try settleRule(&new) }
        case .network: try settleNetwork(new, given)
        case .subnet: try settleSubnet(&new, given, old)
        case .router: try settleRouter(&new, given)
        case .port: try settlePort(&new, given, old)
        case .floatingIP: try settleFloatingIP(&new, given, old)
        }
        return store(kind, new)
    }

    @discardableResult
    mutating func store(_ kind: Resource, _ resource: Value, setting changes: Value = [:]) -> Value {
        let stamp: Value = [
            "updated_at": .string(time), "revision_number": .integer((resource.number("revision_number") ?? 0) &+ 1),
        ]
        let new = resource.overlaid(by: changes).overlaid(by: stamp)
        cloud[kind, resource.id] = new
        return new
    }

    mutating func delete(_ kind: Resource, _ resource: Value) throws {
        let id = resource.id
        func refuse(if other: Resource, _ isUser: (Value) -> Bool) throws {
            if let user = cloud.all(other, where: isUser).first {
                throw NeutronError.inUse(kind, id, by: "\(other.rawValue) \(user.id)")
            }
        }
        func drop(_ other: Resource, _ key: String) {
            for part in cloud.all(other, key, id) { cloud[other, part.id] = nil }
        }
        switch kind {
        case .securityGroup:
            if resource["name"] == "default", project != nil { throw NeutronError.inUse(kind, id, by: "its project") }
            try refuse(if: .port) { $0.list("security_groups").contains(.string(id)) }
            drop(.rule, "security_group_id")
            drop(.rule, "remote_group_id")
        case .network:
            // Clients look for these words.
            if let port = cloud.all(.port, "network_id", id).first {
                throw NeutronError(
                    409, "NetworkInUse", "There are one or more ports still in use on the network, such as \(port.id)")
            }
            drop(.subnet, "network_id")
        case .subnet:
            try refuse(if: .port) { $0.subnets.contains(id) && ($0.router != nil || !resource.isAutoconfigured) }
            for port in cloud.all(.port, where: { $0.subnets.contains(id) }) {
                store(
                    .port, port,
                    setting: ["fixed_ips": .array(port.list("fixed_ips").filter { $0.string("subnet_id") != id })])
            }
        case .router:
            try refuse(if: .port) { $0.router == id && $0.string("device_owner") == DeviceOwner.interface }
            for port in cloud.ports(ofRouter: id) { cloud[.port, port.id] = nil }
        case .port:
            if resource.isServicePort {
                throw NeutronError.inUse(
                    kind, id, by: "\(resource.string("device_owner")) \(resource.string("device_id"))")
            }
            disassociate(from: id, except: [])
        case .floatingIP:
            for port in cloud.all(.port, "device_id", id) where port.isServicePort { cloud[.port, port.id] = nil }
        case .rule: break
        }
        cloud[kind, id] = nil
    }
}

extension Value {
    /// Unlike a merge patch, this keeps nulls and replaces nested objects.
    func overlaid(by other: Value) -> Value { Value(.object(members.filter { other[$0.key] == nil } + other.members)) }
    /// Whether a port belongs to a router or a floating address.
    var isServicePort: Bool { router != nil || string("device_owner") == DeviceOwner.floating }
    /// Whether a subnet's machines make their addresses from their MACs.
    var isAutoconfigured: Bool {
        ["ipv6_address_mode", "ipv6_ra_mode"].contains { ["slaac", "dhcpv6-stateless"].contains(string($0)) }
    }
}
