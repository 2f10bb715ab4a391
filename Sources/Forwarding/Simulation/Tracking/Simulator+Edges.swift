// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Wire

/// Connections that come in by an edge that is a router's port, such as an uplink. That edge's entry owns the connection, and the
/// server's entry names the edge. Among routes of equal cost, replies take the route to that edge, so ECMP costs no upcalls. A
/// reply that has to leave by another edge first makes a detour through the owning edge, whose entry must see it.
extension Simulator {
    /// Replaces the source MAC of the last simulated request with an ``EdgeHeader``, which tells the server's host by which edge
    /// the request came in. Returns false if a port's tunnel key doesn't fit into that header.
    mutating func addEdgeHeader(_ edge: PortIndex, lastHop: Int32?, _ delivery: Delivery) -> Bool {
        guard let lastHop, case let hop = portRecords[Int(lastHop)],
            (1...TrackingLabel.peerMask).contains(hop.tunnelKey)
        else { return false }
        key = delivery.key
        key.etherSource =
            EdgeHeader(
                edge: portRecords[Int(edge.value)].tunnelKey, lastHop: hop.tunnelKey,
                hasNAT: !verdict.translations.isEmpty
            ).mac
        headerChanged()
        verdict.outputs[0].header = headerNow()
        return true
    }

    /// Restores a request's source MAC, which has carried the ID of its edge (an ``EdgeHeader``), to the MAC of the last router
    /// port on its path. Returns false, and drops the request, if this host doesn't know that port yet.
    mutating func removeEdgeHeader() -> Bool {
        verdict.mask.include(.etherSource)
        guard let hop = fabric.port(ofKey: EdgeHeader(original.etherSource).lastHop) else {
            refuse(.unknownKey)
            return false
        }
        depend(on: fabric.tag(hop))
        key.etherSource = portRecords[Int(hop.value)].mac
        written.include(.etherSource)
        headerChanged()
        return true
    }

    /// The static route that leads a reply back to its edge.
    mutating func routeToEdge(among routes: Range<Int>) -> Int? {
        guard let edge = assumed?.edge.flatMap(fabric.port(ofKey:)),
            let route = soleRoute(by: edge.value, among: routes)
        else { return nil }
        trackRoute()
        return isAlive(fabric.routing.routes[route]) ? route : nil
    }

    /// Notes that the packet has a choice among static ECMP routes, so that its connection gets entries even without a
    /// firewall or NAT. The server's entry names the edge where requests came in, so replies can take the route back to that
    /// edge without a row that pins the next hop.
    mutating func trackRoute() {
        readAssumption()
        assumed?.tracksRoute = true
    }

    /// The route through `port` that has the same cost as the first of `routes`; `nil` unless there is exactly one.
    mutating func soleRoute(by port: Int32, among routes: Range<Int>) -> Int? {
        let found = routes.filter { isEqual($0, routes.lowerBound) && fabric.routing.routes[$0].port == port }
        return found.count == 1 ? found[0] : nil
    }

    /// The learned route that leads a reply back to its edge. If that uplink has several next hops, bits of the client's TCP or
    /// UDP port select one.
    mutating func routeToEdge(
        among nextHops: ArraySlice<LearnedNextHop>, _ router: InPlace<RouterRecord>, mustBeLocal: Bool
    ) -> RouteRecord? {
        guard let edge = assumed?.edge.flatMap(fabric.port(ofKey:))?.value,
            !mustBeLocal || portRecords[Int(edge)].attachment == .local
        else { return nil }
        let own = nextHops.filter { port(of: $0, router) == edge }
        if own.isEmpty { return nil }
        // Choose by bits 1 to 4 of the client's port, so that 16 flows cover all ports. Bit 0 would spread replies unevenly,
        // because Linux prefers even source ports.
        let bits: UInt16 = own.count > 1 ? 0x1e : 0
        verdict.mask.bits.destinationPort |= bits
        return RouteRecord(own[Int(key.destinationPort & bits) / 2 % own.count], port: edge)
    }

    /// The bits of the TCP or UDP port numbers that the fast path hashes for ECMP. A flow must match every hashed bit, so few
    /// bits mean few flows. Bit 0 would add flows but little spread, because Linux prefers even source ports.
    static let spreadBits: UInt16 = 0x1e

