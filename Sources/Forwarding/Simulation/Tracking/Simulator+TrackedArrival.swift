// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Packets of tracked connections on their receiver's host.
extension Simulator {
    mutating func arrivalStep(_ kind: TunnelKeys.Tracked, _ key: FlowKey, in zone: UInt16, entryHost: UInt16)
        -> TrackingStep
    {
        switch kind {
        case .reply: .lookUp(TrackingPass(.reply, zone: zone))
        case .published: .lookUp(TrackingPass(.published, zone: zone, entryHost: entryHost))
        case .request: serverStep(key, in: zone, entryHost: 0)
        }
    }

    private mutating func serverStep(_ key: FlowKey, in zone: UInt16, entryHost: UInt16) -> TrackingStep {
        if scope.isFull { return .follow(zone: zone) }
        var label = TrackingLabel(isClient: false, peer: UInt32(entryHost))
        label.isDNS = isDNS(key)
        return .commit(TrackingCommit(zone: zone, label, for: key))
    }

    /// The port that a reply is for, if no entry has accepted the reply. Such a packet may have to wait for rows.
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

    /// Simulates a packet that arrived under a port's key with ``TunnelKeys/Tracked``.
    mutating func arriveTracked(_ packet: borrowing SimulatedPacket, at index: PortIndex, key tunnelKey: UInt32) {
        let port = portRecords[Int(index.value)]
        let kind = TunnelKeys.Tracked(rawValue: (tunnelKey ^ port.tunnelKey) & TunnelKeys.Tracked.mask) ?? .request
        includeArrival()
        if scope.isAllowed, TunnelKeys.isReturned(tunnelKey) { return reportCollision(at: index) }
        // A host that relays the request would be taken for the one that published the port.
        arrive(at: index.value, key: kind == .published ? tunnelKey ^ kind.rawValue : tunnelKey)
        guard verdict.outputs.first?.destination == .local(index), key.isTrackable else { return }
        guard let zone = scope.zones[port.tag] else {
            if kind == .reply { deliverByRows(packet, to: index) }
            return
        }
        var entryHost: UInt16 = 0
        if kind == .published {
            verdict.mask.bits.tunnelSourceWords.0 = 0xffff_ffff << 32
            guard let host = scope.entryHosts[IPAddress(high: key.tunnelSourceWords.0, low: 0, family: .ipv4)] else {
                return
            }
            entryHost = host.number
        }
        verdict.tracking = Tracking(
            atReceiver: arrivalStep(kind, key, in: zone, entryHost: entryHost), isPermanent: true)
    }

    private mutating func includeArrival() {
        for field in [FlowField.inPort, .recirculationID, .etherType] { verdict.mask.include(field) }
        if key.etherType == EtherType.ipv4 || key.etherType == EtherType.ipv6 {
            verdict.mask.include(.ipProtocol)
            verdict.mask.include(.ipFragment)
        }
        verdict.mask.include(key.trackingPass == nil ? .tunnelID : .trackedState)
        depend(on: TrackingScope.tag)
    }

    /// Simulates a packet that was looked up in its receiver's zone.
    @inline(never)
    mutating func simulateLookedUp(_ packet: borrowing SimulatedPacket, _ pass: TrackingPass) {
        begin(packet)
        defer { finish() }
        includeArrival()
        guard let port = scope.ports[pass.zone].flatMap(fabric.port) else {
            (verdict.isCacheable, verdict.drop) = (false, .notHere)
            return
        }
        depend(on: fabric.tag(port))
        if pass.kind == .published { return deliverPublished(to: port, pass) }
        guard let match = key.trackingMatch else { return deliverByRows(packet, to: port) }
        let isShared = isOnSharedBridge(port)
        if isShared, match.label.isClient {
            verdict.mask.include(.etherSource)
            verdict.mask.include(.trackedNextHop)
            guard key.etherSource == match.label.nextHopMAC else { return drop(.foreignSource, at: port.value) }
        }
        // A server's entry is as good: both ends have one if each of them once took the other for the client.
        guard match.label.isClient == match.isReply else { return drop(.filtered, at: port.value) }
        emit(.local(port))
        verdict.tracking = Tracking(isPermanent: !isShared)
    }

    /// A client may use one source port toward two hosts. Only the server's host can notice that both connections reach one server.
    private mutating func deliverPublished(to port: PortIndex, _ pass: TrackingPass) {
        verdict.mask.include(.trackedPeer)
        var tracking = Tracking(
            atReceiver: serverStep(key, in: pass.zone, entryHost: pass.entryHost), isPermanent: true)
        if let label = key.trackingMatch?.label {
            if !label.isClient, label.peer == UInt32(pass.entryHost) {
                tracking.atReceiver = nil
            } else if key.isSYN || key.ipProtocol == IPProtocol.udp {
                return sendBack(from: port, to: pass.entryHost)
            } else {
                verdict.isCacheable = false
            }
        }
        emit(.local(port))
        verdict.tracking = tracking
    }

