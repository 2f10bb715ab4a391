// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

extension Topology {
    /// Settings of some tenants that are valid, but seldom meant.
    package func warnings(of tenants: Set<String>) -> [String] {
        var found: [String] = []
        let room = hosts.keys.compactMap(overlayMTU).min() ?? .max
        for bridge in bridges.values where tenants.contains(bridge.path.tenant) {
            if let mtu = (bridge.dhcp.compactMap(\.mtu) + bridge.advertised.compactMap(\.mtu)).max(), mtu > room {
                found.append("\(bridge.path): mtu \(mtu) doesn't fit tunnels, which leave \(room)")
            }
            let networks = bridge.networks
            for port in ports.ports(of: bridge.path) where !port.addresses.isEmpty && port.vlan == .access(0) {
                for own in port.addresses where !networks.contains(where: { $0.contains(own.address) }) {
                    guard let network = networks.first(where: { $0.family == own.address.family }) else { continue }
                    found.append("\(port.path): \(own) is outside the bridge's subnet \(network)")
                }
            }
        }
        return found.sorted().prefix(10).map { "warning: \($0)" }
    }
}
