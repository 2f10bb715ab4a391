// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// The conditions under which a connection gets an entry.
extension Simulator {
    /// Checks that the last simulated opening can get an entry, by simulating a later request and a reply. The request must
    /// reach the same server port, and the reply must come back to the client's zone, or the entry could never translate it.
    /// Adds all that the check reads to the verdict's mask and tags.
    mutating func roundTripObstacle(
        from client: PortIndex, _ delivery: Delivery, _ commit: TrackingCommit, _ block: LentBlock?,
        acceptsAnyEdge: Bool
    ) -> TrackingObstacle? {
        if prefersOwnUplink(delivery.port, to: client) { return .asymmetric }
        if leavesByServersHost(from: client, to: delivery.port) { return .asymmetric }
        let saved = (verdict: verdict, original: original, key: key, written: written)
        var trip = RoundTrip(client: client, request: original.reply.reply, steps: current.ruleSteps)
        trip.entryHost = isPublished(from: client) ? scope.ownEntryNumber : 0
        trip.acceptsAnyEdge = acceptsAnyEdge
        trip.block = block
        let obstacle = check(&trip, to: delivery.port, commit.label, knownZones: verdict.connections.map(\.zone))
        (verdict, original, key, written) = saved
        (current.ingressPort, current.ruleSteps) = (client.value, trip.steps)
        verdict.mask.formUnion(trip.mask)
        addTags(trip.tags)
        return obstacle
    }

    /// Whether a request that one host has routed into the router would have its replies leave by the server's host instead. The
    /// client's entry would then never see them.
    private mutating func leavesByServersHost(from client: PortIndex, to server: PortIndex) -> Bool {
        guard portRecords[Int(client.value)].isOutside, !isPublished(from: client) else { return false }
        // The router picks the host for a reply by its source, the provider address. With NAT, a reply has the server's own
        // source address until the client's entry translates it, so the router wouldn't send it back to this host.
        if isProviderDestination(original.ipDestination, at: client.value) { return !verdict.translations.isEmpty }
        guard portRecords[Int(server.value)].attachment == .remote else { return false }
        let transit = Transit.network(original.ipSource.family)
        verdict.mask.includeSource(prefix: transit.length)
        return !transit.contains(original.ipSource)
    }

    struct RoundTrip {
        var client: PortIndex
        var request: FlowKey
        var entryHost: UInt16 = 0
        var acceptsAnyEdge = false
        var block: LentBlock?
        /// The header bits that the simulated request and reply have read. The reply's source and destination bits are swapped,
        /// so that the mask applies to the request.
        var mask = FlowMask()
        var tags: [Tag] = []
        var steps = 0

        /// The reply that the server would send. If DNAT has led to a server on the client's own network, that server replies
        /// directly to the client's MAC, and not to the router that forwarded the request.
        func reply(to sent: Delivery, _ translations: [TranslationUse]) -> FlowKey {
            var reply = sent.key.reply
            if translations.contains(where: \.isRedirected), reply.etherDestination == request.etherDestination {
                reply.etherDestination = request.etherSource
            }
            return reply
        }
    }

    /// Simulates a later request and its reply, and returns the obstacle that either meets.
    ///
    /// - Parameter knownZones: the devices whose state the opening has read. Only these would know the connection.
    private mutating func check(
        _ trip: inout RoundTrip, to server: PortIndex, _ label: TrackingLabel, knownZones: [Tag]
    )
        -> TrackingObstacle?
    {
        let established = Assumption(role: .request, target: label.target, block: trip.block)
        var found = walk(trip.request, at: trip.client, established, &trip)
        guard found.obstacle == nil, let sent = delivery else { return found.obstacle ?? undeliveredReason }
        let (zones, translations) = (verdict.connections.map(\.zone), verdict.translations)
        guard sent.port == server, zones.allSatisfy(knownZones.contains),
            !zones.isEmpty || !translations.isEmpty || found.tracksRoute
        else { return .asymmetric }

        // On the fast path, a reply crosses the routers untranslated, and the client's entry translates it last. Also simulate
        // it with NAT in the routers, because rules between them and the client must allow the translated reply.
        for isTranslated in translations.isEmpty ? [false] : [false, true] {
            let assumption = Assumption(
                role: .reply, client: (trip.request.etherSource, trip.client), entryHost: trip.entryHost,
                edge: portRecords[Int(trip.client.value)].isRouter
                    ? portRecords[Int(trip.client.value)].tunnelKey : nil,
                translations: isTranslated ? translations : nil, isUnconfirmed: trip.acceptsAnyEdge, block: trip.block)
            found = walk(trip.reply(to: sent, translations), at: sent.port, assumption, &trip)
            if let obstacle = found.obstacle { return obstacle }
            guard let back = delivery else {
                return undeliveredReason == .undelivered ? .asymmetric : undeliveredReason
            }
            var expected =
                (isTranslated ? nil : translations.first(where: \.isRedirected)?.reply) ?? trip.request.tuple.reversed
            if !isTranslated, let mark = found.blockMark, let external = translations.first?.reply {
                // A stateful rule before the SNAT router sees the reply still addressed to the SNAT address, and recognizes the
                // connection by that. If a floating IP has replaced that address in the request, the reply doesn't carry it.
                if mark.followsLookup, sent.key.ipSource != external.destination { return .asymmetric }
                (expected.destination, expected.destinationPort) = (external.destination, external.destinationPort)
            }
            guard found.maskAtFirstRead != nil, back.key.tuple == expected,
                back.port == trip.client || mayDetour(by: trip.client, to: back.port),
                !(trip.acceptsAnyEdge && found.readsTranslations),
                verdict.connections.allSatisfy({ zones.contains($0.zone) }),
                back.key.etherSource == trip.request.etherDestination || !isOnSharedBridge(trip.client)
            else { return .asymmetric }
        }
        return nil
    }

    mutating func walk(_ key: FlowKey, at port: PortIndex, _ assumption: Assumption, _ trip: inout RoundTrip)
        -> Assumption
    {
        let found = walk(SimulatedPacket(key), at: port, assuming: assumption)
        let read = assumption.role == .reply ? verdict.mask.bits.reversed : verdict.mask.bits
        // Collect only words 11 to 15 of the mask, which hold the IP addresses and the TCP or UDP ports.
        for word in 11...15 { trip.mask.bits.words[word] |= read.words[word] }
        trip.tags += verdict.tags
        trip.steps += current.ruleSteps
        return found
    }

    /// Whether a port is on a bridge that connects routers of several tenants. Their servers may have equal addresses, so a tuple
    /// alone doesn't tell which tenant a reply comes from.
    mutating func isOnSharedBridge(_ index: PortIndex) -> Bool {
        let port = portRecords[Int(index.value)]
        guard !port.isRouter else { return false }
        verdict.tags.append(bridgeRecords[Int(port.device)].stationsTag)
        return fabric.tables.sharedBridges[port.device] != nil
    }
}
