// SPDX-License-Identifier: Apache-2.0
import Fabric
import Wire

/// Sources on links between tenants. No packet crosses with a source that belongs to somebody else on the other side.
/// Sources that belong to nobody there pass, so that routed networks need no declaration.
extension Simulator {
    /// Whom an address belongs to, as seen by the tenant that sends from it.
    private enum SourceOwner { case sender, another, nobody }

    /// Whether a router's port may send the packet onto another tenant's bridge.
    @inline(never)
    mutating func sendsAsItself(_ index: Int32, _ port: InPlace<PortRecord>) -> Bool {
        // Routers make their own neighbor advertisements, and send them from the address that they advertise.
        if owner(of: key.ipSource, beyond: index, port) != .another { return true }
        verdict.mask.includeSource(prefix: key.ipSource.family.width)
        guard current.ingressPort >= 0 else { return false }
        // The packet only returns: to the bridge that it came from, or to the tenant whose machine sent it.
        if current.lastRouterPort == index, key.ipSource == current.arrivalKey.ipSource { return true }
        let tenant = portRecords[Int(port.peer)].tenant
        return !isSourceTranslated && tenant != port.tenant && portRecords[Int(current.ingressPort)].tenant == tenant
    }

    /// The owner of an address on the bridge that a router's port is linked to.
    private mutating func owner(of source: IPAddress, beyond index: Int32, _ port: InPlace<PortRecord>) -> SourceOwner {
        let near = portRecords[Int(port.peer)]
        let bridge = bridgeRecords[Int(near.device)]
        depend(on: bridge.tag)
        depend(on: bridge.stationsTag)
        guard let shared = fabric.tables.sharedBridges[near.device] else { return .nobody }
        var isInSubnet = false
        for offset in 0..<Int(port.addressCount)
        where readsSource(in: fabric.addresses[Int(port.addressStart) + offset].network) { isInSubnet = true }
        for subnet in shared.subnets where readsSource(in: subnet) { isInSubnet = true }
        var routed = SourceOwner.nobody
        for router in shared.routers where routed != .sender {
            let found = routedOwner(of: source, in: routerRecords[Int(router)], link: port.peer, sender: port.tenant)
            if found != .nobody { routed = found }
        }
        guard isInSubnet || routed == .another else { return routed }
        verdict.mask.includeSource(prefix: source.family.width)
        if let station = declaredNeighbor(bridge: near.device, vlan: near.vlan, address: source) {
            // Within Neutron's tenant, other ports may be those of other projects.
            let isOwnTenant = near.tenant != port.tenant && portRecords[Int(station.owner)].tenant == port.tenant
            return station.owner == index || isOwnTenant ? .sender : .another
        }
        if routed == .sender || isGranted(to: index) { return .sender }
        // Operators decide which addresses a router translates to on this link. Those of another subnet than the link's
        // are no stations.
        return isSourceTranslated && routed == .nobody && !fabric.isOnLink(source, port.record) ? .sender : .another
    }

    /// Whether a router may take the packet from another tenant's device.
    @inline(__always)
    mutating func acceptsSource(_ index: Int32, _ port: InPlace<PortRecord>, _ router: InPlace<RouterRecord>) -> Bool {
        routedOwner(of: key.ipSource, in: router, link: index) != .another || isGranted(to: port.peer)
    }

    /// Whether operators gave the packet's source to a router's port.
    @inline(never)
    private mutating func isGranted(to index: Int32) -> Bool {
        for network in fabric.tables.granted[index] ?? [] where readsSource(in: network) { return true }
        return false
    }

    /// Whether a network holds the packet's source. The flow matches the bits that decide.
    mutating func readsSource(in network: Prefix) -> Bool {
        let source = key.ipSource
        guard network.family == source.family else { return false }
        let common = source.commonPrefix(network.address)
        verdict.mask.includeSource(prefix: rounded(min(common + 1, network.length), source.family.width))
        return common >= network.length
    }

    /// The owner of a source by a router's static routes. The router's own addresses and networks are another's, and so
    /// are those that it routes to a third tenant.
    ///
    /// - Parameters:
    ///   - link: the port that the packet enters the router's tenant by.
    ///   - sender: the tenant that sends the packet; default: that of the link's other end.
    @inline(__always)
    private mutating func routedOwner(
        of source: IPAddress, in router: InPlace<RouterRecord>, link: Int32, sender: Tag? = nil
    ) -> SourceOwner {
        let root = source.family == .ipv6 ? router.root6 : router.root4
        let match = fabric.routing.lookup(source, root: root)
        let bits = rounded(match.bits, source.family.width)
        verdict.mask.includeSource(prefix: bits)
        depend(on: router.routesTag)
        depend(
            on:
                bits < Tag.routeBits(source.family)
                ? .wideRoutes(router: router.tag) : .routes(router: router.tag, near: source))
        guard match.length > 0 else { return .nobody }
        let routes = fabric.routing.indices(of: match)
        // Most sources have one route, which leads back by the link.
        let best = fabric.routing.routes[routes.lowerBound]
        if best.port == link, best.action == .forward { return .sender }
        return owner(byRoutes: routes, router, link: link, sender: sender)
    }

    @inline(never)
    private mutating func owner(byRoutes routes: Range<Int>, _ router: InPlace<RouterRecord>, link: Int32, sender: Tag?)
        -> SourceOwner
    {
        var found = SourceOwner.nobody
        for place in routes {
            if fabric.routing.routes[place].port == link, fabric.routing.routes[place].action == .forward {
                return .sender
            }
            let tenant = sender ?? portRecords[Int(portRecords[Int(link)].peer)].tenant
            switch owner(by: fabric.routing.routes[place], router, sender: tenant) {
            case .sender: return .sender
            case .another: found = .another
            case .nobody: break
            }
        }
        return found
    }

    @inline(never)
    private mutating func owner(by route: RouteRecord, _ router: InPlace<RouterRecord>, sender: Tag) -> SourceOwner {
        depend(on: router.tag)
        switch route.action {
        case .local, .broadcast: return .another
        case .blackhole, .reject: return .nobody
        case .forward: break
        }
        let port = portRecords[Int(route.port)]
        depend(on: port.tag)
        var tenant = port.tenant
        if port.attachment == .peer {
            let peer = portRecords[Int(port.peer)]
            tenant = peer.tenant
            if !peer.isRouter, !route.gateway.isUnspecified {
                depend(on: bridgeRecords[Int(peer.device)].stationsTag)
                let gateway = declaredNeighbor(bridge: peer.device, vlan: peer.vlan, address: route.gateway)
                if let gateway { tenant = portRecords[Int(gateway.owner)].tenant }
            }
        }
        if tenant == sender { return .sender }
        // Other routes may lead back to the sender, by a path that isn't known here.
        return route.gateway.isUnspecified || tenant != port.tenant ? .another : .nobody
    }
}
