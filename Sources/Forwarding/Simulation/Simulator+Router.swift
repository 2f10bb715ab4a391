// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Routers. They translate the packet's destination, apply the inbound chain, and choose a route. Then they apply the outbound chain
/// and translate the source. So filters see machines by their own addresses.
extension Simulator {
    mutating func routerInput(_ index: Int32, _ port: InPlace<PortRecord>, _ packet: borrowing SimulatedPacket) {
        let router = routerRecords[Int(port.device)]
        depend(on: router.tag)
        verdict.mask.include(.etherDestination)
        verdict.mask.include(.vlan)
        if key.hasVLAN {
            if key.vlanTCI & 0x0fff != 0 { return drop(.vlanNotAllowed, at: index) }
            setTag(0)
            // Routers accept a priority tag, but no other tag behind it.
            if key.hasVLAN { return drop(.vlanNotAllowed, at: index) }
        }
        let isGroup = key.etherDestination.isGroup
        guard isGroup || key.etherDestination == port.mac else { return drop(.notForRouter, at: index) }
        guard router.isEnabled else {
            drop(.routerDisabled, at: index)
            if !isGroup { prohibit(at: index, packet) }
            return
        }
        if isGroup, port.relaysDHCP, relayBroadcast(at: index, packet) { return }
        switch key.etherType {
        case EtherType.arp: routerARP(index, port)
        case EtherType.ipv4: routeIPv4(index, port, router, isGroup, packet)
        case EtherType.ipv6: routeIPv6(index, port, router, isGroup, packet)
        default: drop(.notIP, at: index)
        }
    }

    private mutating func routeIPv4(
        _ index: Int32, _ port: InPlace<PortRecord>, _ router: InPlace<RouterRecord>, _ isGroup: Bool,
        _ packet: borrowing SimulatedPacket
    ) {
        // Headers that couldn't be parsed have no protocol, no TTL and no addresses.
        verdict.mask.includeSource(prefix: 8)
        let first = UInt8(truncatingIfNeeded: key.words[11] >> 56)
        if first == 0 || first == 127 || first >= 224 {
            verdict.mask.includeSource(prefix: 32)
            verdict.mask.includeDestination(prefix: 32)
            verdict.mask.include(.ipTTL)
            return drop(layout.networkLength == 0 ? .malformed : .martian, at: index)
        }
        if isGroup {
            return drop(.multicast, at: index)
        }
        let destination = key.ipDestination
        if destination.high >> 60 >= 0xe {
            verdict.mask.includeDestination(prefix: 8)
            return drop(.multicast, at: index)
        }
        if destination.high >> 56 == 0 || destination.high >> 56 == 127 {
            verdict.mask.includeDestination(prefix: 8)
            return drop(.martianDestination, at: index)
        }
        if key.words[11] >> 48 == 0xa9fe || destination.high >> 48 == 0xa9fe {
            verdict.mask.includeSource(prefix: 16)
            verdict.mask.includeDestination(prefix: 16)
            let isFromLink = key.words[11] >> 48 == 0xa9fe && !port.isOutside
            if isFromLink || !router.reachesLinkLocal { return drop(.linkLocal, at: index) }
        }
        // The check for 169.254/16 above has read 16 bits of addresses that begin with 169.
        if first == 169 { verdict.mask.includeSource(prefix: 16) }
        verdict.mask.includeDestination(prefix: 8)
        if destination.high >> 56 == 169 { verdict.mask.includeDestination(prefix: 16) }
        route(destination, root: router.root4, index, port, router, packet)
    }

