// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Connections that the datapaths track, so that one flow serves many of them.
///
/// The client's port and the server's port each have an entry, in a conntrack zone of their own. The client's entry does the NAT in
/// both directions, so tunnels carry the server's own address. A packet from a port is looked up first:
///
/// | result | simulated as | its flow | at the receiver |
/// |---|---|---|---|
/// | no entry; SYN or UDP | opening | commits the client's entry | commits the server's entry |
/// | a client's entry | request | commits the client's entry, if it names the same server | commits the server's entry |
/// | a server's entry | reply | forwards without NAT | delivered if the client's entry is found |
/// | a reservation | rows decide | matches one connection, and does all NAT | a request commits a reservation |
/// | no entry; an unconfirmed reply | reply | forwards | delivered if the client's entry is found |
/// | no entry otherwise | rows decide, unless the node can restore an entry | as for a reservation | as for a reservation |
///
/// An opening that meets a ``TrackingObstacle`` begins a connection that rows own. A later packet that meets one makes the node
/// hand its connection to rows for good. Rows never translate for an entry.
extension Simulator {
    /// The single port that a verdict delivers to, and the packet's header as that port receives it.
    struct Delivery {
        var port: PortIndex
        var key: FlowKey
    }

    /// Simulates a packet from a port: by the port's zone if it has one, and otherwise by rows.
    mutating func simulateWithZones(_ packet: borrowing SimulatedPacket, at port: PortIndex) {
        let zone = scope.zones.isEmpty ? nil : scope.zones[portRecords[Int(port.value)].tag]
        if !packet.key.isTrackable {
            if let tuple = Self.tupleOfErrorSender(packet) {
                walk(packet, at: port, borrowingFor: tuple)
            } else if packet.key.ipFragment == FragmentKind.first, isLingering(port) {
                // The port has moved to another host, so its fragments need rows that outlast this simulation. Rows borrowed
                // from a record would translate the first fragment but leave nothing by which to translate the later ones.
                walk(packet, at: port)
                refuseLingeringOpening(at: port)
            } else {
                walk(packet, at: port)
            }
        } else if let zone {
            simulateTracked(packet, at: port, zone)
        } else if isLingering(port) {
            walk(packet, at: port, borrowingFor: packet.key.tuple)
            refuseLingeringOpening(at: port)
        } else {
            walk(packet, at: port)
        }
        if !verdict.translations.isEmpty { reserveAtServer() }
        if zone != nil || packet.key.recirculationID != 0 { includePass(at: port) }
    }

    private mutating func simulateTracked(_ packet: borrowing SimulatedPacket, at port: PortIndex, _ zone: UInt16) {
        if packet.key.trackingPass == nil {
            simulateFirstPass(packet, at: port, zone)
        } else if state.isRestoring(portRecords[Int(port.value)].tunnelKey), mayLackEntry(packet.key, at: port) {
            walk(packet, at: port)
            // Hold the packet until the zone is restored, because an entry that is still missing may own its connection. The
            // exception is a packet that existing rows translate with SNAT that no lent block could do: no entry can own that.
            if translationInPlaceOfBlock != nil || verdict.translations.allSatisfy({ $0.keepsSource || $0.isNew }) {
                awaitRestore(of: port)
            }
        } else if let assumption = assumption(for: packet.key) {
            guard let obstacle = attempt(packet, at: port, zone, assumption) else { return }
            // A UDP reply without an entry looks like an opening. So simulate it again as an unconfirmed reply if it is for a
            // lent SNAT port, or if the rules have dropped it silently. If a rule logs or rejects any other datagram, that
            // verdict stays.
            if packet.key.trackingMatch == nil,
                meetsLentPort(packet.key)
                    || verdict.drop == .filtered && verdict.logs.isEmpty && mayBeUnconfirmedReply(packet.key, at: port),
                attemptUnconfirmedReply(packet, at: port, zone)
            {
                return
            }
            fallBackToRows(packet, at: port)
            // Rows translate this connection because the client's lent block has no free port. Install no flow for it: the
            // block's flow matches the same packets, and flows have no priorities to decide between the two.
            if isBlockFull { verdict.isCacheable = false }
            verdict.obstacle = obstacle
            // The edge whose entry translated this connection's replies has failed, and a takeover will replace the entry with
            // rows. A flow that is installed before those rows arrive would send replies to the client untranslated.
            if obstacle == .lostEdge { avoidFlowWithoutNAT(packet.key) }
        } else if packet.key.trackingMatch == nil,
            mayBeUnconfirmedReply(packet.key, at: port) || meetsLentPort(packet.key)
        {
            begin(packet)
            if !attemptUnconfirmedReply(packet, at: port, zone) { fallBackToRows(packet, at: port) }
        } else {
            walk(packet, at: port)
            // A later connection with this tuple may need NAT, so cache no flow that would forward its replies untranslated.
            avoidFlowWithoutNAT(packet.key)
        }
    }

