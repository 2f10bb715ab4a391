// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// The rules of routers and floating addresses.
extension Session {
    mutating func settleRouter(_ router: inout Value, _ given: Value) throws {
        if let info = given["external_gateway_info"] {
            router["external_gateway_info"] = try setGateway(of: router.id, info)
        }
        if let route = strandedRoute(of: router) {
            throw NeutronError.invalid("the next hop of \(route.words()) isn't in any subnet of the router")
        }
    }

    /// Adds or removes some routes, and keeps the others. Both can be repeated.
    mutating func changeRoutes(of router: Value, _ body: Value, adds: Bool) throws -> Value {
        let given = try Resource.router.checked(body, isNew: false, isAdmin: false).list("routes")
        var routes = router.list("routes")
        for route in given {
            routes.removeAll { $0["destination"] == route["destination"] && $0["nexthop"] == route["nexthop"] }
            if adds { routes.append(route) }
        }
        return try update(
            .router, router, with: Resource.router.checked(["routes": .array(routes)], isNew: false, isAdmin: false))
    }

    private func strandedRoute(of router: Value) -> Value? {
        let networks = cloud.ports(ofRouter: router.id).flatMap(cloud.interfaceAddresses).map(\.network)
        return router.list("routes").first { route in
            !networks.contains { route.address("nexthop").map($0.contains) == true }
        }
    }

    private mutating func setGateway(of router: String, _ info: Value) throws -> Value {
        let id = info.string("network_id")
        let network = id.isEmpty ? nil : try externalNetwork(id)
        if project != nil, info["enable_snat"] == false || info["external_fixed_ips"] != nil {
            throw NeutronError.forbidden("setting enable_snat or external_fixed_ips")
        }
        var port = cloud.ports(ofRouter: router).first { $0.string("device_owner") == DeviceOwner.gateway }
        if let old = port, old.string("network_id") != id {
            if let user = cloud.all(.floatingIP, "router_id", router).first {
                throw NeutronError.inUse(.router, router, by: "floatingip \(user.id)")
            }
            (cloud[.port, old.id], port) = (nil, nil)
        }
        guard network != nil else { return .null }
        var new = port ?? servicePort(DeviceOwner.gateway, of: router, in: id)
        try address(&new, wanted: (info["external_fixed_ips"] ?? port?["fixed_ips"])?.items)
        store(.port, new)
        return [
            "network_id": .string(id), "enable_snat": info["enable_snat"] ?? true,
            "external_fixed_ips": new["fixed_ips"] ?? [],
        ]
    }

    private func externalNetwork(_ id: String) throws -> Value {
        let network = try find(.network, id)
        guard network.flag("router:external") else { throw NeutronError.invalid("network \(id) isn't external") }
        return network
    }

    private func servicePort(_ owner: String, of device: String, in network: String) -> Value {
        blank(.port).overlaid(by: [
            "network_id": .string(network), "device_owner": .string(owner), "device_id": .string(device),
            "port_security_enabled": false,
        ])
    }

    mutating func addInterface(to router: Value, _ body: Value) throws -> Value {
        var port: Value
        if let id = body["port_id"]?.text {
            port = try own(.port, id)
            // A router may send from any address.
            _ = try own(.network, port.string("network_id"))
            if port["device_id"] != "" { throw NeutronError.inUse(.port, id, by: "device \(port.string("device_id"))") }
            if port.addresses.isEmpty { throw NeutronError.invalid("port \(id) has no address") }
        } else {
            guard let id = body["subnet_id"]?.text else { throw NeutronError.invalid("specify subnet_id or port_id") }
            let subnet = try own(.subnet, id)
            guard let gateway = subnet.address("gateway_ip") else {
                throw NeutronError.invalid("subnet \(id) has no gateway_ip")
            }
            if cloud.ports(ofRouter: router.id).flatMap(\.subnets).contains(id) {
                throw NeutronError.invalid("the router already has an interface in subnet \(id)")
            }
            port = servicePort(DeviceOwner.interface, of: router.id, in: subnet.string("network_id"))
            port["project_id"] = router["project_id"]
            try address(&port, wanted: [["subnet_id": .string(id), "ip_address": .text(gateway)]])
        }
        store(.port, port, setting: ["device_id": .string(router.id), "device_owner": .string(DeviceOwner.interface)])
        return interface(port, of: router)
    }