    private mutating func routeIPv6(
        _ index: Int32, _ port: InPlace<PortRecord>, _ router: InPlace<RouterRecord>, _ isGroup: Bool,
        _ packet: borrowing SimulatedPacket
    ) {
        verdict.mask.includeSource(prefix: 16)
        let top = key.words[11] >> 48
        // Sources that begin with zeros are the unspecified, loopback and mapped addresses and little else.
        if top == 0 || top >> 8 == 0xff {
            verdict.mask.includeSource(prefix: 128)
            verdict.mask.includeDestination(prefix: 128)
            if layout.networkLength != 0, isGroup || key.ipSource.v6?.isUnspecified == true, routerND(index, port) {
                return
            }
            return drop(layout.networkLength == 0 ? .malformed : .martian, at: index)
        }
        let destination = key.ipDestination
        verdict.mask.includeDestination(prefix: 16)
        if isGroup || destination.isMulticast {
            if routerND(index, port) { return }
            return drop(.multicast, at: index)
        }
        // Never to be forwarded: the unspecified and the loopback address (RFC 4291 section 2.5).
        if destination.high == 0, destination.low <= 1 {
            verdict.mask.includeDestination(prefix: 128)
            return drop(.martianDestination, at: index)
        }
        if destination.high >> 48 == 0 { verdict.mask.includeDestination(prefix: 128) }
        let isLinkLocal = top >> 6 == 0xfe80 >> 6 || destination.high >> 54 == 0xfe80 >> 6
        if isLinkLocal {
            verdict.mask.includeDestination(prefix: 128)
            if !fabric.owns(port, destination) { return drop(.linkLocal, at: index) }
        }
        if fabric.owns(port, destination), routerND(index, port) { return }
        route(destination, root: router.root6, index, port, router, packet)
    }

    /// Whether the packet is a health check of a pool member, or the reply to one.
    @inline(__always)
    private mutating func isCheck(from port: InPlace<PortRecord>) -> Bool {
        if port.isMonitor { return true }
        // Without translation in this router, the match belongs to another router or packet.
        guard current.translating.view >= 0, let match = current.translating.match, match.side == .reply else {
            return false
        }
        return Port.monitorSources.contains { $0.address == match.original.source }
    }

    /// Finds the route of the packet and sends it there.
    private mutating func route(
        _ destination: IPAddress, root: Int32, _ index: Int32, _ port: InPlace<PortRecord>,
        _ router: InPlace<RouterRecord>,
        _ packet: borrowing SimulatedPacket
    ) {
        if port.checksSources, !acceptsSource(index, port, router) { return drop(.foreignSource, at: index) }
        if router.hasExits, forgesInsideSource(at: index, root: root, router.tag) {
            return drop(.foreignSource, at: index)
        }
        let place = FilterContext(inPort: index, outPort: -1, device: router.tag)
        current.translating.view = router.translation
        guard router.translation < 0 || translateDestination(place, packet) else { return }
        var destination = destination
        if router.translation >= 0, let view = fabric.tables.policy.translations[Int(router.translation)] {
            guard
                let next = view.pointee.publishes
                    ? routePublished(asked: destination, index, root: root, view) : key.ipDestination
            else { return }
            destination = next
        }
        // Filters decide which clients reach a member, but must not stop health checks.
        guard isCheck(from: port) || passes(router.inbound, place, at: index, packet) else { return }
        depend(on: router.routesTag)
        current.sharingRouter = router.hopPort == RouterRecord.noHops ? nil : router.tag
        if router.hopPort == index || router.hopPort == RouterRecord.manyHopPorts {
            noteNextHop(index, root: root, router)
            if verdict.wait != nil { return }
        }
        let width = destination.family.width
        let staticMatch = fabric.routing.lookup(destination, root: root)
        let learned = fabric.learned.routers.isEmpty ? nil : LearnedLookup(fabric, router.tag, destination)
        // The result depends on both lookups, so match the bits that either has read.
        let bits = rounded(max(staticMatch.bits, learned?.match.bits ?? 0), width)
        if destination == key.ipDestination { verdict.mask.includeDestination(prefix: bits) }
        depend(
            on:
                bits < Tag.routeBits(destination.family)
                ? .wideRoutes(router: router.tag) : .routes(router: router.tag, near: destination))
        current.hasSkippedRoute = false
        var chosen = choose(staticMatch, learned, destination, root: root, router)
        if current.hasSkippedRoute { chosen = reconsider(chosen, to: destination, from: index, place) }
        // A provider's address that nothing uses would return to its host.
        if router.hasExits, chosen?.length == 0, isProviderDestination(destination, at: index) { chosen = nil }
        guard let (record, prefixLength) = chosen else {
            if isTracing { note("router", router: port.device, "no route to \(destination)") }
            drop(.noRoute, at: index)
            return unreachable(v4Code: 0, v6Code: 0, at: index, packet)
        }
        switch record.action {
        case .local:
            if !relayUnicast(to: record.port, from: index, packet) { deliverToRouter(index, destination, packet) }
        case .broadcast: drop(.directedBroadcast, at: index)
        case .blackhole:
            if isTracing {
                note(
                    "router", router: port.device,
                    "\(destination) -> \(Prefix(destination, length: prefixLength)) blackhole")
            }
            drop(.blackhole, at: index)
        case .reject:
            if isTracing {
                note(
                    "router", router: port.device,
                    "\(destination) -> \(Prefix(destination, length: prefixLength)) reject")
            }
            drop(.rejected, at: index)
            prohibit(at: index, packet)
        case .forward: forward(record, prefixLength, index, port, packet)
        }
    }