    /// Makes the verdict uncacheable if it forwards a reply without NAT after missing a translation row, which may still arrive.
    private mutating func avoidFlowWithoutNAT(_ key: FlowKey) {
        guard key.trackingMatch?.isReply == true, verdict.translations.isEmpty, !verdict.outputs.isEmpty else { return }
        for case .translation in verdict.missed { verdict.isCacheable = false }
    }

    /// Whether a packet must be treated as having no entry while its zone is restored. Besides a lookup that found nothing,
    /// that covers SYNs and replies that found a server's reservation, because what they found may belong to an earlier
    /// connection.
    private func mayLackEntry(_ key: FlowKey, at port: PortIndex) -> Bool {
        guard let match = key.trackingMatch, !key.isSYN else { return true }
        guard match.isReply, match.label.isReservation, !match.label.isClient else { return false }
        // The reply has found a server's reservation, which may stem from the rows of an earlier connection with this tuple. It
        // counts as the right entry only if the tuple's current record is also that of a reservation.
        return state.record(of: key.tuple, sentBy: fabric.trackingID(of: port))?.value.label.isReservation != true
    }

    /// Whether a port has moved to another host. Call this for a port whose packets still arrive on this host.
    /// It is `mutating` because a call would otherwise copy the simulator.
    private mutating func isLingering(_ port: PortIndex) -> Bool {
        portRecords[Int(port.value)].attachment == .remote
    }

    /// Drops a packet from a port that has moved to another host, if it would begin a translated connection that needs a
    /// reservation. The port's zone is now on the new host, which could give the same tuple to another connection.
    private mutating func refuseLingeringOpening(at port: PortIndex) {
        let needsReservation = reservesSNAT
        if fabric.isTrackable(port),
            verdict.translations.contains(where: { $0.isNew && ($0.keepsSource || needsReservation) })
        {
            refuse(.notHere)
        }
    }

    package mutating func awaitRestore(of port: PortIndex) {
        refuse(.notCaughtUp)
        verdict.tracking = Tracking(task: .awaitRestore(port))
    }

    /// Makes the flow match the recirculation ID and the lookup's result, so that it doesn't catch packets at another stage of
    /// the lookup, or with another role in their connection.
    mutating func includePass(at port: PortIndex) {
        verdict.mask.include(.recirculationID)
        guard original.etherType == EtherType.ipv4 || original.etherType == EtherType.ipv6,
            original.trackingPass != nil || portRecords[Int(port.value)].sentChain >= 0
        else { return }
        verdict.mask.include(.ipProtocol)
        verdict.mask.include(.ipFragment)
        guard let pass = original.trackingPass else { return }
        if pass.isRepeated { verdict.isCacheable = false }
        for field in [FlowField.trackedState, .trackedPeer, .trackedTarget] { verdict.mask.include(field) }
        readFlags()
    }

    /// Decides whether a packet that hasn't been looked up yet needs a conntrack lookup. Ports in a security group always need
    /// one. Other ports need one only if the packet's path reads connection state.
    private mutating func simulateFirstPass(_ packet: borrowing SimulatedPacket, at port: PortIndex, _ zone: UInt16) {
        let isInGroup = portRecords[Int(port.value)].sentChain >= 0
        var (mask, tags) = (FlowMask(), [fabric.tag(port)])
        if !isInGroup {
            let found = walk(packet, at: port, assuming: Assumption(role: .request, target: 0))
            // While the zone is restored, a packet that seems to need rows may belong to an entry that is still missing. Look
            // it up too, because the barrier can hold only packets that were looked up.
            let mayWait = found.obstacle != nil && state.isRestoring(portRecords[Int(port.value)].tunnelKey)
            guard let read = found.maskAtFirstRead ?? (mayWait ? verdict.mask : nil) else {
                if found.lentTarget != nil, attemptUnconfirmedReply(packet, at: port, zone) { return }
                if found.statelessObstacle != nil { fallBackToRows(packet, at: port) }
                return
            }
            (mask, tags) = (read, verdict.tags)
        }
        begin(packet)
        (verdict.mask, verdict.tags) = (mask, tags)
        for field in [FlowField.inPort, .etherType, .ipProtocol, .ipFragment] { verdict.mask.include(field) }
        verdict.tracking = Tracking(atSender: .lookUp(TrackingPass(.sent, zone: zone)), isPermanent: isInGroup)
    }

