// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Packets of tracked connections on their receiver's host.
extension Simulator {
    /// The conntrack step, a lookup or a commit, that a packet takes in its receiver's zone.
    ///
    /// - Parameter host: the number that identifies the sender's host, taken from its entry address.
    mutating func arrivalStep(
        _ kind: TunnelKeys.Tracked, _ key: FlowKey, at port: PortIndex, _ zone: UInt16, from host: UInt16
    ) -> TrackingStep {
        let record = portRecords[Int(port.value)]
        switch kind {
        case .reply: return .lookUp(TrackingPass(.reply, zone: zone))
        case .published: return .lookUp(TrackingPass(.published, zone: zone, entryHost: host))
        case .reserved: return .lookUp(TrackingPass(.reserved, zone: zone, entryHost: host))
        case .edge: return .lookUp(TrackingPass(.edge, zone: zone, entryHost: host))
        case .request, .translated, .shared:
            guard kind != .shared, !state.isRestoring(record.tunnelKey), state.hasRoomForEntries(of: record.tenant)
            else {
                return .lookUp(TrackingPass(.request, zone: zone, entryHost: host))
            }
            return serverCommit(key, in: zone, claimant: kind == .request ? 0 : TrackingLabel.portClaimant)
        }
    }

    private mutating func serverCommit(_ key: FlowKey, in zone: UInt16, claimant: UInt32) -> TrackingStep {
        var label = TrackingLabel(claimant: claimant)
        label.isDNS = isDNS(key)
        return .commit(TrackingCommit(zone: zone, label, for: key))
    }

    /// The port that a packet marked as a reply is for, if the lookup in that port's zone found no entry, or the port has no
    /// zone. The node may then have to query other hosts for the connection's state before it delivers or drops the packet.
    package mutating func portOfUnknownReply(_ key: FlowKey) -> PortIndex? {
        if let pass = key.trackingPass {
            guard pass.kind == .reply, key.trackingMatch == nil else { return nil }
            return scope.ports[pass.zone].flatMap(fabric.port)
        }
        let tunnelKey = UInt32(truncatingIfNeeded: key.tunnelID) & ~TunnelKeys.sentOn
        guard tunnelKey & TunnelKeys.Tracked.mask == TunnelKeys.Tracked.reply.rawValue,
            let port = fabric.port(ofTrackedKey: tunnelKey),
            portRecords[Int(port.value)].attachment == .local, scope.zones[fabric.tag(port)] == nil
        else { return nil }
        return port
    }

    /// Simulates a tunnel packet whose key has a mark (``TunnelKeys/Tracked``), which says how to track the packet in its egress
    /// port's zone.
    mutating func arriveTracked(_ packet: borrowing SimulatedPacket, at index: PortIndex, key tunnelKey: UInt32) {
        let port = portRecords[Int(index.value)]
        let kind = TunnelKeys.Tracked(rawValue: (tunnelKey ^ port.tunnelKey) & TunnelKeys.Tracked.mask) ?? .request
        includeArrival()
        if TunnelKeys.isReturned(tunnelKey) { return reportCollision(at: index, kind) }
        let host = scope.entryHosts[IPAddress(high: key.tunnelSourceWords.0, low: 0, family: .ipv4)]
        if kind == .edge, host == nil || scope.zones[port.tag] == nil || !key.isTrackable, !removeEdgeHeader() {
            return
        }
        // If the port has moved, this host relays the packet, and the new host takes this host for its sender. A collision
        // check there would name the wrong claimant. So mark a request that needs one as a reply, which the new host looks up
        // but never commits.
        let relayed = TunnelKeys.Tracked.reply.rawValue
        arrive(
            packet, at: index.value, key: kind.isArbitrated ? tunnelKey ^ kind.rawValue | relayed : tunnelKey)

        if kind == .reserved || kind == .request, key.ipFragment == FragmentKind.first {
            return arriveFragmented(at: index, kind, from: host)
        }
        guard verdict.outputs.first?.destination == .local(index), key.isTrackable else { return }
        guard let zone = scope.zones[port.tag] else {
            if kind == .reply { deliverWithoutEntry(packet, to: index) }
            return
        }
        let step = arrivalStep(kind, key, at: index, zone, from: host?.number ?? 0)
        if case .lookUp(let pass) = step, pass.kind.isRequest {
            verdict.mask.bits.tunnelSourceWords.0 = 0xffff_ffff << 32
            if host == nil { return }
        }
        verdict.tracking = Tracking(atReceiver: step, isPermanent: true)
    }

