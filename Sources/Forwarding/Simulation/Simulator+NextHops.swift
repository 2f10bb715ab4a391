// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Wire

/// Sends replies by the next hop that their request came from, if several routes of equal cost lead back. Firewalls and
/// translators among the next hops drop packets of connections whose beginning they didn't see.
///
/// Usually the hash that shares flows among routes suffices. A next hop is recorded only if a connection from outside came by
/// another one than the hash gives its replies. The record is a connection in a zone of the next hop, so that it expires and is
/// replicated like one.
extension Simulator {
    /// Records the next hop that a packet from outside came from. `port` is where the packet entered the router.
    mutating func noteNextHop(_ port: Int32, root: Int32, _ router: InPlace<RouterRecord>) {
        // Entries own the outbound connections whose replies come in by an edge.
        if assumed?.role == .reply, assumed?.isUnconfirmed == true || port == current.ingressPort {
            if port == current.ingressPort { trackRoute() }
            return
        }
        let source = key.ipSource
        let match = fabric.routing.lookup(source, root: root)
        let routes = fabric.routing.indices(of: match).drop { [fabric] in fabric.routing.routes[$0].group != 0 }
        let bits = rounded(match.bits, source.family.width)
        verdict.mask.includeSource(prefix: bits)
        depend(
            on:
                bits < Tag.routeBits(source.family)
                ? .wideRoutes(router: router.tag) : .routes(router: router.tag, near: source))
        // Such as a pool member's reply before NAT, whose source only the default routes cover.
        guard routes.contains(where: { fabric.routing.routes[$0].port == port }) else { return }
        // The server's entry names the port, which is as good. A connection that gets no entries comes here again.
        if routes.count > 1, assumed != nil, assumed?.role != .reply, port == current.ingressPort,
            soleRoute(by: port, among: routes) != nil
        {
            trackRoute()
            return readAssumption()
        }
        guard let first = routes.first, routes.count > 1, let tuple = wholeTuple() else { return }
        verdict.mask.include(.etherSource)
        var hop = first
        while hop < routes.upperBound, !isEqual(hop, first) || !isFrom(fabric.routing.routes[hop], port) { hop += 1 }
        guard hop < routes.upperBound else { return askNextHop(routes, port) }
        let zone = Tag.nextHop(fabric.routing.routes[hop].identity, router: router.tag)
        verdict.connectionTags.append(.connection(tuple, zone: zone))
        if let match = state.connection(tuple, zone: zone, flags: key.tcpFlags) {
            verdict.connections.append(
                ConnectionUse(zone: zone, tuple: tuple, isNew: false, isReturn: match.isReturn))
            return
        }
        // Other segments belong to a connection from inside, whose route is chosen already.
        guard key.ipProtocol != IPProtocol.tcp || isOpening else { return }
        let hash = flowHash(of: key.reversed)
        var chosen = first
        for index in routes where isEqual(index, first) && rank(of: index, hash) > rank(of: chosen, hash) {
            chosen = index
        }
        guard chosen != hop else { return }
        verdict.connections.append(ConnectionUse(zone: zone, tuple: tuple, isNew: true, isReturn: false))
        if isTracing { note("router", Int(port), "replies go back through \(fabric.routing.routes[hop].gateway)") }
    }

    /// Makes the beginning of a connection wait for the MAC of a next hop that may have sent it.
    private mutating func askNextHop(_ routes: Range<Int>, _ index: Int32) {
        guard key.ipProtocol != IPProtocol.tcp || isOpening else { return }
        let port = portRecords[Int(index)]
        for hop in routes
        where verdict.wait == nil && isEqual(hop, routes.lowerBound) && fabric.routing.routes[hop].port == index {
            let gateway = fabric.routing.routes[hop].gateway
            if port.attachment == .peer, !portRecords[Int(port.peer)].isRouter {
                let place = whereabouts(gateway, port, portRecords[Int(port.peer)])
                if place >= 0, place != current.ingressPort { continue }
            }
            _ = resolve(gateway, behind: index)
        }
    }

    /// The route whose next hop was recorded for the packet's connection; `nil`: none was, so the hash decides.
    mutating func notedNextHop(_ routes: Range<Int>, router: Tag) -> Int? {
        guard let tuple = wholeTuple() else { return nil }
        for index in routes {
            guard isEqual(index, routes.lowerBound) else { break }
            let zone = Tag.nextHop(fabric.routing.routes[index].identity, router: router)
            verdict.connectionTags.append(.connection(tuple, zone: zone))
            guard let match = state.connection(tuple, zone: zone, flags: key.tcpFlags), match.isReturn else { continue }
            verdict.connections.append(ConnectionUse(zone: zone, tuple: tuple, isNew: false, isReturn: true))
            return index
        }
        verdict.lacksNextHop = !isOpening
        return nil
    }

    /// Whether a route has a gateway and costs the same as another route.
    mutating func isEqual(_ index: Int, _ other: Int) -> Bool {
        let (route, best) = (fabric.routing.routes[index], fabric.routing.routes[other])
        return route.action == .forward && !route.gateway.isUnspecified && route.ranksEqual(to: best)
    }

    /// The packet's connection; `nil`: it has none, or is fragmented. All fragments must take one route, and only the first has
    /// ports.
    private mutating func wholeTuple() -> ConnectionTuple? {
        verdict.mask.include(.ipFragment)
        guard key.ipFragment == FragmentKind.none, hasPorts || isICMP else { return nil }
        verdict.mask.includeSource(prefix: 128)
        verdict.mask.includeDestination(prefix: 128)
        verdict.mask.include(.ipProtocol)
        verdict.mask.include(.sourcePort)
        var ports = (key.sourcePort, key.destinationPort)
        if hasPorts {
            verdict.mask.include(.destinationPort)
            readFlags()
        } else {
            let type = UInt8(truncatingIfNeeded: key.sourcePort)
            guard let query = Self.queryPorts(type, key.etherType == EtherType.ipv6) else { return nil }
            ports = query
        }
        return ConnectionTuple(
            source: key.ipSource, destination: key.ipDestination, sourcePort: ports.0, destinationPort: ports.1,
            ipProtocol: key.ipProtocol)
    }

    /// Whether a packet that entered by a port came from a route's gateway, as far as the gateway's MAC is known.
    private mutating func isFrom(_ route: RouteRecord, _ index: Int32) -> Bool {
        guard route.port == index else { return false }
        let port = portRecords[Int(index)]
        if port.attachment == .peer {
            let peer = portRecords[Int(port.peer)]
            if peer.isRouter { return peer.mac == key.etherSource }
            if let mac = declaredNeighbor(bridge: peer.device, vlan: peer.vlan, address: route.gateway)?.mac {
                return mac == key.etherSource
            }
        }
        return state.neighbor(route.gateway, port: port.tag) == .at(key.etherSource)
    }
}

extension FlowKey {
    /// The key with the addresses and ports of a reply.
    var reversed: FlowKey {
        var key = self
        (key.ipSourceWords, key.ipDestinationWords) = (ipDestinationWords, ipSourceWords)
        (key.sourcePort, key.destinationPort) = (destinationPort, sourcePort)
        return key
    }
}

extension Tag {
    /// The zone of connections that came from a next hop.
    static func nextHop(_ route: UInt64, router: Tag) -> Tag {
        Tag(bits: mix(route ^ 0x4e87_0000_0000_0031, router.bits))
    }
}
