// SPDX-License-Identifier: Apache-2.0
import Wire

/// The ports, routes and defaults that `outside: hosts` stands for. They differ from host to host, and aren't stored.
extension Topology {
    /// The routers with ``Outside/hosts``, in order.
    package var outsideRouters: [Router] { routers.values.filter { $0.outside == .hosts }.sorted { $0.path < $1.path } }

    /// The largest packet between routers and hosts. It fits all tunnels, so the host alone deals with larger ones.
    package var outsideMTU: Int { hosts.keys.compactMap(overlayMTU).min() ?? 1500 }

    /// Whether a host has machines' traffic at all. One that only breaks ties doesn't.
    package func forwards(_ host: String) -> Bool { hosts[host]?.tunnelAddresses.isEmpty == false }

    /// The router with a way out that is linked to a bridge's untagged network.
    package func outsideRouter(of bridge: DevicePath) -> Router? {
        ports.linked(of: bridge).filter { $0.vlan == .access(0) }.compactMap { $0.peer.flatMap { routers[$0.device] } }
            .filter { $0.outside == .hosts }.min { $0.path < $1.path }
    }

    func mayPublish(_ router: Router, on host: String) -> Bool {
        vips.publishedCount(of: router.path) > 0 || router.publications.contains { $0.isOn(host) }
    }

    /// The topology that a host forwards by.
    package func withOutside(on host: String) -> Topology {
        let all = outsideRouters
        guard !all.isEmpty, forwards(host) else { return self }
        let transit = Transit.hosts(hosts.keys).sorted { $0.key < $1.key }
        var topology = self
        for var router in all {
            // Answers to published ports return to the host that the client asked.
            for (name, addresses) in transit
            where name == host || mayPublish(router, on: name)
                || router.providerRanges.contains(where: { $0.host == name })
            {
                let port = Port(outsideOf: router, on: name, isLocal: name == host)
                topology.ports[port.path] = port
                for address in addresses {
                    let hop = NextHop.gateway(address, port: port.path)
                    router.routes.append(Route(destination: Prefix(address), weight: 0, nextHop: hop))
                    guard name == host else { continue }
                    router.routes.append(Route(destination: .all(address.family), weight: .max, nextHop: hop))
                }
            }
            router.hostExits = router.providerRanges.filter { forwards($0.host) }.map {
                HostExit(sources: $0.network, host: $0.host)
            }
            router.translation.virtual += publishedAddresses(of: router)
            if let pods = podNetwork(behind: router.path, on: host) {
                router.translation.nodeAddresses = pods.nodeAddresses
                router.routes += pods.probeRoutes
            }
            topology.routers[router.path] = router
            for case let bridge? in ports.linked(of: router.path).map({ $0.peer.flatMap { bridges[$0.device] } }) {
                topology.bridges[bridge.path] = withOutsideDefaults(bridge)
            }
        }
        return topology
    }

    /// The virtual addresses that hosts send the connections of published pools to.
    package func publishedAddresses(of router: Router) -> [VirtualAddress] {
        let addresses = Transit.pools(of: router)
        return zip(1..., router.publications).flatMap { number, publication -> [VirtualAddress] in
            guard let name = publication.pool else { return [] }
            let members = pools[DevicePath(tenant: router.path.tenant, name: name)]?.members ?? []
            var families = members.isEmpty ? [.ipv4] : Set(members.filter { $0.selector == nil }.map(\.address.family))
            if members.contains(where: { $0.selector != nil }) {
                families.formUnion(ports.linked(of: router.path).flatMap(\.addresses).map(\.address.family))
            }
            return (addresses[name] ?? []).filter { families.contains($0.family) }.map { address in
                VirtualAddress(
                    id: "publish \(number) \(address.family)", address, ipProtocol: publication.transport.number,
                    ports: [publication.published.targets], pool: name)
            }
        }
    }

    /// A bridge with what its DHCP and DNS need to work, if it has a way out.
    package func withOutsideDefaults(_ bridge: Bridge) -> Bridge {
        guard outsideRouter(of: bridge.path) != nil else { return bridge }
        var bridge = bridge
        if bridge.names?.resolvers.isEmpty == true { bridge.names?.resolvers = NameService.hostResolvers }
        for (place, subnet) in bridge.dhcp.enumerated() where subnet.ranges.isEmpty && !subnet.isStateless {
            bridge.dhcp[place].ranges = bridge.leasable(in: subnet.subnet)
        }
        return bridge
    }
}

extension Port {
    /// All such ports of a router share its key: a tunnel's far end tells them apart.
    fileprivate init(outsideOf router: Router, on host: String, isLocal: Bool) {
        self.init(path: PortPath(outsideOf: router.path, on: host), kind: .router, mac: Transit.mac)
        attachment = .exterior(host: host, interface: HostInterface.name(outsideOf: router.path))
        tunnelKey = router.outsideKey
        if isLocal { addresses = Transit.families.map { InterfaceAddress(Transit.router($0), length: $0.width) } }
    }
}

extension Bridge {
    /// The addresses that `assign` leaves, or without it the upper half. Of a large network, the first 65,536 count.
    fileprivate func leasable(in network: Prefix) -> [DHCPRange] {
        let size = 1 << min(network.family.width - network.length, 16)
        guard size >= 8 else { return [] }
        let assigned = assignable.filter { network.contains($0.first) }.sorted { $0.first < $1.first }
        let last = network.address.advanced(by: size - 2)
        var first = network.address.advanced(by: assigned.isEmpty ? size / 2 : 2)
        var ranges: [DHCPRange] = []
        for range in assigned where range.last >= first && range.first <= last {
            let gap = DHCPRange(first, range.first).count - 1
            if gap > 0 { ranges.append(DHCPRange(first, first.advanced(by: gap - 1))) }
            first = min(range.last, last).advanced(by: 1)
        }
        return first <= last ? ranges + [DHCPRange(first, last)] : ranges
    }
}

extension Prefix {
    /// The network of one address.
    package init(_ address: IPAddress) { self.init(address, length: address.family.width) }
}
