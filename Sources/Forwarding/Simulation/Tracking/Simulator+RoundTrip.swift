// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// The conditions under which a connection gets an entry.
extension Simulator {
    /// Checks whether the last simulated opening can get an entry: later requests must reach the same server port, and replies
    /// must reach the client, both with and without NAT on their way. Adds all that the check reads to the verdict's mask and
    /// tags.
    mutating func roundTripObstacle(
        from client: PortIndex, _ delivery: Delivery, _ commit: TrackingCommit, _ loan: PortLoan?,
        acceptsAnyEdge: Bool
    ) -> TrackingObstacle? {
        if prefersOwnUplink(delivery.port, to: client) { return .asymmetric }
        if leavesByServersHost(from: client, to: delivery.port) { return .asymmetric }
        let saved = (verdict: verdict, original: original, key: key, written: written)
        var trip = RoundTrip(client: client, request: original.reply.reply, steps: current.ruleSteps)
        trip.entryHost = isPublished(from: client) ? scope.ownEntryNumber : 0
        trip.acceptsAnyEdge = acceptsAnyEdge
        trip.loan = loan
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
        // Replies are routed back to this host by their source, the provider address. With NAT that fails, because they only get
        // that source from the client's entry.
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
        var loan: PortLoan?
        /// The header bits that the round trip's simulations have read, with a reply's source and destination swapped to fit the
        /// request.
        var mask = FlowMask()
        var tags: [Tag] = []
        var steps = 0

        /// The reply that the server would send. After DNAT, a server on the client's own network addresses it to the client's
        /// MAC, even though the request came through a router.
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
        let established = Assumption(role: .request, target: label.target, loan: trip.loan)
        var found = walk(trip.request, at: trip.client, established, &trip)
        guard found.obstacle == nil, let sent = delivery else { return found.obstacle ?? undeliveredReason }
        let (zones, translations) = (verdict.connections.map(\.zone), verdict.translations)
        guard sent.port == server, zones.allSatisfy(knownZones.contains),
            !zones.isEmpty || !translations.isEmpty || found.tracksRoute
        else { return .asymmetric }

        // Replies travel without NAT, but the rules on the client's side must also allow them with it.
        for isTranslated in translations.isEmpty ? [false] : [false, true] {
            let assumption = Assumption(
                role: .reply, client: (trip.request.etherSource, trip.client), entryHost: trip.entryHost,
                edge: portRecords[Int(trip.client.value)].isRouter
                    ? portRecords[Int(trip.client.value)].tunnelKey : nil,
                translations: isTranslated ? translations : nil, isUnconfirmed: trip.acceptsAnyEdge, loan: trip.loan)
            found = walk(trip.reply(to: sent, translations), at: sent.port, assumption, &trip)
            if let obstacle = found.obstacle { return obstacle }
            guard let back = delivery else {
                return undeliveredReason == .undelivered ? .asymmetric : undeliveredReason
            }
            let expected =
                (isTranslated ? nil : translations.first(where: \.isRedirected)?.reply) ?? trip.request.tuple.reversed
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
