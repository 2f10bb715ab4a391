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
/// | a client's entry | request | the same, if the entry names the same server | the same |
/// | a server's entry | reply | forwards without NAT | delivered if the client's entry is found |
/// | anything else | rows say | matches one connection, and does all NAT | delivered |
///
/// Rows are always a correct fallback, for each packet and on each host by itself. The client's host makes them for connections that
/// last, or when a host misses them. In turn, a missing client's entry is loaded from rows, and requests restore the server's.
extension Simulator {
    /// The single port that a verdict delivers to, with the header there.
    struct Delivery {
        var port: PortIndex
        var key: FlowKey
    }

    /// Simulates a packet from a port with a zone.
    @inline(never)
    mutating func simulateTracked(_ packet: borrowing SimulatedPacket, at port: PortIndex, zone: UInt16) {
        if !packet.key.isTrackable {
            walk(packet, at: port)
        } else if packet.key.trackingPass == nil {
            simulateFirstPass(packet, at: port, zone)
        } else if let assumption = assumption(for: packet.key) {
            let obstacle = attempt(packet, at: port, zone, assumption)
            if obstacle != nil { fallBackToRows(packet, at: port) }
            // Without a flow, the next packet loads the row again if that fails now.
            if obstacle == .hasRow, loadableDelivery(from: port) != nil { verdict.isCacheable = false }
        } else {
            walk(packet, at: port)
        }
        includePass(at: port)
    }

    /// Matches what tells the packet from those that take another pass or get another role.
    mutating func includePass(at port: PortIndex) {
        verdict.mask.include(.recirculationID)
        guard original.etherType == EtherType.ipv4 || original.etherType == EtherType.ipv6,
            original.trackingPass != nil || portRecords[Int(port.value)].sentChain >= 0
        else { return }
        verdict.mask.include(.ipProtocol)
        verdict.mask.include(.ipFragment)
        guard original.trackingPass != nil else { return }
        for field in [FlowField.trackedState, .trackedPeer, .trackedTarget] { verdict.mask.include(field) }
        readFlags()
    }

