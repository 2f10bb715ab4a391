// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Router SNAT on the fast path, with ports from a block that is lent to the client (``LentBlock``).
///
/// The client's entry chooses the SNAT port, and translates both directions. A simulation knows only the block, so it uses
/// stand-ins: any port of the block for a request's SNAT port, and a reply's SNAT port for the client's original port.
extension Simulator {
    /// A snapshot of the verdict from when a lent block was applied. It reveals whether later devices log or read the stand-in
    /// port.
    struct BlockMark {
        var logCount: Int
        var sourcePortMask: UInt16
        /// Whether a device before the SNAT router, such as a firewall, has read connection state. Such a device sees a reply
        /// while it is still addressed to the SNAT address.
        var followsLookup: Bool
    }

    // MARK: - Requests

    /// Applies a SNAT rule under an assumption. Returns false if only rows can translate the packet.
    @inline(never)
    mutating func translateToLentPort(
        _ request: SourceRequest?, _ view: UnsafePointer<TranslationView>, _ place: FilterContext
    ) -> Bool {
        guard let request, let assumption = assumed, assumption.role != .reply,
            !current.translating.isRedirected, verdict.translations.isEmpty, hasOwnSource(key.ipSource)
        else { return obstruct(.sourceNAT) }
        verdict.mask.includeSource(prefix: 128)
        let (before, target) = (key.tuple, assumption.target ?? 0)
        if target != 0 { readAssumption() }
        if TrackingLabel.isLoan(target: target) {
            guard translateByLoan(request, target: target) else { return false }
        } else if let translated = assumption.translated, TrackingLabel.isBlock(target: target) {
            assumed?.lentTarget = target
            setSource(translated.source, port: translated.sourcePort)
        } else if target != 0 {
            guard let block = blockOfEntry(target, request) else { return false }
            apply(block)
        } else if !openWithLentPort(request, view) {
            return obstruct(.sourceNAT)
        }
        use(before, key.tuple.reversed, isNew: true, isReturn: false, place)
        return true
    }

    /// Whether an address is the packet's original source, and belongs to its ingress port. All connections from that address
    /// then pass this port's zone, so the zone can choose their SNAT ports without colliding with another zone.
    private mutating func hasOwnSource(_ address: IPAddress) -> Bool {
        current.ingressPort >= 0 && address == original.ipSource && has(address, PortIndex(current.ingressPort))
    }

    /// Applies the loan or the block for a new connection. Returns false if there is none, or if the connection isn't new.
    private mutating func openWithLentPort(_ wanted: SourceRequest, _ view: UnsafePointer<TranslationView>) -> Bool {
        guard fitsLentBlock else { return false }
        var request = wanted
        request.redirected = redirectedPorts(for: request, view)
        depend(on: request.borrowerTag)
        let block = isBlockFull ? nil : presetBlock(for: request) ?? state.openBlock(for: request)
        // Make the packet take a conntrack lookup first, so that an existing connection keeps the SNAT port of its entry or
        // rows. DNS queries of a client without a block have no entry or reservation to find, so they skip the lookup.
        if block != nil || !isDNS(key) || state.hasBlock(for: request) { readAssumption() }
        let isNew = assumed?.target == nil
        if isNew, let loan = loanToOpen(request) {
            apply(loan)
            return true
        }
        if key.isSYN || key.ipProtocol == IPProtocol.udp { blockRequest = request }
        guard isNew, let block else { return false }
        apply(block)
        return true
    }

    /// Whether a lent block may translate the packet: its source port is at least 1024, and it is TCP, or UDP to a port below
    /// 1024. UDP to higher ports, such as STUN, needs a NAT mapping that stays the same when the workload gets a block. Makes
    /// the flow match the port bits that decide this.
    private var fitsLentBlock: Bool {
        mutating get {
            readPort(key.sourcePort, isSource: true, in: ConnectionTuple.unprivilegedPorts)
                && (key.ipProtocol == IPProtocol.tcp
                    || readPort(key.destinationPort, isSource: false, in: ConnectionTuple.blockUDPPorts))
        }
    }

    private mutating func blockOfEntry(_ target: UInt32, _ request: SourceRequest) -> LentBlock? {
        if let block = presetBlock(for: request) ?? state.block(withTarget: target, for: request) { return block }
        // The entry's block is no longer lent. For UDP, report an obstacle that causes a hand-over, so that the session keeps its
        // SNAT port. Reporting a changed target (`otherTarget`) would remove the entry instead.
        let keepsSession = key.ipProtocol == IPProtocol.udp && TrackingLabel.isBlock(target: target)
        _ = obstruct(keepsSession ? .sourceNAT : .otherTarget)
        return nil
    }

    private mutating func presetBlock(for request: SourceRequest) -> LentBlock? {
        assumed?.block.flatMap { $0.router == request.zone && $0.client == request.tuple.source ? $0 : nil }
    }

    private mutating func apply(_ block: LentBlock) {
        mark(block)
        // Clear the mask's source port bits, so that `finishBlock` can tell whether a later device has read the stand-in port.
        verdict.mask.bits.sourcePort = 0
        setSource(block.address, port: nil)
        key.sourcePort = key.sourcePort & ~block.mask | block.firstPort
        written.bits.sourcePort |= block.mask
        headerChanged()
    }

    private mutating func mark(_ block: LentBlock) {
        depend(on: block.tag)
        let mark = BlockMark(
            logCount: verdict.logs.count, sourcePortMask: verdict.mask.bits.sourcePort,
            followsLookup: assumed?.maskAtFirstRead != nil)
        assumed?.block = block
        assumed?.blockMark = mark
        assumed?.lentTarget = block.target
    }

