// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Name service of a bridge, compiled from its settings and the routers on it.
package final class NameProgram: Sendable {
    /// An address that machines send queries to.
    package struct Server: Sendable, Equatable {
        package var address: IPAddress
        package var mac: MACAddress
        /// Whether the bridge answers ARP and ND for the address, because no device has it.
        package var isOwn: Bool
    }

    package let service: NameService
    package let servers: [Server]

    init?(_ bridge: Bridge, _ routers: [DHCPProgram.RouterPort]) {
        guard let service = bridge.names else { return nil }
        self.service = service
        var networks = bridge.subnets
        for subnet in bridge.dhcp where !networks.contains(subnet.subnet) { networks.append(subnet.subnet) }
        let own = Port.derivedMAC(of: "dhcp \(bridge.path)")
        servers = networks.compactMap { network in
            func server(_ address: IPAddress) -> Server {
                let router = routers.first { $0.addresses.contains { $0.address == address } }
                return Server(address: address, mac: router?.mac ?? own, isOwn: router == nil)
            }
            // A configured server comes first, then a router, then the DHCP server. Any other address could belong to a machine.
            if let said = service.servers.first(where: { network.contains($0) }) { return server(said) }
            let near = routers.lazy.flatMap(\.addresses).first { network.contains($0.address) }
            if let near { return server(near.address) }
            return bridge.dhcp.first { $0.subnet == network }?.server.map(server)
        }
    }

    /// Name server for the machines of a network.
    package func server(of network: Prefix) -> IPAddress? { servers.first { network.contains($0.address) }?.address }
}
