// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Devices that links connect, as one topology has them. No packet leaves a region, except to the outside.
struct Region {
    let whole: Topology
    let devices: Set<DevicePath>
    let routers: [Router]
    let bridges: [Bridge]
    let vips: [VIP]
    let tenants: Set<String>
    /// The ports of routers, and the links of bridges.
    private(set) var fixtures: [Port] = []
    /// All other ports.
    private(set) var machines: [Port] = []
    /// Those that bridges and ports name.
    private(set) var networks: Set<Prefix> = []
    /// All frontends but those of ``vips``.
    private(set) var listedFrontends: [Frontend] = []
    /// The `allowed` of ports in security groups, by bridge.
    private var allowed: [DevicePath: Set<Prefix>] = [:]

    /// Adds all devices that links lead to, in any of the topologies.
    static func devices(around seeds: some Sequence<DevicePath>, in topologies: [Topology]) -> Set<DevicePath> {
        var found = Set(seeds)
        var unseen = Array(found)
        while let device = unseen.popLast() {
            for topology in topologies {
                for case let peer? in topology.ports.linked(of: device).map(\.peer)
                where found.insert(peer.device).inserted { unseen.append(peer.device) }
            }
        }
        return found
    }

    /// The separate regions that some devices are in.
    static func split(_ seeds: [DevicePath], in topologies: [Topology]) -> [Set<DevicePath>] {
        var seen: Set<DevicePath> = []
        return seeds.sorted().compactMap { seed in
            if seen.contains(seed) { return nil }
            let region = devices(around: [seed], in: topologies)
            seen.formUnion(region)
            return region
        }
    }

    init(_ devices: Set<DevicePath>, of topology: Topology) {
        whole = topology
        self.devices = devices
        routers = devices.sorted().compactMap { topology.routers[$0] }
        bridges = devices.sorted().compactMap { topology.bridges[$0] }
        vips = routers.flatMap { topology.vips.of($0.path) }
        tenants = Set(devices.map(\.tenant))
        for router in routers { fixtures += topology.ports(of: router.path).filter { !$0.isMonitor } }
        networks = Set(bridges.flatMap(\.subnets) + fixtures.flatMap(\.addresses).map(\.network))
        var last: Prefix?
        for bridge in bridges {
            for port in topology.ports.ports(of: bridge.path) {
                if port.peer == nil { machines.append(port) } else { fixtures.append(port) }
                for own in port.addresses where exchange(&last, with: own.network) != own.network {
                    networks.insert(own.network)
                }
                for entry in port.allowed {
                    networks.insert(entry.prefix)
                    if !port.security.isEmpty { allowed[bridge.path, default: []].insert(entry.prefix) }
                }
            }
        }
        listedFrontends = findListedFrontends()
    }

    var publishedPorts: [Frontend] { listedFrontends.filter { $0.hosts != nil } }
    var frontends: [Frontend] { listedFrontends + vips.flatMap(\.frontends) }

    /// The part that belongs to a tenant and to those it is directly linked to, such as its provider. Other links dangle.
    func withoutNeighbors(of tenant: String) -> Region {
        let linked = Set(fixtures.filter { $0.path.device.tenant == tenant }.compactMap(\.peer?.device.tenant))
        return Region(devices.filter { $0.tenant == tenant || linked.contains($0.tenant) }, of: whole)
    }

    /// Whether a port has no machine, and reserves an address for others. See `Neighbor.isShared`.
    func onlyReserves(_ port: Port) -> Bool {
        guard port.attachment == .none, port.allowed.isEmpty, let shared = allowed[port.path.device] else {
            return false
        }
        return port.addresses.contains { shared.contains(Prefix($0.address)) }
    }

    func all<Object>(_ table: KeyPath<Topology, NamedTable<Object>>) -> [Object] {
        tenants.flatMap { whole[keyPath: table].values(of: $0) }
    }

    private var conditions: [(tenant: String, condition: Condition)] {
        all(\.chains).flatMap { chain in chain.rules.map { (chain.path.tenant, $0.condition) } }
            + routers.flatMap { router in router.translation.rules.map { (router.path.tenant, $0.condition) } }
    }

    /// The work of sorting its addresses into classes, in probes.
    var weight: Int {
        var count = tenants.reduce(0) { $0 + whole.usage(.entries, of: $1) }
        for router in routers {
            for virtual in router.translation.virtual {
                count += whole.pools[DevicePath(tenant: router.path.tenant, name: virtual.pool)]?.members.count ?? 0
            }
            for rule in router.translation.rules {
                switch rule.action {
                case .destination(let target), .source(let target): count += target.count
                case .masquerade, .accept: break
                }
            }
        }
        return count
    }

    /// The ports that other objects name.
    var namedPorts: [PortPath] {
        conditions.flatMap { tenant, condition in
            [condition.inPorts, condition.outPorts].flatMap { $0?.value ?? [] }.compactMap {
                PortPath("\(tenant)/\($0)")
            }
        } + routers.flatMap { router in router.publications.compactMap { $0.machine(behind: router.path) } }
    }