    /// Completes a simulation that has applied a lent block. If a later rule or log has used the stand-in port, leaves the
    /// packet to rows: the real SNAT port differs, so the rule could decide wrongly, and the log would name the wrong port.
    mutating func finishBlock() {
        guard let found = assumed, let block = found.block, let mark = found.blockMark else { return }
        if verdict.logs.count > mark.logCount { _ = obstruct(.sourceNAT) }
        if found.role != .reply {
            let read = verdict.mask.bits.sourcePort & ~block.mask
            verdict.mask.bits.sourcePort = mark.sourcePortMask | read
            // A rule that has read the stand-in port could decide differently for the real SNAT port, so it is an obstacle. The
            // bits that the ECMP hash reads are exempt: the hash only has to be the same for all packets of a connection.
            if read & ~Self.spreadBits != 0 { _ = obstruct(.sourceNAT) }
        } else if found.translations == nil {
            // Restore the SNAT address as the destination. The client's address was only needed to route the reply, and the
            // client's entry expects the reply untranslated.
            for output in verdict.outputs { verdict.headerSlots[Int(output.header)].key.ipDestination = block.address }
        }
    }

    /// Simulates one of the two steps by which a flow opens a connection in a lent block: the commit of the new entry, or the
    /// lookup after it. The lookup is needed because a commit fails silently if the block has no free port.
    mutating func simulateAttempt(_ packet: borrowing SimulatedPacket, _ pass: TrackingPass, at port: PortIndex) {
        if pass.kind == .commit {
            simulateWithZones(packet, at: port)
            if verdict.tracking?.block == nil { refuse(.notHere) }
            return
        }
        begin(packet)
        includeArrival()
        depend(on: fabric.tag(port))
        finish()
        // If the verifying lookup has found an entry, the commit's flow has already forwarded the packet. Discard this copy
        // without counting a drop.
        (verdict.isCacheable, verdict.drop) = (packet.key.trackingMatch != nil, nil)
    }

    /// Whether an opening would take the fast path with a block. Overwrites the verdict.
    package mutating func benefits(from block: LentBlock, _ packet: borrowing SimulatedPacket, at port: PortIndex)
        -> Bool
    {
        guard let zone = scope.zones[fabric.tag(port)] else { return false }
        let obstacle = attempt(packet, at: port, zone, Assumption(role: .opening, block: block))
        return obstacle == nil && verdict.tracking?.role == .opening
    }

    /// The SNAT row of the last simulated request, if the connection is of a kind that a lent block could translate instead.
    /// Rows and the client's zone could then both give it a SNAT port, so callers must make sure that only one does.
    var translationInPlaceOfBlock: TranslationUse? {
        mutating get {
            guard verdict.translations.count == 1, !verdict.outputs.isEmpty, case let use = verdict.translations[0],
                !use.isReturn, !use.keepsSource, !use.isRedirected, use.original.fitsLentBlock,
                hasOwnSource(use.original.source)
            else { return nil }
            return use
        }
    }

    /// Whether the last simulated request, which rows translate with SNAT, needs a reservation. Without one, a lent block's flow
    /// could take the connection's packets for a new connection, and give them another SNAT port.
    package var reservesSNAT: Bool {
        mutating get { translationInPlaceOfBlock?.original.needsSNATReservation == true }
    }

    // MARK: - Replies

    /// Routes a packet for a lent SNAT port to the workload that has the block or loan, under an assumption. Returns false if
    /// only rows can translate the packet.
    @inline(never)
    mutating func steerToBorrower(_ place: FilterContext) -> Bool {
        let reply = key.tuple
        let preset = assumed?.block.flatMap { $0.router == place.device && $0.address == reply.destination ? $0 : nil }
        if let block = preset ?? blockOfDestination(place) {
            // For a real reply, match the block's port range, because it selects the client. A reply that is only simulated to
            // check a new connection adds its mask to the request's flow, where these bits would needlessly match the client's
            // source port.
            if assumed?.client == nil { verdict.mask.bits.destinationPort |= block.mask }
            assumed?.block = block
            assumed?.lentTarget = block.target
            guard assumed?.role == .reply else { return obstruct(.sourceNAT) }
            mark(block)
            readAssumption()
            if assumed?.copiesBeforeNAT == nil { assumed?.copiesBeforeNAT = verdict.copies.count }
            setDestination(block.client, port: assumed?.translations?.first?.original.sourcePort)
        } else if !translateReplyByLoan(place) {
            return false
        }
        current.translating.match = TranslationMatch(original: key.tuple.reversed, reply: reply, side: .reply)
        use(key.tuple.reversed, reply, isNew: false, isReturn: true, place)
        return true
    }

    private mutating func blockOfDestination(_ place: FilterContext) -> LentBlock? {
        depend(on: .lentPort(key.destinationPort, of: .init(zone: place.device, address: key.ipDestination)))
        return state.block(forReply: key.tuple, in: place.device)
    }

    /// Whether the packet is for a lent SNAT port. The router must not reject it, because an entry may own its connection.
    mutating func isForLentPort(_ place: FilterContext) -> Bool {
        hasPorts && key.ipFragment != FragmentKind.later && !key.isSYN
            && (blockOfDestination(place) != nil || loanOfDestination(place) != nil)
    }

    /// Whether any router has lent a packet's destination port.
    mutating func meetsLentPort(_ packet: FlowKey) -> Bool { state.hasLentDestination(packet.tuple) }
}