    mutating func includeArrival() {
        for field in [FlowField.inPort, .recirculationID, .etherType] { verdict.mask.include(field) }
        if key.etherType == EtherType.ipv4 || key.etherType == EtherType.ipv6 {
            verdict.mask.include(.ipProtocol)
            verdict.mask.include(.ipFragment)
        }
        verdict.mask.include(key.trackingPass == nil ? .tunnelID : .trackedState)
        if key.trackingPass?.isRepeated == true { verdict.isCacheable = false }
        depend(on: TrackingScope.tag)
    }

    /// Simulates a packet that was looked up in its receiver's zone.
    @inline(never)
    mutating func simulateLookedUp(_ packet: borrowing SimulatedPacket, _ pass: TrackingPass) {
        let port = scope.ports[pass.zone].flatMap(fabric.port)
        if let port, pass.kind == .commit || pass.kind == .verify { return simulateAttempt(packet, pass, at: port) }
        let match = packet.key.trackingMatch
        var copies: CopiesAfterNAT?
        if let port, let match, scope.hasMirrors, pass.kind == .reply, match.isReply {
            copies = copiesAfterNAT(of: packet.key, to: port, match.label)
        }
        begin(packet)
        defer { finish() }
        includeArrival()
        guard let port else {
            (verdict.isCacheable, verdict.drop) = (false, .notHere)
            return
        }
        depend(on: fabric.tag(port))
        if pass.kind.isRequest { return deliverRequest(to: port, pass) }
        guard let match else {
            if state.isRestoring(portRecords[Int(port.value)].tunnelKey) { return awaitRestore(of: port) }
            return deliverWithoutEntry(packet, to: port)
        }
        let isShared = isOnSharedBridge(port)
        if isShared, match.label.isClient {
            verdict.mask.include(.etherSource)
            verdict.mask.include(.trackedNextHop)
            guard key.etherSource == match.label.nextHopMAC else { return drop(.foreignSource, at: port.value) }
        }
        // Deliver a reply that matches a client's entry, and also a packet in the request direction of a server's entry. The
        // latter is marked as a reply if both ends have a server's entry, because each has once received a packet as a request.
        guard match.label.isClient == match.isReply else { return drop(.filtered, at: port.value) }
        if !match.label.isClient {
            // This may be a request that the port's previous host has relayed, marked as a reply. It doesn't name its claimant,
            // so it could belong to another connection with the entry's tuple. Match only this tuple, and drop the packet while
            // two colliding connections have records for it.
            for field in [FlowField.sourcePort, .destinationPort] { verdict.mask.include(field) }
            verdict.mask.includeSource(prefix: 128)
            verdict.mask.includeDestination(prefix: 128)
            if state.hasRivalRecords(of: key.tuple.reversed, sentBy: fabric.trackingID(of: port)) {
                return refuse(.notCaughtUp)
            }
        }
        let isExternal = match.label.isClient && isExternalReply(at: port)
        if isExternal { vouchForReply() }
        let isOwn = emitReply(at: port)
        if let copies { add(copies) }
        verdict.tracking = Tracking(
            isPermanent: isOwn && !isShared && !isExternal && copies == nil && match.label.isClient)
    }