    /// An ECMP hash of the source address and a few bits of the port numbers, so that one flow serves many connections. Returns
    /// `nil` if rows have owned the connection from its start: it then uses the hash of its whole tuple. A connection that was
    /// handed over keeps this hash, so that its route doesn't change.
    mutating func spreadHash() -> UInt64? {
        let wasHandedOver =
            original.trackingMatch.map {
                $0.label.isClient && !$0.isReply && $0.label.target != TrackingLabel.rowsTarget
            }
            == true
            && !verdict.translations.contains(where: \.keepsSource)
        guard assumed != nil || wasHandedOver || tracesSpreadRoute, original.isTrackable else { return nil }
        assumed?.isSpread = true
        let bits = Self.spreadBits
        verdict.mask.includeSource(prefix: 128)
        verdict.mask.include(.ipProtocol)
        verdict.mask.include(.ipFragment)
        // Make the flow match the hashed port bits, because they choose the route. An unconfirmed reply needs no such match:
        // it may come in by any edge, so it doesn't matter which ECMP route its request would take.
        if assumed?.isUnconfirmed != true {
            verdict.mask.bits.sourcePort |= bits
            verdict.mask.bits.destinationPort |= bits
        }
        // With a lent block, hash the client's source port from before SNAT. Conntrack chooses the SNAT port, so a simulation
        // may have only a stand-in for it, and hashing that could give one connection's packets different routes.
        let hasLentPort = assumed?.lentTarget != nil || original.trackingMatch?.label.hasLentPort == true
        let ports =
            UInt64((hasLentPort ? original.sourcePort : key.sourcePort) & bits) << 16
            | UInt64(key.destinationPort & bits)
        let source = mix(key.words[11] ^ 0xe703_7ed1_a0b4_28db, key.words[12] ^ 0x9e37_79b9_7f4a_7c15)
        return mix(source ^ ports, 0x8ebc_6af0_9c88_c6e3)
    }

    /// The fast path's ECMP hash, which reads only a few bits of the port numbers, for static routes. Returns `nil` unless each
    /// route leaves by a different edge, because an entry can store a connection's edge, but only a row can store its next hop.
    mutating func spreadHash(among routes: Range<Int>) -> UInt64? {
        guard assumed != nil || original.trackingMatch != nil || tracesSpreadRoute else { return nil }
        for index in routes where index == routes.lowerBound || isEqual(index, routes.lowerBound) {
            let port = fabric.routing.routes[index].port
            guard port >= 0, portRecords[Int(port)].attachment != .peer, soleRoute(by: port, among: routes) != nil
            else { return nil }
        }
        assumed?.isSpreadOverStaticRoutes = true
        trackRoute()
        return spreadHash()
    }

    // MARK: - Detours

    /// Whether replies can make a detour through `edge`, whose entry must see them, and then leave by `exit`. A reply on a
    /// detour has the exit's MAC as its source, and `edge` forwards it to the first of its router's other edges with that
    /// MAC. So that port must be `exit`, and `edge` must have a different MAC.
    mutating func mayDetour(by edge: PortIndex, to exit: PortIndex) -> Bool {
        portRecords[Int(edge.value)].isRouter
            && self.exit(from: edge, withMAC: portRecords[Int(exit.value)].mac) == exit
    }

    private mutating func exit(from edge: PortIndex, withMAC mac: MACAddress) -> PortIndex? {
        if portRecords[Int(edge.value)].mac == mac { return nil }
        return fabric.failoverPeers(of: edge).first { fabric.ports[Int($0.value)].mac == mac }
    }

    /// Whether the router prefers local uplinks (`prefersNear`), so that the server's host sends replies by its own uplink rather
    /// than through a tunnel to `edge`.
    mutating func prefersOwnUplink(_ server: PortIndex, to edge: PortIndex) -> Bool {
        let (own, port) = (portRecords[Int(server.value)].record, portRecords[Int(edge.value)].record)
        func isOnServersHost(_ other: PortRecord) -> Bool {
            (other.attachment, other.host) == (own.attachment, own.host)
        }
        return port.isRouter && routerRecords[Int(port.device)].prefersNear && !isOnServersHost(port)
            && fabric.failoverPeers(of: edge).contains { isOnServersHost(fabric.ports[Int($0.value)]) }
    }

    /// Redirects the last simulated reply to the edge where its connection came in. Returns an obstacle if that detour is
    /// impossible.
    mutating func detour(_ delivery: inout Delivery, from server: PortIndex, by edge: PortIndex) -> TrackingObstacle? {
        let port = portRecords[Int(edge.value)]
        verdict.tags.append(port.tag)
        guard port.isEnabled, port.attachment == .local || port.attachment == .remote && port.host >= 0 else {
            return .lostEdge
        }
        guard mayDetour(by: edge, to: delivery.port), !prefersOwnUplink(server, to: edge) else { return .asymmetric }
        verdict.outputs[0].destination = .local(edge)
        if port.attachment == .remote {
            let host = fabric.hosts[Int(port.host)]
            verdict.tags += [host.tag, .path(host: host.tag)]
            guard host.isReachable, state.canReach(host.tag) else { return .lostEdge }
            verdict.outputs[0].destination = .remote(HostIndex(port.host), key: port.tunnelKey)
        }
        delivery.port = edge
        return nil
    }

    /// Outputs a reply that the entry at `port` has accepted. Returns false if the reply is on a detour, and so leaves by another
    /// edge.
    mutating func emitReply(at port: PortIndex) -> Bool {
        if portRecords[Int(port.value)].isRouter, !portRecords[Int(port.value)].isOutside {
            verdict.mask.include(.etherSource)
            if let exit = exit(from: port, withMAC: key.etherSource) {
                let record = portRecords[Int(exit.value)]
                depend(on: record.tag)
                if record.attachment == .local {
                    emit(.local(exit))
                } else if record.host >= 0 {
                    depend(on: fabric.hosts[Int(record.host)].tag)
                    emit(.remote(HostIndex(record.host), key: record.tunnelKey))
                }
                return false
            }
        }
        emit(.local(port))
        return true
    }
}