    /// Sends a packet of the router itself by its routes. If that fails, a reply goes back to the MAC that its request came from.
    /// Packets that reply to none have no destination MAC yet.
    mutating func originate(_ index: Int32, _ packet: borrowing SimulatedPacket) {
        let destination = key.ipDestination
        let isReply = key.etherDestination != .zero
        var next: (port: Int32, address: IPAddress)?
        // A client of a published port may have an address that the router routes elsewhere.
        if destination.v6?.isLinkLocal == true || isReply && portRecords[Int(index)].isOutside {
            if !isReply { next = (index, destination) }
        } else if let route = ownRoute(to: destination, from: index) {
            next = (route.port, route.gateway.isUnspecified ? destination : route.gateway)
        }
        if let next, let mac = resolve(next.address, behind: next.port) {
            setMACs(from: next.port, to: mac)
            return leave(next.port, from: -1, packet)
        }
        if verdict.wait != nil { return }
        guard isReply else { return drop(next == nil ? .noRoute : .neighborUnreachable, at: index) }
        leave(index, from: -1, packet)
    }

    /// The route by which a port's router sends packets of its own.
    mutating func ownRoute(to destination: IPAddress, from index: Int32) -> RouteRecord? {
        guard portRecords[Int(index)].isRouter else { return nil }
        let route = lookUpRoute(to: destination, from: index)?.route
        return route?.action == .forward ? route : nil
    }

    /// - Parameter index: any port of the router.
    @inline(never)
    mutating func lookUpRoute(to destination: IPAddress, from index: Int32) -> ChosenRoute? {
        let router = routerRecords[Int(portRecords[Int(index)].device)]
        let root = destination.family == .ipv6 ? router.root6 : router.root4
        let staticMatch = fabric.routing.lookup(destination, root: root)
        let learned = LearnedLookup(fabric, router.tag, destination)
        return choose(staticMatch, learned, destination, root: root, router)
    }

    private mutating func forward(
        _ route: RouteRecord, _ prefixLength: Int, _ index: Int32, _ port: InPlace<PortRecord>,
        _ packet: borrowing SimulatedPacket
    ) {
        verdict.mask.include(.ipTTL)
        let ttl = key.ipTTL
        guard ttl > 1 else {
            drop(.ttlExceeded, at: index)
            return timeExceeded(at: index, packet)
        }
        let destination = key.ipDestination
        let isDirect = route.gateway.high | route.gateway.low == 0
        let next = isDirect ? destination : route.gateway
        if isTracing {
            note(
                "router", router: port.device,
                "\(destination) -> \(Prefix(destination, length: prefixLength)) "
                    + (isDirect ? "connected" : "via \(route.gateway)")
                    + ", port \(fabric.portPaths[Int(route.port)]), ttl \(ttl) -> \(ttl - 1)")
        }
        let router = routerRecords[Int(port.device)]
        let place = FilterContext(inPort: index, outPort: route.port, device: router.tag)
        guard isCheck(from: port) || passes(router.outbound, place, at: index, packet) else { return }
        if router.translation >= 0 {
            guard translateSource(place, toward: next, packet) else { return }
            // Behind a tenant's own SNAT, rules see its result, as for any other client.
            if let client = current.published, key.ipSource != client.address,
                !Transit.isEntry(key.ipSource)
            {
                current.published = nil
            }
        }
        var route = route
        if router.hasExits, prefixLength == 0, portRecords[Int(route.port)].isOutside {
            route.port = exit(insteadOf: route.port)
        }
        if isDirect { verdict.mask.includeDestination(prefix: destination.family.width) }
        guard let mac = resolve(next, behind: route.port) else {
            if verdict.wait != nil { return }
            drop(.neighborUnreachable, at: route.port)
            // Host unreachable for the destination itself, network unreachable for a gateway (RFC 1812 section 5.2.7.1).
            return unreachable(v4Code: isDirect ? 1 : 0, v6Code: 3, at: index, packet)
        }
        current.lastRouterPort = index
        assumed?.lastHop = route.port
        key.ipTTL = ttl - 1
        written.include(.ipTTL)
        setMACs(from: route.port, to: mac)
        if router.translation >= 0, portRecords[Int(route.port)].isOutside {
            if current.translating.externalReply != nil {
                vouchForReply()
            } else if assumed?.role != .reply, isExternalReply(at: PortIndex(route.port)) {
                // The reply to such egress would pass for an external client's request.
                return drop(.foreignSource, at: route.port)
            }
        }
        leave(route.port, from: index, packet)
    }