    /// Delivers a request after the lookup in its server's zone, or returns it to its sender's host after a collision. For
    /// example, a client may use one source port toward two hosts' published ports that lead to one server. Each host sees only
    /// one of the connections, so only the server's zone can notice that their tuples are equal.
    private mutating func deliverRequest(to port: PortIndex, _ pass: TrackingPass) {
        verdict.mask.include(.trackedPeer)
        let (record, label) = (portRecords[Int(port.value)], key.trackingMatch?.label)
        let sender = pass.claimant(of: key)
        // A request from an edge without NAT never collides: an equal tuple is the same connection, which has changed its edge.
        let isPlain = pass.kind == .edge && !EdgeHeader(key.etherSource).hasNAT
        if pass.kind == .edge { verdict.mask.include(.trackedTarget) }
        var tracking = Tracking(isPermanent: pass.kind != .edge)
        var continuesRows = false
        if isPlain, label?.isReservation == true {
            readFlags()
            continuesRows = !key.isSYN
        }
        // Whether the entry that was found is this request's own connection, rather than a collision. It may be a client's
        // entry: if both ends open the connection at the same time, each has one, and receives the other's packets as requests.
        let isOwn = label.map {
            $0.isClient ? pass.kind == .request || pass.kind == .edge : $0.claimant == sender || continuesRows
        }
        if isOwn != true {
            if state.isRestoring(record.tunnelKey) { return awaitRestore(of: port) }
            if label != nil, key.isSYN, state.isReconnect(key.tuple, to: fabric.trackingID(of: port), claimant: sender)
            {
                (verdict.isCacheable, tracking.task) = (false, .removeServerEntry)
            } else if label != nil, !isPlain {
                let known = state.record(of: key.tuple.reversed, sentBy: fabric.trackingID(of: port))?.value
                let claimant = known?.claimant
                // The entry has another claimant, but may be stale. A record that names the sender proves that only if its
                // connection is answered, because the colliding datagram itself may have caused an unanswered record.
                let isOwner = claimant == sender && known?.phase.isAnswered == true
                // Return a SYN, or a datagram without that proof, for another source port. Also return a request that rows have
                // translated, unless a record names rows as the claimant. Those rows may stem from a stray TCP segment, which
                // must not displace the entry of a connection that is too new to have a record.
                if key.isSYN || key.ipProtocol == IPProtocol.udp && !isOwner
                    || pass.kind == .reserved && claimant != sender
                {
                    return sendBack(from: port, pass)
                }
                verdict.isCacheable = false
                guard claimant ?? sender == sender else { return drop(.filtered, at: port.value) }
                tracking.task = .removeServerEntry
            } else if label == nil, !state.hasRoomForEntries(of: record.tenant) {
                return refuse(for: Shortage(.conntrack, of: record.tenant), of: ConnectionOwner(tenant: record.tenant))
            }
            tracking.atReceiver = serverCommit(key, in: pass.zone, claimant: sender)
        }
        if pass.kind == .edge, !removeEdgeHeader() { return }
        emit(.local(port))
        verdict.tracking = tracking
    }

    mutating func sendBack(from port: PortIndex, _ pass: TrackingPass) {
        let kind: TunnelKeys.Tracked =
            switch pass.kind {
            case .published: .published
            case .reserved: .reserved
            case .edge: .edge
            case .request, .sent, .reply, .commit, .verify: .shared
            }
        if pass.entryHost == scope.ownEntryNumber { return reportCollision(at: port, kind) }
        verdict.isCacheable = false
        let name = scope.entryHosts.values.first { $0.number == pass.entryHost }?.name
        guard let host = fabric.hostNames.firstIndex(where: { $0 == name }) else {
            return drop(.noTunnel, at: port.value)
        }
        let key = portRecords[Int(port.value)].tunnelKey | kind.rawValue | TunnelKeys.sentOn
        emit(.remote(HostIndex(Int32(host)), key: key))
    }

    private mutating func reportCollision(at server: PortIndex, _ kind: TunnelKeys.Tracked) {
        (verdict.isCacheable, verdict.tracking) = (false, Tracking(task: .changeSourcePort(server: server, kind)))
    }

    /// Simulates sending a request to its server again, after the server's zone has returned it because of a collision.
    package mutating func simulateResent(
        _ packet: borrowing SimulatedPacket, as kind: TunnelKeys.Tracked, from sourcePort: UInt16, to server: PortIndex
    ) {
        begin(packet)
        verdict.isCacheable = false
        if sourcePort == key.sourcePort, key.ipTTL > 1 {
            key.ipTTL -= min(key.ipTTL - 1, 4)
            written.include(.ipTTL)
            headerChanged()
        }
        setSource(key.ipSource, port: sourcePort)
        leaveBehindServices(server.value, portRecords[Int(server.value)], packet)
        if let delivery = soleDelivery {
            var tracking = Tracking()
            addArrival(kind, delivery, &tracking)
            verdict.tracking = tracking
        }
        finish()
    }

