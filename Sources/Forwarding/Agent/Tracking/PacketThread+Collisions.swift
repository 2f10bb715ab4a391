// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Simulation
import Topology
import Wire

/// Handles collisions: requests whose tuple may already belong to another connection at the server.
extension PacketThread {
    /// Reserves the tuple of a new UDP session in the server's zone, if the last simulated datagram is fragmented. Fragments
    /// bypass conntrack, so the zone wouldn't otherwise notice another client with the same tuple. For a remote server, a
    /// mark in the tunnel key asks its host to reserve the tuple.
    ///
    /// - Returns: false if another connection has the source port. The caller must then simulate again, to choose another.
    func reserveFragmentsAtServer() -> Bool {
        guard simulator.isFragmentedDatagram, let row = simulator.verdict.pathRows.first else { return true }
        let begins = simulator.verdict.beginsConnection
        // The datagram that first asked the server's host for the reservation may have been lost. So ask again with each
        // fragmented datagram, until the session gets a reply or is older than `youngSessionNanoseconds`.
        let isYoung = state.life(of: row, now: now).map {
            !$0.isAnswered && now < $0.created + AgentLimits.youngSessionNanoseconds
        }
        guard begins || isYoung == true, let (server, tuple) = simulator.requestServerReservation(), begins else {
            return true
        }
        if state.isRestoring(epoch.fabric.ports[Int(server.value)].tunnelKey) {
            simulator.awaitRestore(of: server)
            return true
        }
        if reserve(tuple, atServer: server) || !simulator.verdict.translations.contains(where: \.isNew) { return true }
        simulator.takenPorts.append(tuple.sourcePort)
        simulator.refuse(.portsExhausted)
        return false
    }

    /// Adds a reservation to a local server's zone. Returns false if another connection has the tuple. Drops the last simulated
    /// packet if the conntrack table has no room.
    private func reserve(_ tuple: ConnectionTuple, atServer server: PortIndex) -> Bool {
        let port = epoch.fabric.ports[Int(server.value)]
        guard let tracker = collector?.tracker, let zone = epoch.tracking.zones[port.tag] else { return true }
        if let entry = tracker.find(tuple, in: zone, now: now) { return entry.label.isReservation }
        guard state.hasRoomForEntries(of: port.tenant) else {
            simulator.refuse(for: Shortage(.conntrack, of: port.tenant), of: ConnectionOwner(tenant: port.tenant))
            return true
        }
        let label = TrackingLabel(isClient: false, peer: TrackingLabel.reservationPeer)
        return tracker.add(DatapathConnection(zone: zone, tuple, translated: tuple, label, used: now), now: now)
    }

    /// Does the conntrack work that the last verdict asks for, for a packet that came by tunnel or was looked up in its
    /// receiver's zone: waits for a barrier, replaces an outdated server's entry, reserves a fragment's tuple, or resolves a
    /// collision. Returns false if the packet has been held or decided anew, so that the caller must not send it.
    func performArrivalTask(_ packet: borrowing UpcallPacket, _ thread: any DatapathThread) -> Bool {
        guard let collector, let task = simulator.verdict.tracking?.task else { return true }
        switch task {
        case .awaitRestore(let port): return !holdsForRestore(packet, of: port)
        case .removeServerEntry:
            guard let zone = packet.key.trackingPass?.zone else { break }
            collector.replaceServerEntry(packet.key.tuple, in: zone, now: now)
        case .reserveTuple(let server, let pass):
            if !reserve(packet.key.tuple, atServer: server), pass.kind == .reserved {
                simulator.simulateReturned(SimulatedPacket(packet.key), from: server, pass)
            }
        case .changeSourcePort(let server, .reserved):
            if resendsAfterHandOver(packet.key, to: server) { break }
            let returned = returnedRequest(packet.key, from: server)
            if let reservation = returned?.reservation, resendsReconnect(packet.key, of: reservation, to: server) {
                break
            }
            if let returned, reopensByRows(packet, returned, thread) { return false }
            simulator.refuse(.portsExhausted)
        case .changeSourcePort(let server, let kind):
            var reply = packet.key.reply
            let header = kind == .edge ? EdgeHeader(packet.key.etherSource) : nil
            if let hop = header.flatMap({ epoch.fabric.port(ofKey: $0.lastHop) }) {
                reply.etherDestination = epoch.fabric.ports[Int(hop.value)].mac
            }
            let hints = simulator.ownerHints(for: reply, at: server, edge: header?.edge).filter {
                header?.edge ?? $0.port == $0.port
            }
            let port = collector.changeSourcePort(
                of: packet.key, hints,
                isPublished: kind == .published,
                serverKey: epoch.fabric.ports[Int(server.value)].tunnelKey, now: now)
            if let port {
                simulator.simulateResent(SimulatedPacket(packet.key), as: kind, from: port, to: server)
            } else {
                simulator.refuse(.portsExhausted)
            }
        }
        return true
    }

