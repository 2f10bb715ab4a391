// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Topology
import Wire

/// Derives bridges, routers, ports and groups from Neutron's resources. Objects are named by the ids of their resources.
///
/// A mirror gets resources in any order. So a reference to a missing resource is left out, and drawn when that resource comes.
struct Drawing {
    let cloud: Cloud
    private let roomInTunnels: Int
    private let relaysMetadata: Bool

    init(_ cloud: Cloud, in topology: Topology) {
        self.cloud = cloud
        roomInTunnels = topology.roomInTunnels
        relaysMetadata = DriverSettings(topology)?.nova != nil
    }

    /// An object with its fields as in a manifest.
    typealias Object = (kind: ObjectKind, name: String, fields: Value)

    static func path(_ id: String) -> DevicePath { DevicePath(tenant: NeutronResource.tenant, name: id) }
    static func path(ofPort port: Value) -> PortPath {
        PortPath(device: path(port.string("network_id")), name: port.id)
    }

    /// Draws again all that the cloud's changes concern.
    func update(_ edit: inout TopologyEdit) throws {
        let affected = affected.sorted()
        for reference in affected {
            let old = cloud.before[reference] ?? cloud[reference.kind, reference.id] ?? .null
            for key in keys(of: reference, old) {
                for far in key.kind == Port.kind ? edit.topology.cascade(of: key) : [] { edit.delete(far) }
                edit.delete(key)
            }
        }
        for reference in affected {
            guard let resource = cloud[reference.kind, reference.id] else { continue }
            for object in try objects(reference.kind, resource) { try put(object, &edit) }
        }
    }

    private func put(_ object: Object, _ edit: inout TopologyEdit) throws {
        guard let key = ObjectKey(object.kind, object.name) else {
            throw NeutronError.invalid("\(object.name) isn't a valid name")
        }
        let reading = Reading(.manifest)
        var drawn = TopologyObject(key, from: object.fields, reading, in: edit.topology)
        if let mistake = reading.mistakes.first {
            throw NeutronError.invalid("\(mistake.object): \(mistake.reason); \(mistake.remedy)")
        }
        if var port = drawn.as(Port.self), port.uuid != nil {
            port.owner = NeutronResource.owner
            if let old = edit.base.ports[port.path], old.host != nil {
                port.attachment = old.attachment
                port.keepBindingSettings(of: old)
            }
            drawn.content = port
        }
        if var bridge = drawn.as(Bridge.self) {
            bridge.relaysMetadata = relaysMetadata
            drawn.content = bridge
        }
        edit.put(drawn.content)
    }

    /// The resources whose objects depend on a changed resource.
    private var affected: Set<Reference> {
        var found = Set(cloud.before.keys)
        var ports: [Value] = []
        // Ids of the resources that ports depend on.
        var bases: Set<String> = []
        for (reference, old) in cloud.before {
            let versions = [old, cloud[reference.kind, reference.id] ?? .null].filter { !$0.isNull }
            func add(_ kind: Resource, _ key: String) {
                found.formUnion(versions.map { Reference(kind, $0.string(key)) })
            }
            switch reference.kind {
            case .port: ports += versions
            case .rule: add(.securityGroup, "security_group_id")
            case .floatingIP: add(.router, "router_id")
            case .subnet:
                add(.network, "network_id")
                bases.insert(reference.id)
            case .network, .router, .securityGroup: if versions.count == 1 { bases.insert(reference.id) }
            }
        }
        if !bases.isEmpty {
            ports += cloud.all(.port) {
                !bases.isDisjoint(with: [$0.string("network_id"), $0.string("device_id")] + $0.subnets + $0.groups)
            }
            for rule in cloud.all(.rule, where: { bases.contains($0.string("remote_group_id")) }) {
                found.insert(Reference(.securityGroup, rule.string("security_group_id")))
            }
        }
        for port in ports {
            found.formUnion(
                [Reference(.port, port.id), Reference(.router, port.router ?? "")]
                    + port.groups.map { Reference(.securityGroup, $0) })
        }
        return found.filter { cloud.before[$0] != nil || cloud[$0.kind, $0.id] != nil }
    }

    /// The objects that a resource may have, without the far ends of links.
    private func keys(of reference: Reference, _ resource: Value) -> [ObjectKey] {
        let path = Self.path(reference.id)
        return switch reference.kind {
        case .network: [ObjectKey(Bridge.kind, path), .port(PortPath(device: path, name: "physical"))]
        case .router: [ObjectKey(Router.kind, path)]
        case .port: [.port(Self.path(ofPort: resource))]
        case .securityGroup:
            [ObjectKey(SecurityGroup.kind, path)]
                + ["ipv4", "ipv6"].map { ObjectKey(AddressGroup.kind, Self.path("\(reference.id).\($0)")) }
        case .subnet, .rule, .floatingIP: []
        }
    }

    private func objects(_ kind: Resource, _ resource: Value) throws -> [Object] {
        switch kind {
        case .network: network(resource)
        case .router: [router(resource)]
        case .port: port(resource)
        case .securityGroup: try group(resource)
        case .subnet, .rule, .floatingIP: []
        }
    }