    /// Security groups read the state of every packet. Other ports pay for a lookup only on paths that need it.
    private mutating func simulateFirstPass(_ packet: borrowing SimulatedPacket, at port: PortIndex, _ zone: UInt16) {
        let isInGroup = portRecords[Int(port.value)].sentChain >= 0
        var (mask, tags) = (FlowMask(), [fabric.tag(port)])
        if !isInGroup {
            let found = walk(packet, at: port, assuming: Assumption(role: .request, target: 0))
            guard let read = found.maskAtFirstRead else {
                if found.obstacle != nil { fallBackToRows(packet, at: port) }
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
        guard match.label.isClient != match.isReply else { return nil }
        if match.isReply { return Assumption(role: .reply, entryHost: UInt16(truncatingIfNeeded: match.label.peer)) }
        // The entry may be older than the rules, so a SYN has to pass them.
        return Assumption(role: key.isSYN ? .opening : .request, target: match.label.target)
    }

    /// Simulates by rows. The verdict also depends on whatever made the last simulation fail.
    private mutating func fallBackToRows(_ packet: borrowing SimulatedPacket, at port: PortIndex) {
        let (mask, tags, steps) = (verdict.mask, verdict.tags, ruleSteps)
        walk(packet, at: port)
        verdict.mask.formUnion(mask)
        addTags(tags)
        ruleSteps += steps
    }

    mutating func addTags(_ tags: [Tag]) {
        if tags.count > 64 {
            var known = Set(verdict.tags)
            return verdict.tags += tags.filter { known.insert($0).inserted }
        }
        for tag in tags where !verdict.tags.contains(tag) { verdict.tags.append(tag) }
    }

    /// Returns `nil` if the verdict stands: it is for the datapath to track, or needs no state at all.
    mutating func attempt(
        _ packet: borrowing SimulatedPacket, at port: PortIndex, _ zone: UInt16, _ assumption: Assumption
    ) -> TrackingObstacle? {
        let found = walk(packet, at: port, assuming: assumption)
        if found.maskAtFirstRead == nil || found.obstacle != nil { return found.obstacle }
        verdict.tags.append(TrackingScope.tag)
        guard let delivery else { return undeliveredReason }
        guard fabric.isTrackable(delivery.port) else { return .port }
        var tracking = Tracking(role: found.role, needsRows: found.needsRows, isWide: isSenderBusy)
        var kind = TunnelKeys.Tracked.reply
        if found.role == .reply {
            if verdict.copies.count > found.copiesBeforeNAT ?? .max { return .mirrored }
        } else {
            guard let commit = clientCommit(to: delivery, in: zone) else { return .severalTranslations }
            if let label = packet.key.trackingMatch?.label {
                guard (label.peer, label.target) == (commit.label.peer, commit.label.target) else {
                    return .otherTarget
                }
            } else if let obstacle = openingObstacle(from: port, delivery, commit) {
                return obstacle
            }
            (tracking.atSender, tracking.rows) = (.commit(commit), pathRows)
            kind = isPublished(from: port) ? .published : .request
        }
        guard addArrival(kind, delivery, &tracking) else { return .port }
        // Exact addresses keep `observe` precise. Only busy ports give them up, for addresses that no port has.
        tracking.isSourceOwned = has(original.ipSource, port)
        if !isSenderBusy || tracking.isSourceOwned { verdict.mask.includeSource(prefix: 128) }
        if !isSenderBusy || has(delivery.key.ipDestination, delivery.port) {
            verdict.mask.includeDestination(prefix: 128)
        }
        if !isSenderBusy, found.role == .opening { verdict.mask.include(.destinationPort) }
        if found.isBalancedByNode || committedTarget != nil { verdict.isCacheable = false }
        verdict.learned.removeAll(where: \.isOfConnection)
        if found.target == nil { verdict.learned += verdict.translations.compactMap(\.balance).map(Learned.balance) }
        (verdict.connections, verdict.translations, verdict.tracking) = ([], [], tracking)
        return nil
    }

    /// Whether the last simulated request came in at an entry address.
    mutating func isPublished(from port: PortIndex) -> Bool {
        portRecords[Int(port.value)].isOutside && Transit.isEntry(original.ipDestination)
    }

    /// Whether a workload's port has an address, configured or leased.
    mutating func has(_ address: IPAddress, _ index: PortIndex) -> Bool {
        let port = portRecords[Int(index.value)]
        return !port.isRouter
            && (fabric.owns(port, address) || state.leasedAddress(at: port.tag, family: address.family) == address)
    }

    /// The client's entry for the last simulated request; `nil` if one entry can't do its NAT.
    mutating func clientCommit(to delivery: Delivery, in zone: UInt16) -> TrackingCommit? {
        var label = TrackingLabel(isClient: true, peer: portRecords[Int(delivery.port.value)].tunnelKey)
        (label.clientMAC, label.nextHopMAC) = (original.etherSource, original.etherDestination)
        verdict.mask.include(.etherSource)
        verdict.mask.include(.etherDestination)
        label.isDNS = isDNS(original)
        var commit = TrackingCommit(zone: zone, label, for: original)
        if !verdict.translations.isEmpty { commit.nat = .uniquePort }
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

    /// Has the receiver's zone see the packet: by the tunnel key, or by a step of this flow. False: a local receiver has no zone.
    mutating func addArrival(_ kind: TunnelKeys.Tracked, _ delivery: Delivery, _ tracking: inout Tracking) -> Bool {
        if case .remote(let host, let key) = verdict.outputs[0].destination {
            verdict.outputs[0].destination = .remote(host, key: key | kind.rawValue)
            return true
        }
        guard let zone = scope.zones[fabric.tag(delivery.port)] else { return false }
        tracking.atReceiver = arrivalStep(kind, delivery.key, in: zone, entryHost: scope.ownEntryNumber)
        return true
    }

    /// `nil` unless one flow can carry out the verdict for many connections.
    var delivery: Delivery? {
        mutating get {
            guard isGeneral, let found = soleDelivery, !found.key.hasVLAN else { return nil }
            return found
        }
    }

    var soleDelivery: Delivery? {
        mutating get {
            guard verdict.outputs.count == 1 else { return nil }
            let port: PortIndex? =
                switch verdict.outputs[0].destination {
                case .local(let port): port
                case .remote(_, let key): fabric.port(ofKey: key)
                }
            guard let port else { return nil }
            return Delivery(port: port, key: verdict.headers[Int(verdict.outputs[0].header)].key)
        }
    }

    var undeliveredReason: TrackingObstacle {
        mutating get {
            if verdict.wait != nil { return .unknownNeighbor }
            if !verdict.logs.isEmpty { return .logged }
            if !verdict.connectionTags.isEmpty { return .equalRoutes }
            return soleDelivery?.key.hasVLAN == true ? .otherPacket : .undelivered
        }
    }

    private var isGeneral: Bool {
        mutating get {
            verdict.isCacheable && verdict.wait == nil && verdict.connectionTags.isEmpty && verdict.packets.isEmpty
                && verdict.logs.isEmpty
        }
    }

    /// The rows that the last simulated request has read or would begin.
    var pathRows: [PathRow] {
        mutating get {
            verdict.translations.map(PathRow.translation)
                + verdict.connections.map { .connection($0.tuple, zone: $0.zone) }
        }
    }

    /// Simulates a SYN as if no connection had its ports. Returns whether the verdict drops it and others like it silently.
    package mutating func simulateRefused(_ packet: borrowing SimulatedPacket, at port: PortIndex) -> Bool {
        guard packet.key.isSYN, packet.key.ipFragment == FragmentKind.none, packet.key.trackingMatch == nil else {
            return false
        }
        let found = walk(packet, at: port, assuming: Assumption(role: .opening))
        verdict.mask.include(.ipProtocol)
        verdict.mask.include(.ipFragment)
        readFlags()
        if scope.zones[fabric.tag(port)] != nil || packet.key.trackingPass != nil { includePass(at: port) }
        return verdict.drop == .filtered && isGeneral && found.obstacle == nil && !found.isBalancedByNode
    }

    mutating func walk(_ packet: borrowing SimulatedPacket, at port: PortIndex, assuming assumption: Assumption)
        -> Assumption
    {
        assumed = assumption
        walk(packet, at: port)
        return assumed.take() ?? assumption
    }
}
