// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Records and static routes of routers.
extension FabricTables {
    /// Writes a router's record and routes. The records of its ports must be current.
    mutating func fillRouter(_ index: Int32, _ router: Router, _ topology: Topology) {
        var entries: [(prefix: Prefix, route: RouteRecord)] = []
        let own = portsOfRouter[Int(index)]
        for index in own where ports[Int(index)].isEnabled { addConnected(index, &entries) }
        for route in router.routes { addStatic(route, of: router.path.tenant, own, &entries) }
        if case let exceptions = Self.groupRouteExceptions(of: router, in: topology),
            exceptions != nil || !groupRouteExceptions.isEmpty
        {
            groupRouteExceptions[.router(router.path)] = exceptions
        }
        for index in own where !farGateways.isEmpty { farGateways[index] = nil }
        for case (_, let route) in entries where route.action == .forward && !route.gateway.isUnspecified {
            let port = ports[Int(route.port)]
            let networks = addresses[Int(port.addressStart)..<Int(port.addressStart + port.addressCount)]
            if !networks.contains(where: { $0.network.contains(route.gateway) }) {
                farGateways[route.port, default: []].insert(route.gateway)
            }
        }
        markForeignLinks(of: router, own, entries)
        var record = routers[Int(index)]
        let before = routing.size
        waste += Int(record.size)
        record.isEnabled = router.isEnabled
        record.prefersNear = router.prefersNear || router.bgp?.prefersNear == true
        record.reachesLinkLocal =
            router.reach.contains(where: \.isLinkLocal) || !router.translation.nodeAddresses.isEmpty
        let ownExits = router.hostExits.compactMap { exit in
            self.index(of: PortPath(outsideOf: router.path, on: exit.host)).map {
                ExitRecord(sources: exit.sources, udpPorts: exit.udpPorts, port: $0)
            }
        }
        if record.hasExits || !ownExits.isEmpty { exits[index] = ownExits.isEmpty ? nil : ownExits }
        record.hasExits = !ownExits.isEmpty
        record.hopPort = FabricTables.hopPort(entries)
        record.inbound = policy.chain(router.filters.inbound, of: router.path.tenant)
        record.outbound = policy.chain(router.filters.outbound, of: router.path.tenant)
        record.translation = policy.updateTranslation(
            of: router,
            own.map { index in
                let port = ports[Int(index)]
                return TranslationProgram.RouterPort(
                    index: index, name: portPaths[Int(index)].name,
                    addresses: Array(addresses[Int(port.addressStart)..<Int(port.addressStart + port.addressCount)]),
                    isUplink: port.companion >= 0 && !port.isDaemon,
                    isLocalOutside: port.isOutside && port.attachment == .local)
            })
        addTranslated(router.translation, own, &entries)
        let answered = router.translation.answered
        if answeredByRouter[index] != nil || !answered.isEmpty {
            answeredByRouter[index] = answered.isEmpty ? nil : answered
        }
        fillHairpins(index, router, topology)
        record.root4 = routing.add(entries.filter { $0.prefix.family == .ipv4 }, family: .ipv4)
        record.root6 = routing.add(entries.filter { $0.prefix.family == .ipv6 }, family: .ipv6)
        record.size = Int32(routing.size - before)
        routers[Int(index)] = record
    }

    /// Hosts, link-local services, and the networks that reach pods through the hosts all keep host egress.
    private static func groupRouteExceptions(of router: Router, in topology: Topology) -> AddressGroupProgram? {
        guard router.routes.contains(where: { $0.group != nil }) else { return nil }
        let routed = topology.kubernetesCluster(of: router.path.tenant)?.settings.routedNetworks ?? []
        return AddressGroupProgram(.tunnelEnds, topology.hostNetworks.union(Topology.linkLocal + routed))
    }

    mutating func fillHairpins(_ index: Int32, _ router: Router, _ topology: Topology) {
        let hairpins = topology.hairpins(of: router).compactMap { path -> (port: Int32, bridge: Int32)? in
            guard let port = self.index(of: path), ports[Int(port)].attachment == .peer else { return nil }
            return (port, ports[Int(ports[Int(port)].peer)].device)
        }
        self.hairpins.update(index, hairpins, ports)
    }

    /// See ``RouterRecord/hopPort``.
    private static func hopPort(_ entries: [(prefix: Prefix, route: RouteRecord)]) -> Int32 {
        struct Cost: Hashable {
            var destination: Prefix
            var source: IPAddress
            var sourceLength: UInt8
            var weight: UInt16
            var group: UInt64
        }
        var ports: [Cost: [Int32]] = [:]
        for (prefix, route) in entries where route.action == .forward && !route.gateway.isUnspecified {
            let cost = Cost(
                destination: prefix, source: route.source, sourceLength: route.sourceLength, weight: route.weight,
                group: route.group)
            ports[cost, default: []].append(route.port)
        }
        let shared = Set(ports.values.filter { $0.count > 1 }.joined())
        return shared.count > 1 ? RouterRecord.manyHopPorts : shared.first ?? RouterRecord.noHops
    }