    /// Resends a returned request unchanged if its connection may just have been handed over to rows. Until the new record
    /// reaches the server's host, the server's entry names the previous claimant, so the request only looks like a
    /// collision. Each resend lowers the request's TTL, which limits the attempts. Returns whether the request is resent.
    private func resendsAfterHandOver(_ request: FlowKey, to server: PortIndex) -> Bool {
        guard !request.isSYN, request.isTrackable, request.ipTTL > 16,
            let record = state.liveRecord(of: request.tuple.reversed, sentBy: epoch.fabric.trackingID(of: server)),
            record.value.label.isReservation, record.value.phase.isAnswered || request.ipProtocol == IPProtocol.tcp,
            now < record.used + ConnectionCollector.barrierNanoseconds
        else { return false }
        simulator.simulateResent(SimulatedPacket(request), as: .reserved, from: request.sourcePort, to: server)
        return true
    }

    /// A request that this host sent for a connection owned by rows, and that the server's zone returned as a collision.
    private struct ReturnedRequest {
        var client: PortIndex
        /// The request as the client sent it, before NAT.
        var request: FlowKey
        var reservation: DatapathConnection?
        var life: ConnectionLife?
    }

    /// Finds the local client and the original tuple of a request that came back as a collision. Overwrites the simulator's
    /// verdict.
    private func returnedRequest(_ key: FlowKey, from server: PortIndex) -> ReturnedRequest? {
        guard let (exit, request) = simulator.sender(of: key, to: server) else { return nil }
        // `exit` is the port by which a reply would leave. The request may have come in by another uplink, so also look for
        // the client's entry at the ports that can replace `exit`.
        let client =
            ([exit] + epoch.fabric.failoverPeers(of: exit)).first { entry(of: request.tuple, at: $0) != nil } ?? exit
        guard epoch.fabric.ports[Int(client.value)].attachment == .local else { return nil }
        // `sender(of:to:)` has just simulated a reply, so the verdict names the connection's translation row, which has its
        // phase. `life` is `nil` if that reply would have to wait for ARP or neighbor discovery, because such a verdict
        // lists no rows.
        let life = simulator.verdict.translations.first.flatMap { state.life(of: $0) }
        return ReturnedRequest(
            client: client, request: request, reservation: entry(of: request.tuple, at: client), life: life)
    }

    /// Resends a SYN that the server's zone returned as a collision, if its client has only reconnected by another edge.
    private func resendsReconnect(_ syn: FlowKey, of reservation: DatapathConnection, to server: PortIndex) -> Bool {
        let key = epoch.fabric.ports[Int(server.value)].tunnelKey
        guard let collector,
            collector.withBatch(now, { collector.publishesReconnect(reservation, as: syn, serverKey: key, &$0) })
        else { return false }
        simulator.simulateResent(SimulatedPacket(syn), as: .reserved, from: syn.sourcePort, to: server)
        return true
    }

    /// Simulates a collided request again as its client sent it, with the colliding source port excluded, so that rows choose
    /// another. Returns whether it did.
    private func reopensByRows(
        _ packet: borrowing UpcallPacket, _ returned: ReturnedRequest, _ thread: any DatapathThread
    )
        -> Bool
    {
        let (client, reservation, life) = (returned.client, returned.reservation, returned.life)
        guard let number = epoch.number(of: client) else { return false }
        let zone = epoch.tracking.zones[epoch.fabric.tag(client)]
        var request = returned.request
        if let label = reservation?.label {
            (request.etherSource, request.etherDestination) = (label.clientMAC, label.nextHopMAC)
        }
        // An established UDP session must keep its source port, so its returned datagram is dropped. But rows outlast the
        // record and the server's entry, so answered rows without a record may be those of an expired session. Its tuple may
        // be taken by now, so let it choose another port like a new session.
        let hasRecord = state.liveRecord(of: request.tuple, sentBy: epoch.fabric.trackingID(of: client)) != nil
        let isEstablished = life?.isAnswered == true && (hasRecord || zone == nil)
        guard life != nil || reservation != nil,
            packet.key.isSYN || !isEstablished && packet.key.ipProtocol == IPProtocol.udp
        else { return false }
        var original = packet.owned()
        original.bytes.withUnsafeMutableBytes { bytes in
            let rewriter = FrameRewriter(
                bytes, layout: packet.layout, partialChecksum: packet.offload.hasPartialChecksum)
            var mask = FlowMask()
            for field in [FlowField.etherSource, .etherDestination] { mask.include(field) }
            rewriter.setEthernet(request, mask.bits)
            rewriter.setTuple(request.tuple)
        }
        original.key = FlowKey()
        original.key.inPort = number.value
        if let zone, packet.key.isTrackable {
            original.key.recirculationID = TrackingPass(.sent, zone: zone).id
            original.key.trackingMatch = TrackingMatch(
                TrackingLabel(isClient: true, peer: TrackingLabel.reservationPeer), isReply: false)
        }
        simulator.takenPorts = [packet.key.sourcePort]
        if !packet.key.isTrackable { simulator.serverOfFragments = packet.key.ipDestination }
        defer { simulator.serverOfFragments = nil }
        decide(kept: original, at: client, .last, thread)
        return true
    }
}