    private var readsNoState: Bool { mutating get { verdict.missed.isEmpty && verdict.translations.isEmpty } }

    /// Decides on a packet that is marked as a reply, but has no entry at its receiver. It is delivered if rows own its
    /// connection, or if the rules would allow it without state. That happens when two UDP peers use fixed ports, and the
    /// receiver's entry has expired while the sender's is still in use.
    private mutating func deliverWithoutEntry(_ packet: borrowing SimulatedPacket, to port: PortIndex) {
        let reply = packet.key
        var request = reply.reply
        // Simulate the reverse packet, a request, to find the connection's rows. Address it to this edge's own MAC: a reply on
        // a detour has the source MAC of the edge where it will leave, and the router wouldn't accept that MAC here.
        if fabric.isNamedEdge(port, hasNAT: false) { request.etherDestination = portRecords[Int(port.value)].mac }
        walk(SimulatedPacket(request), at: port)
        var found = verdict
        let isKnown =
            isKnownConnection && verdict.translations.allSatisfy { $0.original == $0.reply.reversed || $0.fitsLoan }
        var isAllowed = isKnown
        if !isKnown, let router = routerOfMovedReply(reply.tuple, to: port) {
            found.missed = [.translation(reply.tuple, zone: router)]
        } else if !isKnown, let peer = soleDelivery {
            // Check whether the rules allow the packet without state, by simulating it from its sender's port. An unconfirmed
            // reply doesn't say by which edge it came in, so the rules must allow it from every edge that it could have used.
            let isUnconfirmed = mayBeUnconfirmedReply(peer.key.reply, at: peer.port)
            let mayLackState = isUnconfirmed && verdict.translations.isEmpty || reply.ipProtocol == IPProtocol.udp
            let isStatelessRequest = readsNoState
            isAllowed = mayLackState || isStatelessRequest
            for edge in [peer.port] + (isUnconfirmed ? fabric.failoverPeers(of: peer.port) : []) where isAllowed {
                var sent = peer.key.reply
                if isUnconfirmed { sent.etherDestination = portRecords[Int(edge.value)].mac }
                walk(SimulatedPacket(sent), at: edge)
                found.tags += verdict.tags
                let back = soleDelivery
                let isSameWay = back?.port == port && back?.key.etherSource == reply.etherSource
                // If neither direction meets a stateful rule or NAT, the connection's entries only remember its ECMP route. A
                // missing entry is then no reason to drop the reply.
                let needsNoEntry =
                    isStatelessRequest && readsNoState
                    && (isSameWay || fabric.failoverPeers(of: port).contains { $0 == back?.port })
                isAllowed = back?.key.tuple == reply.tuple && (mayLackState && isSameWay || needsNoEntry)
            }
        }

        begin(packet)
        includeArrival()
        for field in [FlowField.etherSource, .etherDestination, .sourcePort, .destinationPort] {
            verdict.mask.include(field)
        }
        verdict.mask.includeSource(prefix: 128)
        verdict.mask.includeDestination(prefix: 128)
        readFlags()
        (verdict.tags, verdict.connectionTags) = (found.tags, found.connectionTags)
        guard found.wait == nil else { return (verdict.wait, verdict.packets) = (found.wait, found.packets) }
        guard isAllowed else {
            verdict.missed = found.missed
            return drop(.filtered, at: port.value)
        }
        verdict.connections = (isKnown ? found.connections : []).map {
            ConnectionUse(zone: $0.zone, tuple: $0.tuple.reversed, isNew: false, isReturn: !$0.isReturn)
        }
        // Rows own this connection, but a loan's flow has translated the reply without reading them. Count the reply as a use
        // of the translation row here, or that row would never see the connection's replies.
        for var use in isKnown ? found.translations.filter(\.fitsLoan) : [] {
            use.isReturn = true
            verdict.translations.append(use)
        }
        _ = emitReply(at: port)
    }
}