    private mutating func assumption(for key: FlowKey) -> Assumption? {
        guard let match = key.trackingMatch else {
            return key.isSYN || key.ipProtocol == IPProtocol.udp
                ? Assumption(role: .opening, target: committedTarget) : nil
        }
        guard match.label.isClient != match.isReply, !match.label.isReservation else { return nil }
        if match.isReply {
            return Assumption(
                role: .reply, entryHost: UInt16(truncatingIfNeeded: match.label.peer), edge: match.label.edge)
        }
        // A SYN counts as an opening even if it has an entry, so that it must pass the current rules. The entry may predate them.
        return Assumption(role: key.isSYN ? .opening : .request, target: match.label.target)
    }

    /// Simulates the packet again, with rows instead of an assumption. Keeps the failed simulation's mask and tags, because the
    /// verdict also depends on the cause of that failure.
    private mutating func fallBackToRows(_ packet: borrowing SimulatedPacket, at port: PortIndex) {
        let (mask, tags, steps) = (verdict.mask, verdict.tags, current.ruleSteps)
        walk(packet, at: port)
        verdict.mask.formUnion(mask)
        addTags(tags)
        current.ruleSteps += steps
    }

    mutating func addTags(_ tags: [Tag]) {
        if tags.count > 64 {
            var known = Set(verdict.tags)
            return verdict.tags += tags.filter { known.insert($0).inserted }
        }
        for tag in tags where !verdict.tags.contains(tag) { verdict.tags.append(tag) }
    }