    private mutating func sendBack(from port: PortIndex, to entryHost: UInt16) {
        if entryHost == scope.ownEntryNumber { return reportCollision(at: port) }
        verdict.isCacheable = false
        let name = scope.entryHosts.values.first { $0.number == entryHost }?.name
        guard let host = fabric.hostNames.firstIndex(where: { $0 == name }) else {
            return drop(.noTunnel, at: port.value)
        }
        emit(.remote(HostIndex(Int32(host)), key: portRecords[Int(port.value)].tunnelKey | TunnelKeys.returned))
    }

    private mutating func reportCollision(at server: PortIndex) {
        (verdict.isCacheable, verdict.tracking) = (false, Tracking(collision: server))
    }

    /// Simulates a request that had a ``Tracking/collision`` on its second way to the server.
    package mutating func simulateResent(
        _ packet: borrowing SimulatedPacket, from sourcePort: UInt16, to server: PortIndex
    ) {
        begin(packet)
        verdict.isCacheable = false
        setSource(key.ipSource, port: sourcePort)
        leaveBehindServices(server.value, portRecords[Int(server.value)], packet)
        var tracking = Tracking()
        if let delivery = soleDelivery, addArrival(.published, delivery, &tracking) { verdict.tracking = tracking }
        finish()
    }

    /// Whether the receiver of the last simulated request may send a datagram unasked. Peers with fixed ports keep a server's
    /// entry alive, even if the client's entry and the rows were lost.
    private mutating func passesAsRequest(_ datagram: FlowKey, to port: PortIndex) -> Bool {
        guard datagram.ipProtocol == IPProtocol.udp, let peer = soleDelivery else { return false }
        walk(SimulatedPacket(peer.key.reply), at: peer.port)
        guard let back = soleDelivery else { return false }
        return back.port == port && back.key.tuple == datagram.tuple && back.key.etherSource == datagram.etherSource
    }

    /// Delivers a reply if rows know its connection, and reverses their NAT. The rows are found by simulating a request.
    private mutating func deliverByRows(_ packet: borrowing SimulatedPacket, to port: PortIndex) {
        let reply = packet.key
        var request = reply.reply
        var missed: [MissedState] = []
        for (zone, hairpinMAC) in walk(
            SimulatedPacket(request), at: port, assuming: Assumption(role: .request, target: 0)
        ).routers {
            guard let match = state.translation(reply.tuple, zone: zone) else {
                missed.append(.translation(reply.tuple, zone: zone))
                continue
            }
            guard match.side == .reply, match.original != reply.tuple.reversed else { continue }
            let nextHop = (match.isRedirected ? hairpinMAC : nil) ?? request.etherDestination
            request = FlowKey(match.original, from: request.etherSource, to: nextHop)
            break
        }
        walk(SimulatedPacket(request), at: port)
        var found = verdict
        let isKnown = isKnownConnection
        let isAllowedAsNew = !isKnown && passesAsRequest(reply, to: port)
        if !isKnown { found.tags += verdict.tags }

        begin(packet)
        includeArrival()
        for field in [FlowField.etherSource, .etherDestination, .sourcePort, .destinationPort] {
            verdict.mask.include(field)
        }
        verdict.mask.includeSource(prefix: 128)
        verdict.mask.includeDestination(prefix: 128)
        readFlags()
        (verdict.tags, verdict.connectionTags) = (found.tags, found.connectionTags + missed.map(\.tag))
        guard found.wait == nil else { return (verdict.wait, verdict.packets) = (found.wait, found.packets) }
        guard isKnown else {
            verdict.missed = missed + found.missed
            return isAllowedAsNew ? emit(.local(port)) : drop(.filtered, at: port.value)
        }
        verdict.connections = found.connections.map {
            ConnectionUse(zone: $0.zone, tuple: $0.tuple.reversed, isNew: false, isReturn: !$0.isReturn)
        }
        verdict.translations = found.translations.map {
            TranslationUse(zone: $0.zone, original: $0.original, reply: $0.reply, isNew: false, isReturn: !$0.isReturn)
        }
        setSource(request.ipDestination, port: request.destinationPort)
        setDestination(request.ipSource, port: request.sourcePort)
        if key.etherSource != request.etherDestination {
            key.etherSource = request.etherDestination
            written.include(.etherSource)
        }
        emit(.local(port))
    }
}
