// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// The conditions under which a connection gets an entry.
extension Simulator {
    /// Checks the request that was simulated last. Its verdict then depends on all that the check has read.
    mutating func openingObstacle(from client: PortIndex, _ delivery: Delivery, _ commit: TrackingCommit)
        -> TrackingObstacle?
    {
        if let obstacle = capacityObstacle(from: client, to: delivery.port)
            ?? roundTripObstacle(from: client, delivery, commit)
        {
            return obstacle
        }
        // A datagram may continue a connection that began on another host.
        guard original.ipProtocol == IPProtocol.udp, !isSenderBusy, committedTarget == nil else { return nil }
        for use in verdict.translations {
            if let known = state.translation(use.original, zone: use.zone), known.reply != use.reply { return .hasRow }
        }
        return nil
    }

    mutating func capacityObstacle(from client: PortIndex, to index: PortIndex) -> TrackingObstacle? {
        let server = portRecords[Int(index.value)]
        if scope.isFull || scope.crowded.contains(fabric.tag(client)) { return .full }
        if scope.strictTenants.contains(server.tenant) { return .tenant }
        guard server.attachment == .remote else {
            if scope.zones[server.tag] != nil { return nil }
            return scope.missingKernelFeatures.isEmpty ? .port : .kernel
        }
        // Without an entry there, each first reply would have to ask for its rows.
        for (owner, obstacle) in [(fabric.hosts[Int(server.host)].tag, TrackingObstacle.full), (server.tag, .port)] {
            verdict.tags.append(.health(of: Tag.trackerMember, pool: owner))
            if let health = state.health(of: Tag.trackerMember, pool: owner), !health.isUp {
                return health.finding == .unreachable ? .kernel : obstacle
            }
        }
        return nil
    }

    /// Later requests must reach the same port, and replies must return, both with and without NAT on their way.
    mutating func roundTripObstacle(from client: PortIndex, _ delivery: Delivery, _ commit: TrackingCommit)
        -> TrackingObstacle?
    {
        let saved = (verdict: verdict, original: original, key: key, written: written)
        var trip = RoundTrip(
            client: client, request: original.reply.reply, delivery: delivery, label: commit.label, steps: ruleSteps)
        trip.entryHost = isPublished(from: client) ? scope.ownEntryNumber : 0
        let obstacle = check(&trip, knownZones: verdict.connections.map(\.zone))
        (verdict, original, key, written) = saved
        (ingressPort, ruleSteps) = (client.value, trip.steps)
        verdict.mask.formUnion(trip.mask)
        addTags(trip.tags)
        return obstacle
    }

    private struct RoundTrip {
        var client: PortIndex
        var request: FlowKey
        var delivery: Delivery
        var label: TrackingLabel
        var entryHost: UInt16 = 0
        /// What the simulations have read, in terms of the request.
        var mask = FlowMask()
        var tags: [Tag] = []
        var steps: Int
    }

    /// - Parameter knownZones: a device knows a connection only if its first packet has read the state there.
    private mutating func check(_ trip: inout RoundTrip, knownZones: [Tag]) -> TrackingObstacle? {
        let request = Assumption(role: .request, target: trip.label.target)
        var found = walk(trip.request, at: trip.client, request, &trip)
        guard found.obstacle == nil, let sent = delivery else { return found.obstacle ?? undeliveredReason }
        let (zones, translations) = (verdict.connections.map(\.zone), verdict.translations)
        guard sent.port == trip.delivery.port, zones.allSatisfy(knownZones.contains),
            !zones.isEmpty || !translations.isEmpty
        else { return .asymmetric }

        let redirection = translations.first(where: \.isRedirected)
        var reply = sent.key.reply
        // A server replies to a neighbor directly, even if the request came through a router.
        let isHairpin = redirection != nil && reply.etherDestination == trip.request.etherDestination
        if isHairpin { reply.etherDestination = trip.request.etherSource }
        for byRows in translations.isEmpty ? [false] : [false, true] {
            found = walk(
                reply, at: sent.port,
                Assumption(role: .reply, entryHost: trip.entryHost, translations: byRows ? translations : nil), &trip)
            if let obstacle = found.obstacle { return obstacle }
            guard let back = delivery else {
                return undeliveredReason == .undelivered ? .asymmetric : undeliveredReason
            }
            let expected = (byRows ? nil : redirection?.reply) ?? trip.request.tuple.reversed
            guard found.maskAtFirstRead != nil, back.port == trip.client, back.key.tuple == expected,
                verdict.connections.allSatisfy({ zones.contains($0.zone) }),
                back.key.etherSource == trip.request.etherDestination || !isOnSharedBridge(trip.client)
            else { return .asymmetric }
            if verdict.copies.count > found.copiesBeforeNAT ?? .max { return .mirrored }
            // If the client's entry is lost, its host finds the translating router this way.
            guard !byRows, let redirection else { continue }
            found = walk(back.key.reply, at: trip.client, Assumption(role: .request, target: 0), &trip)
            if !found.routers.contains(where: { $0.zone == redirection.zone }) { return .noRoute }
        }
        return nil
    }

    private mutating func walk(_ key: FlowKey, at port: PortIndex, _ assumption: Assumption, _ trip: inout RoundTrip)
        -> Assumption
    {
        let found = walk(SimulatedPacket(key), at: port, assuming: assumption)
        let read = assumption.role == .reply ? verdict.mask.bits.reversed : verdict.mask.bits
        // Addresses and ports.
        for word in 11...15 { trip.mask.bits.words[word] |= read.words[word] }
        trip.tags += verdict.tags
        trip.steps += ruleSteps
        return found
    }

    /// Whether routers of several tenants are next to a port. Their servers may have equal addresses.
    mutating func isOnSharedBridge(_ index: PortIndex) -> Bool {
        let port = portRecords[Int(index.value)]
        guard !port.isRouter else { return false }
        verdict.tags.append(bridgeRecords[Int(port.device)].stationsTag)
        return fabric.tables.sharedBridges[port.device] != nil
    }

    /// Traces a packet by rows, and adds a line that says who would track its connection.
    package mutating func trace(_ packet: borrowing SimulatedPacket, at port: PortIndex) {
        let explanation = explainTracking(packet, at: port)
        isTracing = true
        walk(packet, at: port)
        isTracing = false
        if let explanation { note("path", Int(port.value), explanation) }
    }

    private mutating func explainTracking(_ packet: borrowing SimulatedPacket, at port: PortIndex) -> String? {
        walk(packet, at: port)
        guard !verdict.outputs.isEmpty, !verdict.connections.isEmpty || !verdict.translations.isEmpty else {
            return nil
        }
        let sender = portRecords[Int(port.value)]
        var obstacle: TrackingObstacle?
        if !packet.key.isTrackable {
            obstacle = .otherPacket
        } else if let zone = scope.zones[sender.tag] {
            obstacle = attempt(packet, at: port, zone, Assumption(role: .opening))
            if obstacle == nil, verdict.tracking == nil { obstacle = .equalRoutes }
        } else if !scope.missingKernelFeatures.isEmpty, fabric.isTrackable(port) {
            return "slow path: the node tracks the connection, because this host's kernel lacks "
                + scope.missingKernelFeatures.joined(separator: " and ")
        } else {
            obstacle = !scope.isAllowed ? .oldFormat : scope.strictTenants.contains(sender.tenant) ? .tenant : .port
        }
        if let obstacle { return "slow path: the node tracks the connection, because \(obstacle.rawValue)" }
        return "fast path: the datapath tracks the connection"
            + (verdict.isCacheable ? "" : ", and the node chooses its pool member")
    }
}