    mutating func removeInterface(from router: Value, _ body: Value) throws -> Value {
        let interfaces = cloud.ports(ofRouter: router.id).filter { $0.string("device_owner") == DeviceOwner.interface }
        guard
            let port = interfaces.first(where: {
                $0.id == body.string("port_id") || $0.subnets.contains(body.string("subnet_id"))
            })
        else {
            throw NeutronError(404, "RouterInterfaceNotFound", "router \(router.id) has no such interface")
        }
        let networks = cloud.interfaceAddresses(of: port).map(\.network)
        for user in cloud.all(.floatingIP, "router_id", router.id)
        where networks.contains(where: { user.address("fixed_ip_address").map($0.contains) == true }) {
            throw NeutronError.inUse(.port, port.id, by: "floatingip \(user.id)")
        }
        cloud[.port, port.id] = nil
        if let route = strandedRoute(of: router) {
            throw NeutronError.inUse(.port, port.id, by: "the route \(route.words())")
        }
        return interface(port, of: router)
    }

    private func interface(_ port: Value, of router: Value) -> Value {
        [
            "id": .string(router.id), "port_id": .string(port.id), "network_id": .string(port.string("network_id")),
            "subnet_id": .string(port.subnets.first ?? ""), "subnet_ids": .array(port.subnets.map(Value.string)),
            "tenant_id": .string(port.project), "project_id": .string(port.project),
        ]
    }

    mutating func settleFloatingIP(_ floating: inout Value, _ given: Value, _ old: Value?) throws {
        let network = try externalNetwork(floating.string("floating_network_id")).id
        if old == nil {
            // A port holds the address.
            var port = servicePort(DeviceOwner.floating, of: floating.id, in: network)
            let candidates = subnets(of: network).filter {
                $0.number("ip_version") == 4 && ["", $0.id].contains(floating.string("subnet_id"))
            }
            let chosen = floating.address("floating_ip_address")
            if candidates.isEmpty || chosen?.family == .ipv6 {
                throw NeutronError.invalid("network \(network) has no such IPv4 subnet")
            }
            let taken = Set(cloud.all(.port, "network_id", network).flatMap(\.addresses))
            try address(
                &port,
                wanted: [chosen.map { ["ip_address": .text($0)] } ?? fixedIP(of: port, in: candidates, taken: taken)])
            floating["floating_ip_address"] = store(.port, port).addresses.first.map { .text($0) }
        } else if given["port_id"] == nil, given["fixed_ip_address"] == nil {
            return
        }
        guard let id = floating["port_id"]?.text else { return floating = floating.overlaid(by: Self.unassociated) }
        let port = try own(.port, id)
        let wanted = given.address("fixed_ip_address")
        guard
            let fixed = port.list("fixed_ips").first(where: {
                $0.address("ip_address").map { $0.family == .ipv4 && wanted ?? $0 == $0 } == true
            })
        else {
            throw NeutronError.invalid("port \(id) has no such IPv4 address")
        }
        let routers = cloud.all(.port) {
            $0.string("device_owner") == DeviceOwner.interface && $0.subnets.contains(fixed.string("subnet_id"))
        }
        guard
            let router = routers.compactMap(\.router).first(where: {
                cloud[.router, $0]?["external_gateway_info"]?.string("network_id") == network
            })
        else {
            throw NeutronError(
                404, "ExternalGatewayForFloatingIPNotFound", "no router connects port \(id) to network \(network)")
        }
        for other in cloud.all(.floatingIP, "port_id", id)
        where other.id != floating.id && other["fixed_ip_address"] == fixed["ip_address"] {
            throw NeutronError.inUse(.port, id, by: "floatingip \(other.id)")
        }
        (floating["router_id"], floating["fixed_ip_address"]) = (.string(router), fixed["ip_address"])
    }

    private static let unassociated: Value = ["port_id": .null, "router_id": .null, "fixed_ip_address": .null]

    /// Frees the floating addresses of a port, except those that lead to addresses which it keeps.
    mutating func disassociate(from port: String, except kept: [IPAddress]) {
        for floating in cloud.all(.floatingIP, "port_id", port)
        where floating.address("fixed_ip_address").map(kept.contains) != true {
            store(.floatingIP, floating, setting: Self.unassociated)
        }
    }
}
