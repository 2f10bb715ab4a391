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
                found.append("\(bridge.path): mtu \(mtu) exceeds the overlay MTU of \(room)")
            }
            found += missingDefaults(of: withOutsideDefaults(bridge))
            found += strayAddresses(on: bridge) + unusedGuestPorts(on: bridge)
        }
        for router in outsideRouters where tenants.contains(router.path.tenant) {
            let linked = ports.linked(of: router.path).compactMap { $0.peer?.device }
            for case let machine? in router.publications.map({ $0.machine(behind: router.path) })
            where router.routes.isEmpty && !linked.contains(machine.device) {
                found.append("\(router.path): publishes \(machine), but has no link to that bridge")
            }
            found += router.publications.compactMap { deadEnd(of: $0, behind: router.path) }
            for rule in router.translation.rules
            where rule.condition.sources?.value.contains(where: Transit.contains) == true {
                found.append(
                    "\(router.path): a NAT rule names the transit network, but clients of published ports keep their addresses"
                )
            }
            for host in Set(router.publications.flatMap(\.hosts)) where !hosts.isEmpty && hosts[host] == nil {
                found.append("\(router.path): publishes on \(host), which is not a known host")
            }
            found += unusableProviderRanges(of: router)
        }
        found += leaseConflicts(on: bridges.values.filter { tenants.contains($0.path.tenant) }).map {
            "\($0.cause); \($0.remedy)"
        }
        found += tenants.flatMap(transitRules) + tenants.flatMap(egressWarnings) + tenants.flatMap(blockedOwnSubnets)
        found += frontendConflicts(of: tenants).map { "\($0.description(for: tenants)); \(FrontendConflict.remedy)" }
        for pool in tenants.flatMap({ pools.values(of: $0) }) {
            for name in pool.members.compactMap(\.workload)
            where PortPath("\(pool.path.tenant)/\(name)").flatMap({ ports[$0] })?.isOfWorkload != true {
                found.append("\(pool.path): member \(name) isn't a workload's port")
            }
        }
        return found.sorted().prefix(10).map { "warning: \($0)" }
    }

    private func unusableProviderRanges(of router: Router) -> [String] {
        router.providerRanges.compactMap { range in
            let start = "\(router.path): provider address \(range.network)"
            if !hosts.isEmpty, !forwards(range.host) {
                return "\(start) is at \(range.host), which is not a known host with tunnels"
            }
            let overrides = router.routes.contains { route in
                route.destination == .all(range.network.family) && route.group == nil
                    && route.source?.overlaps(range.network) != false
            }
            return overrides ? "\(start) needs host egress, which the router's default route overrides" : nil
        }
    }

    private func strayAddresses(on bridge: Bridge) -> [String] {
        let networks = bridge.networks
        let known = Set(networks)
        let lengths = Set(networks.map(\.length))
        let firsts = Dictionary(networks.map { ($0.family, $0) }) { first, _ in first }
        // A change names containers and guests together, see ``strandedWorkloads(of:since:)``.
        return ports.ports(of: bridge.path).filter { $0.vlan == .access(0) && $0.owner == nil }.flatMap { port in
            port.addresses.compactMap { own -> String? in
                let isInside = lengths.contains {
                    $0 <= own.address.family.width && known.contains(Prefix(own.address, length: $0))
                }
                guard !isInside, let network = firsts[own.address.family] else { return nil }
                return "\(port.path): \(own) is outside the bridge's subnet \(network)"
            }
        }
    }

    /// A guest on a host bridge gets a port of its own, even if one has its name.
    private func unusedGuestPorts(on bridge: Bridge) -> [String] {
        guard bridge.hostBridge != nil else { return [] }
        return ports.ports(of: bridge.path).filter {
            $0.isOfWorkload && $0.owner == nil && $0.uuid == nil && $0.host == nil && !$0.security.isEmpty
        }.map {
            "\($0.path): no guest of \(bridge.hostBridge ?? "") will use this port; declare guests under workloads"
        }
    }

    /// Says why a published port leads nowhere, if it does.
    private func deadEnd(of publication: Publication, behind router: DevicePath) -> String? {
        guard let path = publication.machine(behind: router) else { return nil }
        let start = "\(router): publishes \(publication.transport.rawValue) \(publication.ports) to \(path)"
        guard let port = ports[path] else { return isDeclared(path) ? nil : "\(start), which doesn't exist" }
        let groups = security(of: port).sorted()
        let target = publication.target ?? publication.ports.first
        let rules = groups.flatMap { securityGroups[DevicePath(tenant: router.tenant, name: $0)]?.inward ?? [] }
        let isAllowed = rules.contains { rule in
            [nil, publication.transport.number].contains(rule.ipProtocol)
                && (rule.ports.isEmpty || rule.ports.contains { $0.contains(target) })
        }
        guard let first = groups.first, !isAllowed else { return nil }
        return """
            \(start), but \(groups.joined(separator: ", ")) blocks port \(target); to allow it: selvage add \
            security-group \(router.tenant)/\(first) in protocol=\(publication.transport.rawValue) port=\(target)
            """
    }

    /// Objects that name the transit network. Up to version 0.7, such rules also matched external clients of published ports.
    private func transitRules(of tenant: String) -> [String] {
        guard outsideRouters.contains(where: { $0.path.tenant == tenant }) else { return [] }
        var named: [(key: ObjectKey, networks: [Prefix])] = addressGroups.values(of: tenant).map {
            ($0.key, Array($0.members))
        }
        named += chains.values(of: tenant).map { chain in
            (
                chain.key,
                chain.rules.flatMap { [$0.condition.sources, $0.condition.destinations].flatMap { $0?.value ?? [] } }
            )
        }
        for group in securityGroups.values(of: tenant) {
            for case .networks(let networks) in group.inward.map(\.remote) {
                named.append((group.key, Array(networks)))
            }
        }
        return Set(
            named.compactMap { key, networks in
                networks.filter(Transit.contains).min().map {
                    """
                    \(key): \($0) matches no external client of a published port; use the clients' real networks \
                    instead
                    """
                }
            }
        ).sorted()
    }

    /// Settings that `outside` would supply.
    private func missingDefaults(of bridge: Bridge) -> [String] {
        var found: [String] = []
        if !bridge.dhcp.isEmpty, bridge.dhcp.allSatisfy({ $0.ranges.isEmpty && $0.hosts.isEmpty && !$0.isStateless }),
            let port = ports(of: bridge.path).first(where: {
                $0.addresses.isEmpty && $0.peer == nil && $0.vlan == .access(0)
            })
        {
            found.append("\(port.path): gets no lease, because it has no address and dhcp has no range")
        }
        if bridge.names?.resolvers.isEmpty == true {
            found.append(
                "\(bridge.path): dns cannot resolve external names; set dns.forward, or set outside on a router")
        }
        return found
    }
}