    /// Simulates a packet under an assumption, and turns the verdict into one for the fast path. Returns the obstacle that leaves
    /// the packet to rows, or `nil` if the caller should use the verdict as it is.
    mutating func attempt(
        _ packet: borrowing SimulatedPacket, at port: PortIndex, _ zone: UInt16, _ assumption: Assumption
    ) -> TrackingObstacle? {
        let found = walk(packet, at: port, assuming: assumption)
        if found.maskAtFirstRead == nil || found.obstacle != nil { return found.statelessObstacle }
        verdict.tags.append(TrackingScope.tag)
        guard var delivery else {
            // Keep waiting for this ECMP route's next hop. Falling back to rows might send the packet by another route.
            if found.isSpread, verdict.wait != nil { return nil }
            guard packet.key.trackingMatch != nil, verdict.outputs.isEmpty else { return undeliveredReason }
            // The packet has an entry but no output: it is dropped, answered by a device, or waits for a neighbor's MAC. An
            // obstacle would hand its connection over to rows for good. So keep the verdict instead, and match only this
            // connection's tuple.
            for field in [FlowField.sourcePort, .destinationPort] { verdict.mask.include(field) }
            verdict.mask.includeSource(prefix: 128)
            verdict.mask.includeDestination(prefix: 128)
            verdict.learned.removeAll(where: \.isOfConnection)
            verdict.connections = []
            return nil
        }
        if found.role == .reply, let edge = found.edge.flatMap(fabric.port(ofKey:)), edge != delivery.port,
            fabric.failoverPeers(of: delivery.port).contains(edge),
            let obstacle = detour(&delivery, from: port, by: edge)
        {
            return obstacle
        }
        if let obstacle = zoneObstacle(at: delivery.port) { return obstacle }
        // A loan implies a wide flow, because only busy ports have loans.
        let isWide = isSenderBusy || found.loan != nil
        var tracking = Tracking(role: found.role, needsRecord: found.needsRecord, isWide: isWide)
        var kind: TunnelKeys.Tracked? = .reply
        var mayMeetMovedConnections = false
        if found.role == .reply {
            if found.isUnconfirmed, !answersOutboundRequest(found, from: port, to: delivery) { return .asymmetric }
            // Keep only the mirror copies from before NAT. The client's host makes the others, after its entry translates the
            // reply.
            verdict.copies.removeSubrange((found.copiesBeforeNAT ?? verdict.copies.count)...)
        } else {
            let anyEdge = acceptsAnyEdge(found, from: port, to: delivery)
            if found.isSpread, !anyEdge { return .equalRoutes }
            guard var commit = clientCommit(to: delivery, in: zone, found) else { return .severalTranslations }
            if let label = packet.key.trackingMatch?.label {
                if anyEdge, hasChangedOnlyEdge(from: label.peer, to: delivery.port) { commit.label.peer = label.peer }
                guard (label.peer, label.target) == (commit.label.peer, commit.label.target) else {
                    return .otherTarget
                }
            } else {
                if let obstacle = roundTripObstacle(from: port, delivery, commit, found.block, acceptsAnyEdge: anyEdge)
                {
                    return obstacle
                }
                // A SYN from an edge skips the check for connections that have moved from another edge: a SYN continues no
                // connection, and the server's zone finds collisions between edges.
                let isArbitrated = packet.key.isSYN && fabric.isNamedEdge(port, hasNAT: true)
                if !isArbitrated && meetsMovedConnection(at: port) || followsRows(at: port) { return .otherOwner }
                guard admitsEntry(of: fabric.owner(of: port, serving: delivery.port), &tracking) else { return nil }
                if case .source = commit.nat { tracking.block = found.block }
                mayMeetMovedConnections = !isArbitrated && hasClientMoved(to: port)
            }
            (tracking.atSender, kind) = (.commit(commit), requestKind(from: port, delivery))
            // If replies may come in by any edge, the exit needs no entry: they pass as unconfirmed replies. UDP without a lent
            // port still commits one there, because a datagram without an entry is first simulated as an opening, and rules for
            // new connections could then apply to a reply.
            if anyEdge, original.ipProtocol == IPProtocol.tcp || found.lentTarget != nil { kind = nil }
            if kind == .edge, !addEdgeHeader(port, lastHop: found.lastHop, delivery) { return .port }
        }
        if let kind { addArrival(kind, delivery, &tracking) }
        // Match exact addresses, because `selvage observe` lists traffic by what flows match. A wide flow that logs nothing
        // matches only the addresses that belong to the sending or the receiving port.
        let isLogged = !verdict.logs.isEmpty
        if !isWide || isLogged || has(original.ipSource, port) { verdict.mask.includeSource(prefix: 128) }
        if !isWide || isLogged || has(delivery.key.ipDestination, delivery.port) {
            verdict.mask.includeDestination(prefix: 128)
        }
        if isLogged || !isWide && found.role == .opening { verdict.mask.include(.destinationPort) }
        if isLogged { verdict.mask.include(.sourcePort) }
        let isDecidedByNode = found.isBalancedByNode || isLogged || tracking.needsRecord || mayMeetMovedConnections
        if found.role == .opening && isDecidedByNode || committedTarget != nil { verdict.isCacheable = false }
        verdict.learned.removeAll(where: \.isOfConnection)
        if found.target == nil { verdict.learned += verdict.translations.compactMap(\.balance).map(Learned.balance) }
        if let block = tracking.block {
            verdict.learned.append(.block(block))
            if state.isCrowded(block) { verdict.isCacheable = false }
        }
        if found.target == nil, found.role == .opening, let loan = found.loan { verdict.learned.append(.loan(loan)) }
        (verdict.connections, verdict.translations, verdict.tracking) = ([], [], tracking)
        return nil
    }

    /// Whether the last simulated opening may get an entry. If the conntrack table or a quota has no room for it, changes the
    /// verdict to a drop and returns false.
    private mutating func admitsEntry(of owner: ConnectionOwner, _ tracking: inout Tracking) -> Bool {
        var shortage = state.hasRoomForEntries(of: owner.tenant) ? nil : Shortage(.conntrack, of: owner.tenant)
        if shortage == nil, state.isCounted(owner.tenant) {
            tracking.needsRecord = true
            // Of the limits on rows, only quotas also apply to an entry. A full row table doesn't, as entries take no room in it.
            shortage = verdict.learned.lazy.filter(\.isOfConnection)
                .compactMap { [state] in state.shortage(for: $0, owner: owner) }.first { $0.resource.isQuota }
        }
        guard let shortage else { return true }
        refuse(for: shortage, of: owner)
        return false
    }