    private func network(_ network: Value) -> [Object] {
        var (networks, dhcp, advertised): ([Value], [Value], [Value]) = ([], [], [])
        // A network that fills the tunnels follows them, as when encryption takes some of their room.
        let mtu = network.number("mtu").flatMap { (1..<roomInTunnels).contains($0) ? Value.integer($0) : nil }
        for subnet in cloud.all(.subnet, "network_id", network.id) {
            guard let cidr = subnet.network("cidr") else { continue }
            networks.append(.text(cidr))
            guard subnet.flag("enable_dhcp") else { continue }
            let servers = Value.array(subnet.list("dns_nameservers").filter { $0.prefix?.family == cidr.family })
            var settings: Value = ["subnet": .text(cidr), "dns": servers]
            if cidr.family == .ipv4 {
                settings["mtu"] = mtu
                settings["router"] = subnet.address("gateway_ip").flatMap { cidr.isHost($0) ? .text($0) : nil }
                settings["routes"] = .array(
                    subnet.list("host_routes").map {
                        .string("\($0.string("destination")) via \($0.string("nexthop"))")
                    })
            } else {
                settings["stateless"] = .boolean(subnet.isAutoconfigured)
                // With only an address mode, a router outside advertises.
                if subnet.string("ipv6_ra_mode") != "" || subnet.string("ipv6_address_mode") == "" {
                    var prefix: Value = ["prefix": .text(cidr), "dns": servers]
                    prefix["mtu"] = mtu
                    advertised.append(prefix)
                }
            }
            dhcp.append(settings)
        }
        let path = Self.path(network.id)
        let bridge: Object = (
            Bridge.kind, "\(path)",
            ["enabled": network.isUp, "subnet": .array(networks), "dhcp": .array(dhcp), "ra": .array(advertised)]
        )
        guard let outside = DevicePath(network.string("provider:physical_network")) else { return [bridge] }
        let vlan = Value.integer(network.number("provider:segmentation_id") ?? 0)
        return [bridge] + link("\(path)/physical", "\(outside)/\(network.id)", far: ["vlan": vlan])
    }

    private func link(_ near: String, _ other: String, far: Value) -> [Object] {
        [(Port.kind, near, ["peer": .string(other)]), (Port.kind, other, far.overlaid(by: ["peer": .string(near)]))]
    }

    private func port(_ port: Value) -> [Object] {
        guard cloud[.network, port.string("network_id")] != nil, port.string("device_owner") != DeviceOwner.floating
        else { return [] }
        let (name, addresses) = (Self.path(ofPort: port).description, cloud.interfaceAddresses(of: port))
        var fields: Value = [
            "enabled": port.isUp, "mac": .string(port.string("mac_address")),
            "address": .array(addresses.map { .text($0) }),
        ]
        if let router = port.router {
            return cloud[.router, router] == nil || addresses.isEmpty
                ? [] : link(name, "\(Self.path(router))/\(port.id)", far: fields)
        }
        fields["uuid"] = .string(port.id)
        if port["port_security_enabled"] == false { return [(Port.kind, name, fields)] }
        // A port without addresses could send from any.
        if addresses.isEmpty, port.list("allowed_address_pairs").isEmpty { fields["enabled"] = false }
        let groups = port.groups.filter { cloud[.securityGroup, $0] != nil }
        fields["security"] = .array((groups.isEmpty ? ["closed"] : groups).map(Value.string))
        fields["allowed"] = .array(
            port.list("allowed_address_pairs").compactMap { pair in
                pair.network("ip_address").map { .string("\($0) \(pair.string("mac_address"))") }
            })
        let closed: Object = (SecurityGroup.kind, "\(Self.path("closed"))", ["out": Self.nothing])
        return (groups.isEmpty ? [closed] : []) + [(Port.kind, name, fields)]
    }

    private func router(_ router: Value) -> Object {
        let ports = cloud.ports(ofRouter: router.id).filter { !port($0).isEmpty }
        let own = ports.flatMap(cloud.interfaceAddresses)
        func route(_ destination: Prefix?, _ next: IPAddress?, weight: Int) -> Value? {
            guard let destination, let next, own.contains(where: { $0.network.contains(next) && $0.address != next })
            else { return nil }
            return ["to": .text(destination), "via": .text(next), "weight": .integer(weight)]
        }
        var routes = router.list("routes").compactMap {
            route($0.network("destination"), $0.address("nexthop"), weight: 100)
        }
        var fields: Value = ["enabled": router.isUp]
        if let gateway = ports.first(where: { $0.string("device_owner") == DeviceOwner.gateway }) {
            for next in Set(gateway.subnets.compactMap { cloud[.subnet, $0]?.address("gateway_ip") }).sorted() {
                if let usual = route(.all(next.family), next, weight: 200) { routes.append(usual) }
            }
            if router["external_gateway_info"]?["enable_snat"] != false {
                fields["nat"] = [
                    ["source": "0.0.0.0/0", "outPort": .string("\(router.id)/\(gateway.id)"), "action": "masquerade"]
                ]
            }
            fields["floating"] = Value(
                .object(
                    cloud.all(.floatingIP, "router_id", router.id).map {
                        .init(
                            $0.string("floating_ip_address"),
                            ["target": .string($0.string("fixed_ip_address")), "port": .string(gateway.id)])
                    }))
        }
        fields["routes"] = .array(routes)
        return (Router.kind, "\(Self.path(router.id))", fields)
    }
}

extension Topology {
    /// The largest MTU of a network.
    var roomInTunnels: Int { hosts.keys.compactMap(overlayMTU).min() ?? 1500 }
}

extension Cloud {
    func interfaceAddresses(of port: Value) -> [InterfaceAddress] {
        port.list("fixed_ips").compactMap { item in
            guard let cidr = self[.subnet, item.string("subnet_id")]?.network("cidr"),
                let address = item.address("ip_address"), cidr.contains(address)
            else { return nil }
            return InterfaceAddress(address, length: cidr.length)
        }
    }
}

extension Value {
    /// The ids of a port's security groups.
    var groups: [String] { list("security_groups").compactMap(\.text) }
    fileprivate var isUp: Value { .boolean(self["admin_state_up"] != false) }
}
