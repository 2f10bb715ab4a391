// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Topology
import Wire

/// The rules of networks, subnets and ports.
extension Session {
    /// The subnets of a network, oldest first.
    func subnets(of network: String) -> [Value] {
        cloud.all(.subnet, "network_id", network).sorted {
            ($0.string("created_at"), $0.string("cidr")) < ($1.string("created_at"), $1.string("cidr"))
        }
    }

    func settleNetwork(_ network: Value, _ given: Value) throws {
        if let mtu = given.number("mtu"), mtu > topology.roomInTunnels {
            throw NeutronError.invalid("mtu \(mtu) exceeds the overlay MTU: use at most \(topology.roomInTunnels)")
        }
        if network["provider:network_type"] == "vlan", network.number("provider:segmentation_id") == nil {
            throw NeutronError.invalid("a vlan network needs provider:segmentation_id")
        }
        if cloud[.network, network.id]?.flag("shared") == true, !network.flag("shared"),
            let port = cloud.all(.port, "network_id", network.id).first(where: {
                $0.project != network.project && !$0.isServicePort
            })
        {
            throw NeutronError.inUse(.network, network.id, by: "port \(port.id) of another project")
        }
        if network["provider:network_type"] != "vxlan", DevicePath(network.string("provider:physical_network")) == nil {
            throw NeutronError.invalid("provider:physical_network must name the external bridge, as tenant/bridge")
        }
        if !network.flag("router:external"),
            let port = cloud.all(.port, "network_id", network.id).first(where: {
                $0.string("device_owner") == DeviceOwner.gateway
            })
        {
            throw NeutronError.inUse(.network, network.id, by: "the gateway of router \(port.string("device_id"))")
        }
    }

    mutating func settleSubnet(_ subnet: inout Value, _ given: Value, _ old: Value?) throws {
        let network = try own(.network, subnet.string("network_id"))
        guard let cidr = subnet.network("cidr"), subnet.number("ip_version") == (cidr.family == .ipv4 ? 4 : 6),
            (8...cidr.family.width - 2).contains(cidr.length), !cidr.address.isMulticast
        else { throw NeutronError.invalid("cidr must be a unicast network of ip_version, /8 to /30 (IPv6: /126)") }
        if let other = subnets(of: network.id).first(where: {
            $0.id != subnet.id && $0.network("cidr")?.overlaps(cidr) == true
        }) {
            throw NeutronError.invalid("\(cidr) overlaps with another subnet, \(other.id)")
        }
        let modes = Set(["ipv6_ra_mode", "ipv6_address_mode"].map(subnet.string)).subtracting([""])
        if !modes.isEmpty,
            modes.count > 1 || cidr.family == .ipv4 || !subnet.flag("enable_dhcp")
                || subnet.isAutoconfigured && cidr.length != 64
        {
            throw NeutronError.invalid(
                "IPv6 modes must be equal, and need enable_dhcp; all but dhcpv6-stateful need a /64")
        }
        if old == nil, given["gateway_ip"] == nil { subnet["gateway_ip"] = .text(cidr.address.advanced(by: 1)) }
        let gateway = subnet.address("gateway_ip")
        if let gateway, !cidr.mayHaveGateway(gateway) {
            throw NeutronError.invalid("gateway_ip \(gateway) is not a valid address in \(cidr)")
        }
        if let was = old?.address("gateway_ip"), was != gateway,
            let port = cloud.all(.port, "network_id", network.id).first(where: {
                $0.router != nil && $0.addresses.contains(was)
            })
        {
            throw NeutronError(
                409, "GatewayIpInUse",
                "\(was) is the address of router \(port.string("device_id")): remove its interface first")
        }
        if old == nil, given["allocation_pools"] == nil {
            let (first, last) = (cidr.address.advanced(by: 1), cidr.family == .ipv4 ? cidr.last.previous : cidr.last)
            let ends = gateway.map { [(first, $0.previous), ($0.advanced(by: 1), last)] } ?? [(first, last)]
            subnet["allocation_pools"] = .array(
                ends.filter { $0 <= $1 }.map { ["start": .text($0), "end": .text($1)] })
        }
        let pools = subnet.pools
        for (index, pool) in pools.enumerated() {
            guard cidr.isHost(pool.first), cidr.isHost(pool.last), pool.first <= pool.last else {
                throw NeutronError.invalid("allocation pool \(pool) is not a valid range in \(cidr)")
            }
            if gateway.map(pool.contains) == true
                || pools[..<index].contains(where: { $0.first <= pool.last && pool.first <= $0.last })
            {
                throw NeutronError(
                    409, "OverlappingAllocationPools", "allocation pool \(pool) overlaps the gateway or another pool")
            }
        }
        guard old == nil, subnet.isAutoconfigured else { return }
        for port in cloud.all(.port, "network_id", network.id) where !port.isServicePort {
            store(
                .port, port,
                setting: [
                    "fixed_ips": .array(port.list("fixed_ips") + [try fixedIP(of: port, in: [subnet], taken: [])])
                ])
        }
    }