    /// Why a port can't be the receiving end of a fast-path connection; `nil` if it can.
    mutating func zoneObstacle(at index: PortIndex) -> TrackingObstacle? {
        guard fabric.isTrackable(index) else { return .port }
        let port = portRecords[Int(index.value)]
        guard port.attachment == .remote else {
            if scope.zones[port.tag] != nil { return nil }
            return scope.missingKernelFeatures.isEmpty ? .port : .kernel
        }
        for owner in [fabric.hosts[Int(port.host)].tag, port.tag] {
            verdict.tags.append(.health(of: Tag.trackerMember, pool: owner))
            if let health = state.health(of: Tag.trackerMember, pool: owner), !health.isUp {
                return health.finding == .unreachable ? .kernel : .port
            }
        }
        return nil
    }

    /// Chooses the tunnel key's mark for the last simulated request. If another claimant could send the same tuple to this
    /// server, the mark makes the server's host look the request up before it commits, because only the server's zone sees both
    /// connections.
    mutating func requestKind(from port: PortIndex, _ delivery: Delivery) -> TunnelKeys.Tracked {
        if isPublished(from: port) { return .published }
        if fabric.isNamedEdge(port, hasNAT: !verdict.translations.isEmpty) { return .edge }
        if verdict.translations.isEmpty { return .request }
        return has(original.ipSource, port) && delivery.key.ipSource == original.ipSource ? .translated : .shared
    }

    /// If rows translate the last simulated request without SNAT, sends it through its server's zone, which reserves the tuple or
    /// finds a collision.
    @inline(never)
    private mutating func reserveAtServer() {
        guard original.isTrackable, verdict.packets.isEmpty, verdict.fragmentSize == 0,
            let delivery = deliveryReservedAtServer, !delivery.key.hasVLAN, zoneObstacle(at: delivery.port) == nil
        else { return }
        var tracking = Tracking()
        addArrival(.reserved, delivery, &tracking)
        verdict.tracking = tracking
        verdict.tags.append(TrackingScope.tag)
    }

    /// The egress port and final header of the last simulated packet, if it is a request that rows translate without SNAT. It
    /// needs a reservation, because a zone doesn't see rows and could otherwise give the same tuple to another connection.
    var reservedDelivery: Delivery? {
        mutating get {
            guard !verdict.translations.isEmpty, verdict.translations.allSatisfy({ !$0.isReturn && $0.keepsSource })
            else { return nil }
            return soleDelivery
        }
    }

    /// Like ``reservedDelivery``, for the reservation in the server's zone. `nil` if the request leaves by its ingress port:
    /// client and server then share one zone, where the client's reservation already holds the tuple.
    var deliveryReservedAtServer: Delivery? {
        mutating get {
            guard let delivery = reservedDelivery, delivery.port.value != current.ingressPort else { return nil }
            return delivery
        }
    }

    /// Whether the last simulated request came in at a published port or VIP.
    mutating func isPublished(from port: PortIndex) -> Bool {
        fabric.isPublished(original.tuple, at: port)
    }

    package func has(_ address: IPAddress, _ index: PortIndex) -> Bool { fabric.has(address, index, state) }

    /// The client's entry for the last simulated request; `nil` if one entry can't do its NAT.
    mutating func clientCommit(to delivery: Delivery, in zone: UInt16, _ found: Assumption) -> TrackingCommit? {
        var label = TrackingLabel(isClient: true, peer: portRecords[Int(delivery.port.value)].tunnelKey)
        label.target = found.lentTarget ?? 0
        (label.clientMAC, label.nextHopMAC) = (original.etherSource, original.etherDestination)
        verdict.mask.include(.etherSource)
        verdict.mask.include(.etherDestination)
        label.isDNS = isDNS(original)
        var commit = TrackingCommit(zone: zone, label, for: original)
        // Leave a connection that several routers translate to rows. An entry knows only the first and the last tuple, so
        // nothing would keep the tuple between the routers unique. This also counts a router's row that rewrites nothing, and
        // only marks a direct connection to a server that DNAT also leads to.
        if verdict.translations.count > 1 { return nil }
        if found.lentTarget == nil {
            if !verdict.translations.isEmpty { commit.nat = .uniquePort }
        } else if let block = found.block {
            commit.nat = .source(block.address, ports: block.ports)
        }
        for use in verdict.translations where use.isRedirected {
            guard use.original == original.tuple, use.reply.reversed == delivery.key.tuple else { return nil }
            commit.nat = .destination(use.reply.source, port: use.reply.sourcePort)
            commit.label.target = TrackingLabel.hash(ofTarget: use.reply.source, port: use.reply.sourcePort)
            verdict.mask.includeDestination(prefix: 128)
            verdict.mask.include(.destinationPort)
        }
        return commit
    }

