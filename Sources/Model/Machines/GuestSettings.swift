// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// The configuration of a machine's interface, for machines that don't use DHCP.
package struct GuestSettings: Record {
    package var port = ""
    package var interface = ""
    package var owner: String?
    package var uuid: String?
    package var mac = MACAddress.zero
    package var mtu = 0
    package var addresses: [InterfaceAddress] = []
    /// At most one of each address family.
    package var gateways: [IPAddress] = []
    package var routes: [DHCPRoute] = []
    package var nameServers: [IPAddress] = []
    package var search: [String] = []
    package var hasWayOut = false

    package static let blank = GuestSettings()
    package static let spelling = Spelling("GuestSettings")
    package static let fields: [Field] = [
        Field("port", \.port, .string, "The port, as `tenant/bridge/port`").required(),
        Field("interface", \.interface, .string, "The host's interface").required(),
        Field("owner", \.owner, .optional(.name), "Owner of the port"),
        Field("uuid", \.uuid, .optional(.uuid), "UUID of the port"),
        Field("mac", \.mac, .mac, "MAC of the workload").required(),
        Field("mtu", \.mtu, .number(0...65_535), "MTU of the workload").required(),
        Field("addresses", \.addresses, .list(.interfaceAddress), "Addresses of the workload").required(),
        Field("gateways", \.gateways, .list(.address), "Default gateways").required(),
        Field("routes", \.routes, .list(.described("NETWORK via ADDRESS") { DHCPRoute($0) }), "Additional routes"),
        Field("dns", \.nameServers, .list(.address), "Name servers"),
        Field("search", \.search, .list(.string), "Search domains"),
        Field("outside", \.hasWayOut, .flag, "Whether the bridge has host egress"),
    ]

    package func gateway(for address: InterfaceAddress) -> IPAddress? {
        gateways.first(where: address.network.contains)
    }
}

extension GuestSettings {
    package init(of port: Port, on host: String, in topology: Topology) {
        let bridge = topology.bridges[port.path.device] ?? Bridge(path: port.path.device)
        (self.port, interface, owner) = (port.path.description, port.interface(on: host) ?? "", port.owner)
        (uuid, mac, addresses, mtu) = (port.uuid, port.mac, port.addresses, topology.mtu(of: bridge))
        for family in [AddressFamily.ipv4, .ipv6] {
            guard let network = addresses.first(where: { $0.address.family == family })?.network else { continue }
            if let gateway = topology.gateway(of: bridge, in: network) { gateways.append(gateway) }
            let dhcp = bridge.dhcp.first { $0.subnet == network } ?? DHCPSubnet(network)
            routes += dhcp.routes
            nameServers += dhcp.nameServers
            if dhcp.nameServers.isEmpty, let names = bridge.names,
                let server = names.servers.first(where: network.contains) ?? topology.router(of: bridge, in: network)
            {
                nameServers.append(server)
            }
            if search.isEmpty {
                search = dhcp.search.isEmpty ? [dhcp.domain ?? bridge.names?.domain].compactMap { $0 } : dhcp.search
            }
        }
    }
}

extension Topology {
    /// The MTU for machines on a bridge: the one that its DHCP or RA sets, or else what fits all tunnels.
    package func mtu(of bridge: Bridge) -> Int {
        if let set = (bridge.dhcp.compactMap(\.mtu) + bridge.advertised.compactMap(\.mtu)).min() { return set }
        let outside = ports.vxlans.filter { $0.device == bridge.path }.compactMap { ports[$0].flatMap(vxlanMTU) }
        return (hosts.keys.compactMap(overlayMTU) + outside).min() ?? 1500
    }

    package func gateway(of bridge: Bridge, in network: Prefix) -> IPAddress? {
        bridge.dhcp.first { $0.subnet == network }?.router ?? router(of: bridge, in: network)
    }

    /// All destinations that a guest's gateways have routes for; empty if one of them may lead anywhere.
    package func networks(behind gateways: [IPAddress], of bridge: DevicePath) -> [Prefix] {
        let linked = ports.linked(of: bridge).compactMap { $0.peer.flatMap { ports[$0] } }
        var found: Set<Prefix> = []
        for gateway in gateways {
            guard let port = linked.first(where: { $0.addresses.contains { $0.address == gateway } }),
                let router = routers[port.path.device], router.outside != .hosts, router.bgp == nil
            else { return [] }
            let connected = ports(of: router.path).filter { !$0.isMonitor }.flatMap(\.addresses).map(\.network)
            found.formUnion(
                (connected
                    + router.routes.filter { $0.nextHop != .blackhole && $0.nextHop != .reject }.map(\.destination)
                    + router.translation.answered.map { Prefix($0) }).filter {
                        $0.family == gateway.family
                    })
        }
        return found.count > Outside.mostEntries || found.contains { $0.length == 0 } ? [] : found.sorted()
    }

    fileprivate func router(of bridge: Bridge, in network: Prefix) -> IPAddress? {
        ports.linked(of: bridge.path).filter { $0.vlan == .access(0) }.compactMap { $0.peer.flatMap { ports[$0] } }
            .flatMap(\.addresses).map(\.address).filter(network.contains).min()
    }

    /// The bridge that a user named for new ports.
    package func bridge(named name: String) throws -> Bridge {
        guard let bridge = DevicePath(name).flatMap({ bridges[$0] }) else {
            let known = bridges.keys.map(\.description).sorted()
            throw MachineError(
                .notFound, name, "there is no such bridge",
                known.isEmpty ? "create one with selvage apply" : suggestion(name, Array(known.prefix(50))))
        }
        if bridge.manager == NeutronResource.owner {
            throw MachineError(
                .invalid, name, "is managed by the Neutron API", "create a port in Neutron, and specify that port")
        }
        return bridge
    }
}