    /// The names of the port groups that rules read.
    var namedGroups: [String] {
        conditions.flatMap { [$1.inPortGroup, $1.outPortGroup, $1.ingressPortGroup].compactMap { $0?.value } }
            + routers.flatMap(\.routes).compactMap(\.group)
    }

    /// For each tenant with `domains`, the addresses that these never match.
    var closedToDomains: [String: Set<Prefix>] {
        let users =
            conditions.filter { $1.domains != nil }.map(\.tenant)
            + all(\.securityGroups).filter { $0.outward.contains { $0.domains != nil } }.map(\.path.tenant)
        return Dictionary(uniqueKeysWithValues: Set(users).map { ($0, whole.networksClosedToDomains(of: $0)) })
    }

    /// The networks that every host routes back to its attachment, so that they never lead outside.
    var hostRouted: Addresses {
        let attachments = Dictionary(grouping: machines.filter { !$0.hostRoutes.isEmpty }, by: \.host)
        if attachments.isEmpty { return Addresses() }
        let routed = whole.hosts.keys.filter(whole.forwards).map {
            Addresses(networks: (attachments[$0] ?? []).flatMap(\.hostRoutes))
        }
        return routed.reduce(routed.first ?? Addresses()) { $0.intersection($1) }
    }

    /// Addresses that routers' own lists translate, with those that they may become.
    var redirections: [(tenant: String, from: Addresses, to: [IPAddress])] {
        routers.flatMap { router in
            let tenant = router.path.tenant
            var found = router.translation.floating.map { (tenant, Addresses(addresses: [$0.address]), [$0.target]) }
            for frontend in listedFrontends where frontend.device == router.path {
                let own = frontend.isInRouter ? [frontend.address].compactMap(\.self) : []
                found.append((tenant, Addresses(addresses: own), servers(of: frontend)))
            }
            for rule in router.translation.rules {
                guard case .destination(let target) = rule.action else { continue }
                let named = rule.condition.destinations.flatMap {
                    $0.isInverted || rule.condition.isInverted ? nil : $0.value
                }
                found.append(
                    (tenant, named.map(Addresses.init(networks:)) ?? .routed, (0..<target.count).map(target.address)))
            }
            return found
        }
    }

    /// The sets of addresses that filters compare destinations with, on the way to a workload.
    var ruleDestinations: [Addresses] {
        guard !whole.assumptions.awaited.isEmpty else { return [] }
        let rules =
            conditions
            + all(\.securityGroups).flatMap { group in
                group.inward.map { (group.path.tenant, $0.condition(isInward: true) { $0 }) }
            }
        return rules.flatMap { tenant, rule in
            [
                rule.destinations?.value,
                rule.destinationGroup.flatMap {
                    whole.addressGroups[DevicePath(tenant: tenant, name: $0.value)]?.members
                },
            ]
        }.compactMap { $0.map(Addresses.init(networks:)) }
    }

    /// Every set of addresses that a decision can depend on, except the addresses of single machines.
    var statedAddresses: Set<Addresses> {
        var lists: Set<Set<Prefix>> = Set(all(\.addressGroups).map(\.members))
        lists.formUnion(closedToDomains.values)
        for (_, condition) in conditions {
            lists.formUnion([condition.sources, condition.destinations].compactMap { $0?.value })
        }
        for group in all(\.securityGroups) {
            for case .networks(let networks) in (group.inward + group.outward).map(\.remote) { lists.insert(networks) }
        }
        var networks = networks.union(fixtures.flatMap(\.granted))
        var single = fixtures.flatMap(\.addresses).map(\.address) + redirections.flatMap(\.to)
        let unusable = Addresses(addresses: networks.flatMap(\.unusable))
        for router in routers {
            networks.formUnion(router.routes.map(\.destination) + router.routes.compactMap(\.source))
            if router.outside == .hosts { networks.formUnion(Transit.families.map(Transit.network)) }
            networks.formUnion(router.providerRanges.map(\.network))
            single += router.translation.answered
            for case .gateway(let address, _) in router.routes.map(\.nextHop) { single.append(address) }
            for case .source(let target) in router.translation.rules.map(\.action) {
                single += (0..<target.count).map(target.address)
            }
        }
        networks.formUnion(machines.flatMap(\.hostRoutes))
        lists.formUnion((networks + single.map { Prefix($0) }).map { [$0] })
        return Set(lists.map(Addresses.init(networks:)) + redirections.map(\.from) + [unusable]).union(vipAddresses)
    }
}

extension Prefix {
    /// The addresses of a network that no machine has.
    var unusable: [IPAddress] {
        family.width - length < 2
            ? [] : [address] + (family == .ipv4 ? [IPAddress(number: numbers.upperBound - 1)] : [])
    }
}