    mutating func isDNS(_ key: FlowKey) -> Bool {
        key.ipProtocol == IPProtocol.udp
            && readPort(key.destinationPort, isSource: false, in: PortRange(DNSQuery.port, DNSQuery.port))
    }

    /// Sends the packet through its receiver's zone. For a remote receiver this marks the tunnel key, and for a local one it adds
    /// a conntrack step to this flow.
    mutating func addArrival(_ kind: TunnelKeys.Tracked, _ delivery: Delivery, _ tracking: inout Tracking) {
        if case .remote(let host, let key) = verdict.outputs[0].destination {
            verdict.outputs[0].destination = .remote(host, key: key | kind.rawValue)
        } else if let zone = scope.zones[fabric.tag(delivery.port)] {
            tracking.atReceiver = arrivalStep(kind, delivery.key, at: delivery.port, zone, from: scope.ownEntryNumber)
        }
    }

    /// The packet's egress port and final header. `nil` unless there is exactly one output, without a VLAN tag, and one flow can
    /// apply the verdict to many connections.
    var delivery: Delivery? {
        mutating get {
            guard isGeneral, let found = soleDelivery, !found.key.hasVLAN else { return nil }
            return found
        }
    }

    package var receiver: PortIndex? { mutating get { soleDelivery?.port } }

    var soleDelivery: Delivery? {
        mutating get {
            guard verdict.outputs.count == 1 else { return nil }
            let port: PortIndex? =
                switch verdict.outputs[0].destination {
                case .local(let port): port
                case .remote(let host, let key):
                    (fabric.port(ofKey: key) ?? fabric.port(ofTrackedKey: key)).map { fabric.port($0, at: host) }
                }
            guard let port else { return nil }
            return Delivery(port: port, key: verdict.headers[Int(verdict.outputs[0].header)].key)
        }
    }

    var undeliveredReason: TrackingObstacle {
        mutating get {
            if !verdict.connectionTags.isEmpty { return .equalRoutes }
            return soleDelivery?.key.hasVLAN == true ? .otherPacket : .undelivered
        }
    }

    private var isGeneral: Bool {
        mutating get {
            verdict.isCacheable && verdict.wait == nil && verdict.connectionTags.isEmpty && verdict.packets.isEmpty
        }
    }

    /// Simulates a SYN as a new connection, ignoring existing rows. Returns true if the rules drop it without a log or a reply,
    /// and would do so for every SYN that the verdict's mask matches. One flow can then drop them all without upcalls.
    package mutating func simulateRefused(_ packet: borrowing SimulatedPacket, at port: PortIndex) -> Bool {
        guard packet.key.isSYN, packet.key.ipFragment == FragmentKind.none, packet.key.trackingMatch == nil else {
            return false
        }
        let found = walk(packet, at: port, assuming: Assumption(role: .opening))
        verdict.mask.include(.ipProtocol)
        verdict.mask.include(.ipFragment)
        readFlags()
        if scope.zones[fabric.tag(port)] != nil || packet.key.trackingPass != nil { includePass(at: port) }
        // Flows are revalidated asynchronously, so such a flow could drop the SYN that follows a DNS reply.
        return verdict.drop == .filtered && isGeneral && verdict.logs.isEmpty && found.obstacle == nil
            && !found.isBalancedByNode && verdict.namesTag == nil
    }

    mutating func walk(_ packet: borrowing SimulatedPacket, at port: PortIndex, assuming assumption: Assumption)
        -> Assumption
    {
        assumed = assumption
        walk(packet, at: port)
        finishBlock()
        return assumed.take() ?? assumption
    }
}
