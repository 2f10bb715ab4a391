// SPDX-License-Identifier: Apache-2.0
import Wire

/// The addresses that `domains` never match. Whoever controls a name chooses its addresses, and must not open these.
extension Topology {
    /// Metadata services outside the link-local networks: of AWS, Google, Alibaba and Azure.
    package static let cloudMetadata = prefixes(
        "fd00:ec2::/64", "fd20:ce::254/128", "100.100.100.200/32", "168.63.129.16/32")
    package static let linkLocal = prefixes("169.254.0.0/16", "fe80::/10")
    private static let special =
        prefixes("0.0.0.0/8", "127.0.0.0/8", "224.0.0.0/3", "::/64", "ff00::/8") + linkLocal + cloudMetadata
        + Transit.families.map(Transit.network)

    private static func prefixes(_ texts: String...) -> [Prefix] { texts.compactMap { try? Prefix(parsing: $0) } }

    /// The known addresses of all hosts.
    package var hostNetworks: Set<Prefix> {
        Set(hosts.values.flatMap { $0.otherAddresses.union($0.tunnelAddresses.values) }.map { Prefix($0) })
    }

    /// A tenant's subnets, the addresses that its routers translate into them, the hosts' addresses, and special ones.
    package func networksClosedToDomains(of tenant: String) -> Set<Prefix> {
        if let given = assumptions.closedToDomains[tenant] { return given }
        var found = hostNetworks.union(Self.special)
        for bridge in bridges.values where bridge.path.tenant == tenant { found.formUnion(bridge.networks) }
        for router in routers.values where router.path.tenant == tenant {
            found.formUnion(router.translation.answered.map { Prefix($0) })
            for port in ports.ports(of: router.path) {
                let isInside = port.peer.map { $0.device.tenant == tenant && !isLAN($0.device) } ?? false
                found.formUnion(port.addresses.map { isInside ? $0.network : Prefix($0.address) })
            }
        }
        for vip in vips.values(of: tenant) { found.formUnion(vip.addresses.map { Prefix($0) }) }
        return found.union(kubernetesCluster(of: tenant)?.settings.serviceNetworks ?? [])
    }

    /// The subnets of the tenant's bridges that a router is linked to.
    package func subnets(behind router: DevicePath) -> [Prefix] {
        ports.linked(of: router).filter { port in
            port.peer.map { $0.device.tenant == router.tenant && bridges[$0.device] != nil && !isLAN($0.device) }
                == true
        }.flatMap(\.addresses).map(\.network).sorted()
    }

    /// Whether a bridge has no subnet of its own, and leads to a physical network.
    private func isLAN(_ device: DevicePath) -> Bool {
        bridges[device]?.networks.isEmpty == true && ports.ports(of: device).contains(where: \.isGateway)
    }
}

extension Port {
    /// Whether a bridge's port is an L2 gateway or a shared NIC.
    fileprivate var isGateway: Bool { segment != nil || vxlan != nil || card != nil }
}

extension TopologyDifference {
    /// The tenants for which ``Topology/networksClosedToDomains(of:)`` may have changed, apart from the hosts' addresses.
    package var tenantsWithOtherNetworks: Set<String> {
        let links = portChanges.lazy.filter { change in
            [change.before, change.after].contains { $0.map { $0.kind == .router || $0.isGateway } ?? false }
        }
        return Set([bridges, routers, vips, self[KubernetesCluster.kind]].joined().map(\.tenant))
            .union(links.map(\.path.device.tenant))
    }
}
