// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Warnings about `domains` and `fromGroup` that can't work as the rest of the tenant is set up.
extension Topology {
    func egressWarnings(of tenant: String) -> [String] {
        bridgesWithoutDNS(of: tenant) + routers.values.filter { $0.path.tenant == tenant }.flatMap(missingReturnRoutes)
    }

    private func bridgesWithoutDNS(of tenant: String) -> [String] {
        let groupNames = Set(
            securityGroups.values(of: tenant).filter { $0.outward.contains { $0.domains != nil } }.map(\.path.name))
        let chainNames = Set(
            chains.values(of: tenant).filter { $0.manager == nil && $0.rules.contains { $0.condition.domains != nil } }
                .map(\.path.name))
        if groupNames.isEmpty, chainNames.isEmpty { return [] }
        return bridges.values.filter { $0.path.tenant == tenant && $0.names == nil }.compactMap { bridge in
            let all = ports.ports(of: bridge.path).filter(\.isOfWorkload)
            let unserved = all.filter(\.dnsProxy.isEmpty)
            if unserved.isEmpty, !all.isEmpty { return nil }
            let routers = ports.linked(of: bridge.path).compactMap { $0.peer.flatMap { self.routers[$0.device] } }
            let filters = unserved.map(\.filters) + (all.isEmpty ? [] : [bridge.filters] + routers.map(\.filters))
            let group = groupNames.intersection(unserved.flatMap(\.security) + bridge.security).min()
            let chain = chainNames.intersection(
                filters.flatMap { [$0.inbound, $0.outbound, $0.egress] }.compactMap(\.self)
            )
            .min()
            return (group.map { "security group \($0)" } ?? chain.map { "chain \($0)" }).map {
                "\(bridge.path): has no dns, so the domains of \($0) match nothing there; set dns: true"
            }
        }
    }

    /// The router behind a `fromGroup` route has to route the replies back to each subnet.
    private func missingReturnRoutes(of router: Router) -> [String] {
        let gateways = Set(
            router.routes.compactMap { route -> IPAddress? in
                guard route.group != nil, case .gateway(let address, _) = route.nextHop else { return nil }
                return address
            })
        if gateways.isEmpty { return [] }
        return ports.linked(of: router.path).flatMap { link -> [String] in
            guard let far = link.peer.flatMap({ ports[$0] }), let exit = routers[far.path.device],
                exit.path.tenant == router.path.tenant
            else { return [] }
            let families = far.addresses.map(\.address).filter(gateways.contains).map(\.family)
            return subnets(behind: router.path).filter { subnet in
                families.contains(subnet.family)
                    && !exit.routes.contains { $0.destination.length > 0 && $0.destination.contains(subnet.address) }
            }.map { "\(exit.path): has no route back to \($0), so fromGroup on \(router.path.name) can't work there" }
        }
    }
}