    mutating func settlePort(_ port: inout Value, _ given: Value, _ old: Value?) throws {
        let network = try find(.network, port.string("network_id"))
        let keepsSubnets = port.string("device_owner") == DeviceOwner.interface && port.subnets == old?.subnets
        if port.isServicePort || old?.isServicePort == true,
            (["device_id", "device_owner"] + (keepsSubnets ? [] : ["fixed_ips"])).contains(where: {
                port[$0] != old?[$0]
            })
        {
            throw NeutronError.invalid("change router and floating IP ports through the router or floating IP")
        }
        // In another project's network, these would let a machine pass for a neighbor.
        if !owns(network),
            !network.flag("shared") || given["mac_address"] != nil || given["port_security_enabled"] == false
                || !given.list("allowed_address_pairs").isEmpty
                || !Set(given.addresses).isSubset(of: old?.addresses ?? [])
        {
            throw NeutronError.forbidden("this port in another project's network")
        }
        if old == nil {
            port["port_security_enabled"] = given["port_security_enabled"] ?? network["port_security_enabled"]
            if port.flag("port_security_enabled"), given["security_groups"] == nil {
                port["security_groups"] = [.string(defaultGroup(of: port.project))]
            }
        }
        for group in given.list("security_groups") { _ = try find(.securityGroup, group.text ?? "") }
        if !port.flag("port_security_enabled"),
            !(port.list("security_groups") + port.list("allowed_address_pairs")).isEmpty
        {
            throw NeutronError(
                409, "PortSecurityRequired", "security groups and address pairs need port_security_enabled")
        }
        try address(&port, wanted: old == nil ? given["fixed_ips"]?.items : port.list("fixed_ips"))
        let mac: Value = ["mac_address": .string(port.string("mac_address"))]
        port["allowed_address_pairs"] = .array(port.list("allowed_address_pairs").map(mac.overlaid))
        disassociate(from: port.id, except: port.addresses)
    }

    /// Gives a port a MAC, and its addresses.
    ///
    /// - Parameter wanted: subnets, addresses or both; `nil`: one address of each family.
    func address(_ port: inout Value, wanted: [Value]?) throws {
        if wanted?.count ?? 0 > 8 {
            throw NeutronError.invalid("a port can have at most 8 fixed_ips: use allowed_address_pairs")
        }
        let subnets = subnets(of: port.string("network_id"))
        let neighbors = cloud.all(.port, "network_id", port.string("network_id")).filter { $0.id != port.id }
        if port["mac_address"] == "" { port["mac_address"] = .text(Port.derivedMAC(of: port.id)) }
        if neighbors.contains(where: { $0["mac_address"] == port["mac_address"] }) {
            throw NeutronError(409, "MacAddressInUse", "another port of the network has \(port.string("mac_address"))")
        }
        var taken = Set(neighbors.flatMap(\.addresses))
        var fixed: [Value] = []
        for item in wanted ?? [] {
            let (id, address) = (item.string("subnet_id"), item.address("ip_address"))
            guard
                let subnet = subnets.first(where: { subnet in
                    id.isEmpty ? address.flatMap { subnet.network("cidr")?.contains($0) } == true : subnet.id == id
                }),
                address.flatMap({
                    port.router == nil ? subnet.network("cidr")?.isHost($0) : subnet.network("cidr")?.mayHaveGateway($0)
                }) != false
            else { throw NeutronError.invalid("\(item.words()) isn't in any subnet of the network") }
            if let address, taken.contains(address) {
                throw NeutronError(409, "IpAddressAlreadyAllocated", "\(address) belongs to another port")
            }
            fixed.append(
                try address == nil || subnet.isAutoconfigured && !port.isServicePort
                    ? fixedIP(of: port, in: [subnet], taken: taken)
                    : item.overlaid(by: ["subnet_id": .string(subnet.id)]))
            taken.formUnion(fixed.compactMap { $0.address("ip_address") })
        }
        for version in wanted == nil ? [4, 6] : [] {
            let candidates = subnets.filter { $0.number("ip_version") == version && !$0.isAutoconfigured }
            if !candidates.isEmpty { fixed.append(try fixedIP(of: port, in: candidates, taken: taken)) }
        }
        for subnet in subnets where wanted == nil && subnet.isAutoconfigured {
            fixed.append(try fixedIP(of: port, in: [subnet], taken: taken))
        }
        port["fixed_ips"] = .array(fixed)
    }

    /// The first free address of some subnets.
    func fixedIP(of port: Value, in subnets: [Value], taken: Set<IPAddress>) throws -> Value {
        for subnet in subnets {
            func item(_ address: IPAddress) -> Value {
                ["subnet_id": .string(subnet.id), "ip_address": .text(address)]
            }
            if subnet.isAutoconfigured, let cidr = subnet.network("cidr"),
                let mac = MACAddress(port.string("mac_address"))
            {
                return item(IPAddress(high: cidr.address.high, low: IPv6Address.linkLocal(for: mac).low, family: .ipv6))
            }
            for pool in subnet.pools {
                var address = pool.first
                while taken.contains(address) { address = address.advanced(by: 1) }
                if pool.contains(address) { return item(address) }
            }
        }
        throw NeutronError(
            409, "IpAddressGenerationFailure", "network \(port.string("network_id")) has no free address")
    }
}

extension Value {
    fileprivate var pools: [DHCPRange] {
        list("allocation_pools").compactMap { pool in
            pool.address("start").flatMap { first in pool.address("end").map { DHCPRange(first, $0) } }
        }
    }
}

extension Prefix {
    /// The first address of an IPv6 network is that of its routers (RFC 4291 section 2.6.1), and Neutron's default.
    fileprivate func mayHaveGateway(_ gateway: IPAddress) -> Bool {
        isHost(gateway) || family == .ipv6 && gateway == address
    }
}

extension IPAddress {
    fileprivate var previous: IPAddress {
        family == .ipv4
            ? IPAddress(high: high &- 1 << 32, low: 0, family: family)
            : IPAddress(high: low == 0 ? high &- 1 : high, low: low &- 1, family: family)
    }
}