    private func addConnected(_ index: Int32, _ entries: inout [(prefix: Prefix, route: RouteRecord)]) {
        let port = ports[Int(index)]
        func record(_ action: RouteRecord.Action, _ family: AddressFamily) -> RouteRecord {
            RouteRecord(
                action: action, sourceLength: 0, weight: 0, port: index,
                source: IPAddress(high: 0, low: 0, family: family), gateway: IPAddress(high: 0, low: 0, family: family),
                identity: port.tag.bits)
        }
        for address in addresses[Int(port.addressStart)..<Int(port.addressStart + port.addressCount)] {
            let family = address.address.family
            let network = address.network
            // A network of one address has no neighbors.
            if network.length < family.width { entries.append((network, record(.forward, family))) }
            entries.append((Prefix(address.address, length: family.width), record(.local, family)))
            if family == .ipv4, network.length < 31 {
                let broadcast = IPAddress(
                    high: network.address.high | ~prefixMask(network.length).high & 0xffff_ffff_0000_0000, low: 0,
                    family: .ipv4)
                entries.append((Prefix(broadcast, length: 32), record(.broadcast, family)))
                entries.append((Prefix(network.address, length: 32), record(.broadcast, family)))
            }
        }
        let linkLocal = Prefix(IPAddress(IPv6Address.linkLocal(for: port.mac)), length: 128)
        entries.append((linkLocal, record(.local, .ipv6)))
    }

    /// Adds local routes for translated addresses. Virtual addresses and those of source NAT may be in any network. Forwarded
    /// addresses count only in the router's own networks.
    private func addTranslated(
        _ translation: Translation, _ own: [Int32], _ entries: inout [(prefix: Prefix, route: RouteRecord)]
    ) {
        var local = Set(translation.virtual.map { Prefix($0.address, length: $0.address.family.width) })
        let networks = own.flatMap { index in
            let port = ports[Int(index)]
            return addresses[Int(port.addressStart)..<Int(port.addressStart + port.addressCount)]
        }
        for rule in translation.rules {
            switch rule.action {
            case .source(let target): local.formUnion(target.prefixes)
            case .destination:
                guard let match = rule.condition.destinations, !match.isInverted else { continue }
                local.formUnion(
                    match.value.filter { prefix in
                        prefix.length == prefix.family.width
                            && networks.contains { $0.network.contains(prefix.address) }
                    })
            case .masquerade, .accept: break
            }
        }
        guard let port = own.first else { return }
        // Entry addresses have routes to their hosts, for replies.
        if own.contains(where: { ports[Int($0)].isOutside }) { local = local.filter { !Transit.isEntry($0.address) } }
        for prefix in local where !networks.contains(where: { $0.address == prefix.address }) {
            entries.append(
                (
                    prefix,
                    RouteRecord(
                        action: .local, sourceLength: 0, weight: 0, port: port,
                        source: IPAddress(high: 0, low: 0, family: prefix.family),
                        gateway: IPAddress(high: 0, low: 0, family: prefix.family), identity: 0)
                ))
        }
    }

    private func addStatic(
        _ route: Route, of tenant: String, _ own: [Int32], _ entries: inout [(prefix: Prefix, route: RouteRecord)]
    ) {
        let family = route.destination.family
        var record = RouteRecord(
            action: .forward, sourceLength: UInt8(route.source?.length ?? 0), weight: route.weight, port: -1,
            source: route.source?.address ?? IPAddress(high: 0, low: 0, family: family),
            gateway: IPAddress(high: 0, low: 0, family: family), identity: stableHash(route.name))
        if let group = route.group {
            record.group = Tag.portGroup(DevicePath(tenant: tenant, name: group)).bits
            // Without a working gateway, the group's packets must not leave by another route with another address.
            var lastResort = record
            (lastResort.action, lastResort.weight) = (.blackhole, .max)
            entries.append((route.destination, lastResort))
            record.weight = min(record.weight, .max - 1)
        }
        switch route.nextHop {
        case .blackhole: record.action = .blackhole
        case .reject: record.action = .reject
        case .port(let path): record.port = index(of: path) ?? -1
        case .gateway(let gateway, let via):
            record.gateway = gateway
            record.port =
                via.flatMap { index(of: $0) }
                ?? own.first { index in
                    let port = ports[Int(index)]
                    return addresses[Int(port.addressStart)..<Int(port.addressStart + port.addressCount)].contains {
                        $0.network.contains(gateway)
                    }
                } ?? -1
        }
        // Leave out a route whose port is down, so that the next best one takes over.
        if record.action == .forward {
            guard record.port >= 0, ports[Int(record.port)].isEnabled else { return }
        }
        entries.append((route.destination, record))
    }
}

extension Route {
    /// Identifies the route within its router, on every host and in every version alike. Without the weight: changing it moves no
    /// flow between routes that still share.
    fileprivate var name: String {
        let hop =
            switch nextHop {
            case .gateway(let gateway, let port): "via \(gateway) \(port?.description ?? "")"
            case .port(let port): "port \(port)"
            case .blackhole: "blackhole"
            case .reject: "reject"
            }
        return "\(destination) from \(source?.description ?? "all") \(hop)" + (group.map { " group \($0)" } ?? "")
    }
}

extension Fabric {
    /// Whether a router's `fromGroup` routes skip a destination, and how many of its leading bits decide that.
    @inline(never)
    package func groupRoutesSkip(_ address: IPAddress, in router: Tag) -> (isMember: Bool, bits: Int) {
        tables.groupRouteExceptions[router]?.view.holds(address) ?? (false, 0)
    }
}
