// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Services that a bridge offers its machines, compiled from its settings and the devices on it.
package struct BridgeResponders: Sendable {
    package var dhcp: DHCPProgram?
    package var dhcpv6: DHCPv6Program?
    package var advertisements: AdvertisementProgram?
    package var names: NameProgram?
    package var multicast: MulticastService?
    package var querier: GroupQuerier?
    /// The MAC of the metadata service; `nil` if neither the bridge nor a port of it has metadata.
    package var metadataMAC: MACAddress?
    /// Addresses of machines that the bridge's settings name, by name in lower case.
    package var hosts: [String: [IPAddress]] = [:]
    /// Names of the same machines, by address.
    package var nameOfHost: [IPAddress: String] = [:]
    /// Addresses that the bridge answers ARP and ND for, because no device has them.
    package var answered: [IPAddress: MACAddress] = [:]

    /// MACs that the bridge itself may send from.
    let ownMACs: [MACAddress]

    /// Whether a bridge offers any service.
    static func isWanted(by bridge: Bridge) -> Bool {
        !bridge.dhcp.isEmpty || !bridge.advertised.isEmpty || bridge.names != nil
            || bridge.multicast != nil
    }

    init(
        _ bridge: Bridge, _ routers: [DHCPProgram.RouterPort], hasMetadata: Bool, mtu: Int, hosts: [String],
        local: String
    ) {
        ownMACs = ["dhcp", "ra"].map { Port.derivedMAC(of: "\($0) \(bridge.path)") }
        metadataMAC = hasMetadata ? ownMACs[0] : nil
        let bridge = hasMetadata && routers.isEmpty || bridge.relaysMetadata ? bridge.withRouteToMetadata : bridge
        for host in bridge.dhcp.flatMap(\.hosts) {
            guard let name = host.name?.lowercased() else { continue }
            self.hosts[name, default: []].append(host.address)
            nameOfHost[host.address] = name
        }
        let families = Set(bridge.dhcp.map(\.subnet.family))
        let plain =
            families.contains(.ipv4)
            ? DHCPProgram(bridge, routers, mtu: mtu, hosts: hosts, local: local) : nil
        names = NameProgram(bridge, routers)
        // Unless other name servers are configured, machines get the bridge's own.
        let settings = names.map { bridge.withDefaults($0) } ?? bridge
        dhcp =
            plain == nil || names == nil
            ? plain : DHCPProgram(settings, routers, mtu: mtu, hosts: hosts, local: local)
        if families.contains(.ipv6) { dhcpv6 = DHCPv6Program(settings, routers, hosts: hosts, local: local) }
        if !settings.advertised.isEmpty { advertisements = AdvertisementProgram(settings, routers, mtu: mtu) }
        for network in dhcp?.networks ?? [] where network.answersForServer {
            answered[IPAddress(network.server)] = network.serverMAC
        }
        for server in names?.servers ?? [] where server.isOwn { answered[server.address] = server.mac }
        if let service = bridge.multicast {
            multicast = service
            querier = GroupQuerier(bridge, routers, answered: Array(answered.keys))
        }
    }
}

extension Bridge {
    /// Machines without a default route get one to the metadata service, on their link (RFC 3442).
    /// So do all of OpenStack's, whose subnets name a gateway even if there is no router.
    fileprivate var withRouteToMetadata: Bridge {
        var bridge = self
        for (place, subnet) in dhcp.enumerated()
        where (subnet.router == nil || relaysMetadata) && subnet.subnet.family == .ipv4 {
            bridge.dhcp[place].routes.append(DHCPRoute(Prefix(Metadata.address), via: Prefix.all(.ipv4).address))
        }
        return bridge
    }

    /// The bridge's settings with its own name server and domain where none are configured.
    fileprivate func withDefaults(_ names: NameProgram) -> Bridge {
        var bridge = self
        for (place, subnet) in dhcp.enumerated() {
            let server = names.server(of: subnet.subnet)
            if subnet.nameServers.isEmpty { bridge.dhcp[place].nameServers = server.map { [$0] } ?? [] }
            if subnet.domain == nil { bridge.dhcp[place].domain = names.service.domain }
        }
        for (place, one) in advertised.enumerated() {
            let server = names.server(of: one.prefix)
            if one.nameServers.isEmpty { bridge.advertised[place].nameServers = server.map { [$0] } ?? [] }
            if one.search.isEmpty { bridge.advertised[place].search = [names.service.domain] }
        }
        return bridge
    }
}