    /// Addresses the frame from a router's port to its next hop.
    @inline(__always)
    private mutating func setMACs(from port: Int32, to mac: MACAddress) {
        key.etherSource = portRecords[Int(port)].mac
        key.etherDestination = mac
        written.include(.etherSource)
        written.include(.etherDestination)
        headerChanged()
    }

    /// The route for the packet and the length of its prefix. The longest prefix with a usable route wins. If a static and a
    /// learned prefix are equal, the static one does.
    @inline(__always)
    private mutating func choose(
        _ staticMatch: TrieMatch, _ learned: LearnedLookup?, _ destination: IPAddress, root: Int32,
        _ router: InPlace<RouterRecord>
    ) -> (route: RouteRecord, length: Int)? {
        // Most prefixes have one route, for all sources.
        if learned == nil, case let routes = fabric.routing.indices(of: staticMatch), routes.count == 1 {
            let route = fabric.routing.routes[routes.lowerBound]
            if route.sourceLength == 0, route.group == 0,
                route.port < 0 || portRecords[Int(route.port)].attachment != .remote
            {
                return (route, staticMatch.length)
            }
        }
        return search(staticMatch, learned, destination, root: root, router)
    }

    @inline(never)
    private mutating func search(
        _ staticMatch: TrieMatch, _ learned: LearnedLookup?, _ destination: IPAddress, root: Int32,
        _ router: InPlace<RouterRecord>
    ) -> (route: RouteRecord, length: Int)? {
        var (staticMatch, learned) = (staticMatch, learned)
        while true {
            let staticLength = staticMatch.length
            // If no route accepts this source, or no host answers, the next shorter prefix is tried.
            if let (routes, match) = learned.map({ ($0.routes, $0.match) }), match.length > staticLength {
                if let route = choose(routes.nextHops(match), router) { return (route, match.length) }
                learned?.match = routes.lookup(destination, shorterThan: match.length)
            } else {
                if staticLength < 0 { return nil }
                let chosen = choose(fabric.routing.indices(of: staticMatch), to: destination, router)
                if chosen >= 0 { return (fabric.routing.routes[chosen], staticLength) }
                staticMatch = fabric.routing.lookup(destination, root: root, shorterThan: staticLength)
            }
        }
    }

    /// Chooses among the sorted routes of one prefix: a matching group, then the longest source prefix that matches, then the
    /// lowest weight, then by hash. -1: no route is usable.
    @inline(__always)
    private mutating func choose(_ range: Range<Int>, to destination: IPAddress, _ router: InPlace<RouterRecord>) -> Int
    {
        let width = destination.family.width
        var first = -1
        var count = 0
        for index in range {
            let route = fabric.routing.routes[index]
            if first >= 0 {
                let best = fabric.routing.routes[first]
                if route.sourceLength != best.sourceLength || route.weight != best.weight { break }
                if route.ranksEqual(to: best), isAlive(route) { count += 1 }
                continue
            }
            if route.group != 0, !isForSender(route, to: destination, router) { continue }
            if route.sourceLength > 0 {
                let common = key.ipSource.commonPrefix(route.source)
                verdict.mask.includeSource(prefix: rounded(min(common + 1, Int(route.sourceLength)), width))
                if common < Int(route.sourceLength) { continue }
            }
            guard isAlive(route) else { continue }
            first = index
            count = 1
        }
        return count <= 1 ? first : share(first, range, isNear: router.prefersNear)
    }

