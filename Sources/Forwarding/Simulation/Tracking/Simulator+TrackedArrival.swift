// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Packets of tracked connections on their receiver's host.
extension Simulator {
    /// The conntrack step, a lookup or a commit, that a packet takes in its receiver's zone.
    ///
    /// - Parameter host: the ``TrackingScope/EntryHost/number`` of the sender's host.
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

    /// The port that a reply is for, if no entry has accepted the reply. Such a packet may have to wait for state.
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

    /// Simulates a packet from a tunnel whose key is a port's tunnel key plus a ``TunnelKeys/Tracked`` mark.
    mutating func arriveTracked(_ packet: borrowing SimulatedPacket, at index: PortIndex, key tunnelKey: UInt32) {
        let port = portRecords[Int(index.value)]
        let kind = TunnelKeys.Tracked(rawValue: (tunnelKey ^ port.tunnelKey) & TunnelKeys.Tracked.mask) ?? .request
        includeArrival()
        if scope.isAllowed, TunnelKeys.isReturned(tunnelKey) { return reportCollision(at: index, kind) }
        let host = scope.entryHosts[IPAddress(high: key.tunnelSourceWords.0, low: 0, family: .ipv4)]
        if kind == .edge, host == nil || scope.zones[port.tag] == nil || !key.isTrackable, !removeEdgeHeader() {
            return
        }
        // If the port has moved, relay a request that needs a collision check marked as a reply, so that the new host delivers it
        // only to an existing entry. That host would otherwise mistake this host for the request's sender.
        let relayed = scope.hasRecords ? TunnelKeys.Tracked.reply.rawValue : 0
        arrive(
            packet, at: index.value, key: kind.isArbitrated ? tunnelKey ^ kind.rawValue | relayed : tunnelKey)

        if kind == .reserved || kind == .request, key.ipFragment == FragmentKind.first, scope.hasRecords {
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

    private mutating func includeArrival() {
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
        // Accept a reply for a client's entry, and also a packet in the request direction of a server's entry. Both ends have a
        // server's entry if each of them once took the other for the client.
        guard match.label.isClient == match.isReply else { return drop(.filtered, at: port.value) }
        if !match.label.isClient {
            // This may be a request that the port's previous host has relayed, which doesn't name its claimant. So match this one
            // connection, and refuse the packet while rival records have its tuple.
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

    /// Delivers a request after the lookup in its server's zone, or returns it to its sender's host after a collision. Only this
    /// zone can notice that a client uses one source port toward two owners, such as two hosts' published ports, that lead to one
    /// server.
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
        // A client's entry can also accept a request, because both ends have one after a simultaneous open.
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
                // Only an answered connection's record proves that the sender owns the tuple. An unanswered one may be the record
                // of the colliding datagram itself.
                let isOwner = claimant == sender && known?.phase.isAnswered == true
                if key.isSYN || key.ipProtocol == IPProtocol.udp && !isOwner
                    || pass.kind == .reserved && claimant ?? sender != sender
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
            case .request, .sent, .reply: .shared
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

    /// Decides on a reply whose client has no entry. It is delivered if rows own the connection, or if the rules allow the packet
    /// anyway, as when two UDP peers with fixed ports keep one end's entry alive after the other end's is gone.
    private mutating func deliverWithoutEntry(_ packet: borrowing SimulatedPacket, to port: PortIndex) {
        let reply = packet.key
        var request = reply.reply
        // Address the simulated request to this edge's own MAC, because a reply on a detour carries the MAC of another edge.
        if fabric.isNamedEdge(port, hasNAT: false) { request.etherDestination = portRecords[Int(port.value)].mac }
        walk(SimulatedPacket(request), at: port)
        var found = verdict
        let isKnown =
            isKnownConnection && verdict.translations.allSatisfy { $0.original == $0.reply.reversed || $0.isLent }
        var isAllowed = isKnown
        if !isKnown, let router = routerOfMovedReply(reply.tuple, to: port) {
            found.missed = [.translation(reply.tuple, zone: router)]
        } else if !isKnown, let peer = soleDelivery {
            // An unconfirmed reply doesn't say by which edge it came in, so simulate it from each possible edge. All must allow
            // it.
            let isUnconfirmed = mayBeUnconfirmedReply(peer.key.reply, at: peer.port)
            let mayLackState = isUnconfirmed && verdict.translations.isEmpty || reply.ipProtocol == IPProtocol.udp
            let isStatelessRequest = scope.tracksEqualRoutes && readsNoState
            isAllowed = mayLackState || isStatelessRequest
            for edge in [peer.port] + (isUnconfirmed ? fabric.failoverPeers(of: peer.port) : []) where isAllowed {
                var sent = peer.key.reply
                if isUnconfirmed { sent.etherDestination = portRecords[Int(edge.value)].mac }
                walk(SimulatedPacket(sent), at: edge)
                found.tags += verdict.tags
                let back = soleDelivery
                let isSameWay = back?.port == port && back?.key.etherSource == reply.etherSource
                // A connection without firewall or NAT state has entries only to choose its route, so allow its replies without
                // one.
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
        // A loan's flow has translated the reply without using rows, so report the reply as a use of the translation row here.
        for var use in isKnown ? found.translations.filter(\.isLent) : [] {
            use.isReturn = true
            verdict.translations.append(use)
        }
        _ = emitReply(at: port)
    }
}