    /// Shares flows among routes of equal cost by rendezvous hashing: each flow takes the route with the highest rank. Adding or
    /// removing a route moves only the flows that have to move, and all hosts choose alike.
    ///
    /// - Parameter isNear: whether routes by ports of this host rank above all others.
    private mutating func share(_ first: Int, _ range: Range<Int>, isNear: Bool) -> Int {
        if let back = routeToEdge(among: first..<range.upperBound) { return back }
        let spread = spreadHash(among: first..<range.upperBound)
        if spread == nil, let sharingRouter = current.sharingRouter,
            let noted = notedNextHop(first..<range.upperBound, router: sharingRouter),
            isAlive(fabric.routing.routes[noted])
        {
            return noted
        }
        let hash = spread ?? flowHash()
        let best = fabric.routing.routes[first]
        if let choices {
            let equal = (first..<range.upperBound).filter { [fabric] in fabric.routing.routes[$0].ranksEqual(to: best) }
            return equal[choices.pick(among: equal.count)]
        }
        var winner = first
        var rank: UInt64 = 0
        for index in first..<range.upperBound {
            let route = fabric.routing.routes[index]
            if route.sourceLength != best.sourceLength || route.weight != best.weight { break }
            guard route.ranksEqual(to: best), isAlive(route) else { continue }
            var score = self.rank(of: index, hash)
            if isNear { score = score >> 1 | (leavesHere(route) ? 1 << 63 : 0) }
            if score > rank {
                rank = score
                winner = index
            }
        }
        return winner
    }

    /// Whether a route's port, or the declared port of its gateway, is on this host.
    private mutating func leavesHere(_ route: RouteRecord) -> Bool {
        guard route.port >= 0 else { return false }
        let port = portRecords[Int(route.port)]
        guard port.attachment == .peer, case let link = portRecords[Int(port.peer)], !link.isRouter else {
            return port.attachment == .local
        }
        depend(on: bridgeRecords[Int(link.device)].stationsTag)
        let gateway = declaredNeighbor(bridge: link.device, vlan: link.vlan, address: route.gateway)
        return gateway.map { portRecords[Int($0.owner)].attachment == .local } ?? false
    }

    /// The rank of a route for a flow, a hash of both.
    mutating func rank(of route: Int, _ hash: UInt64) -> UInt64 {
        mix(hash ^ fabric.routing.routes[route].identity, 0xa076_1d64_78bd_642f)
    }

    /// Identifies the packet's flow, the same on every host. The verdict then matches all fields that it is made of.
    mutating func flowHash() -> UInt64 {
        _ = obstruct(.equalRoutes)
        verdict.mask.includeSource(prefix: 128)
        verdict.mask.includeDestination(prefix: 128)
        verdict.mask.include(.ipProtocol)
        verdict.mask.include(.ipFragment)
        if key.ipFragment == FragmentKind.none, hasPorts {
            verdict.mask.include(.sourcePort)
            verdict.mask.include(.destinationPort)
        }
        return flowHash(of: key)
    }

    /// The same for any header, without matching its fields.
    mutating func flowHash(of key: FlowKey) -> UInt64 {
        var hash = mix(key.words[11] ^ key.words[13], key.words[12] &+ key.words[14] ^ 0xe703_7ed1_a0b4_28db)
        hash = mix(hash ^ UInt64(key.ipProtocol), 0x9e37_79b9_7f4a_7c15 ^ key.words[13])
        // All fragments of a packet must take one path, and only the first has ports.
        if key.ipFragment == FragmentKind.none, hasPorts {
            hash = mix(hash ^ UInt64(key.sourcePort) << 16 ^ UInt64(key.destinationPort), 0x8ebc_6af0_9c88_c6e3)
        }
        return hash
    }

    var hasPorts: Bool {
        mutating get {
            key.ipProtocol == IPProtocol.tcp || key.ipProtocol == IPProtocol.udp || key.ipProtocol == IPProtocol.sctp
        }
    }

    /// Rounds the number of matched prefix bits up, to 8 bits for IPv4 and 16 for IPv6, so that many routes lead to few masks.
    /// Matching more bits than needed is sound, matching fewer isn't.
    @inline(__always)
    mutating func rounded(_ bits: Int, _ width: Int) -> Int {
        width == 32 ? min(32, (bits + 7) & ~7) : min(128, (bits + 15) & ~15)
    }
}
