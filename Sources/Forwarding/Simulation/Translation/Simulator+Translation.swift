// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Progress of translation at the current router.
struct TranslationProgress {
    /// Index of the router's ``TranslationView``; -1: it translates nothing.
    var view: Int32 = -1
    /// Tuple of the packet as it reached the router, in the form of ``Simulator/translatorForm(of:)``.
    var tuple: ConnectionTuple?
    /// Known connection of the packet.
    var match: TranslationMatch?
    /// Whether ``match`` was looked up.
    var isLookedUp = false
    /// Whether the packet begins a connection that was redirected, or a direct one: see ``isDirect``.
    var isRedirected = false
    /// Whether the packet begins a connection to the own address of a machine that other connections are redirected to.
    var isDirect = false
    /// Whether a floating address redirected the packet.
    var isFloating = false
    /// Whether a client outside used a floating address. Its own address then stays unchanged.
    var isStatic = false
    /// Pool member chosen for a new connection.
    var balance: BalanceChoice?
    /// The worst members that may be chosen, because there are no better ones.
    var acceptedMembers = MemberAvailability.ready
    /// Source that an ICMP error leaves with, and the tuple that it quotes.
    var errorSource: IPAddress?
    var errorQuote: ConnectionTuple?
    /// The quoted tuple as the server knows it.
    var quoteAtServer: ConnectionTuple?
    /// The index in the verdict of the first connection that the router's own chains read.
    var firstConnection: Int?
    /// Whether a host has sent the packet to an announced VIP's own address.
    var isExternal = false
    /// Whether a workload has sent it to one of ``Translation/nodeAddresses``.
    var isToNode = false
    /// The connection of an external client, if the packet is a reply or an ICMP error for it.
    var externalReply: TranslationMatch?
}

/// Translation in routers: destinations as packets arrive, sources as they leave. In between, packets have the real addresses of
/// machines, in both directions.
///
/// Rules read only the fields that they need. A connection is looked up only if a rule applies, or if an address is one that
/// answers are sent to or from. All other traffic keeps its wide flows.
///
/// A simulation only proposes a new connection. The agent records it when the packet goes on, and simulates again if another thread
/// took the port. So a packet that is dropped further on leaks no port.
extension Simulator {
    // MARK: - As packets come

    /// Translates the destination. Returns false if the packet ends here.
    mutating func translateDestination(_ place: FilterContext, _ packet: borrowing SimulatedPacket) -> Bool {
        current.translating = TranslationProgress(
            view: current.translating.view, firstConnection: verdict.connections.count)
        guard let view = fabric.tables.policy.translations[Int(current.translating.view)] else { return true }
        verdict.mask.include(.ipProtocol)
        verdict.mask.include(.ipFragment)
        let isLater = key.ipFragment == FragmentKind.later
        if isICMP, !isLater {
            verdict.mask.include(.sourcePort)
            if Self.isError(UInt8(truncatingIfNeeded: key.sourcePort), key.etherType == EtherType.ipv6) {
                return translateError(view, place)
            }
        }
        let (mayReturn, bits) = view.pointee.returns.holds(key.ipDestination)
        verdict.mask.includeDestination(prefix: rounded(bits, key.ipDestination.family.width))
        if mayReturn { verdict.mask.includeDestination(prefix: 128) }
        let floating = mayReturn ? view.pointee.floating(key.ipDestination) : nil
        if let floating, isStateless(floating, at: place.inPort, view) {
            return float(to: floating.target, view, place, packet)
        }
        if isLater {
            guard lookUpFragment(place, packet), let match = current.translating.match else { return true }
            return apply(match, place)
        }
        // Only rows know the replies to SNAT. An assumption holds if a rule redirects the packet, which is checked below.
        if mayReturn && assumed == nil || isRedirected(view) {
            guard rulesOutReply(), lookUp(place, packet) else { return false }
            if let match = current.translating.match, followsConnection(match, floating, view) {
                return apply(match, place)
            }
        }
        if let floating {
            guard lookUp(place, packet) else { return false }
            if let match = current.translating.match {
                switch state(of: match, by: floating) {
                case .valid: return apply(match, place)
                case .removed: return endRemoved(match, place, packet)
                case .replaced, .down: current.translating.match = nil
                }
            }
            return redirect(to: floating.target, port: nil, isFloating: true, "floating IP", place)
        }
        var target: TargetRecord?
        switch view.pointee.frontends.isEmpty ? .none : findFrontend(view, place) {
        case .refused: return false
        case .target(let found): target = found
        case .none:
            if case .translate(let index) = run(view.pointee.destinationChain, place, 0) {
                target = view.pointee.targets[Int(index)]
            }
        }
        guard let target else {
            if mayReturn, assumed != nil { return steerToBorrower(place) }
            if mayReturn, current.translating.match == nil, isForLentPort(place) {
                return refuse(.noTranslation, place)
            }
            guard let match = current.translating.match else { return noteDirect(view, place, packet) }
            if isAmidConnection { return endRemoved(match, place, packet) }
            current.translating.match = nil
            return noteDirect(view, place, packet)
        }
        guard lookUp(place, packet) else { return false }
        // The host may know this connection. This router would know one of its own.
        if current.translating.isToNode, assumed == nil, current.translating.match == nil, isAmidConnection {
            return true
        }
        if mayReturn, isUnknownDatagram, !Transit.isEntry(key.ipDestination),
            readPort(
                key.destinationPort, isSource: false,
                in: PortRange(UInt16(ConnectionTuple.privilegedSubstitutes.lowerBound), .max))
        {
            return obstruct(.mayBeReply)
        }
        var fallback: TranslationMatch?
        if let match = current.translating.match {
            switch state(of: match, by: target, place, packet) {
            case .valid: return apply(match, place)
            case .removed: return endRemoved(match, place, packet)
            case .down: fallback = match
            case .replaced: break
            }
            current.translating.match = nil
        }
        if target.kind == .pool { return balance(target, place, packet, fallback: fallback) }
        guard target.first.family == key.ipDestination.family else { return true }
        return redirect(to: target, place)
    }

    /// Whether a port has a floating IP's outside clients.
    mutating func isStateless(_ floating: FloatingRecord, at port: Int32, _ view: UnsafePointer<TranslationView>)
        -> Bool
    {
        floating.port == port || view.pointee.floating(of: floating.target, port: port)?.address == floating.address
    }

    /// Translates a floating address for a client outside. That needs state only at ports that other connections are redirected
    /// to: a client may use one source port for both.
    private mutating func float(
        to machine: IPAddress, _ view: UnsafePointer<TranslationView>, _ place: FilterContext,
        _ packet: borrowing SimulatedPacket
    ) -> Bool {
        depend(onServer: machine, view)
        if hasPorts, key.ipFragment != FragmentKind.later, asksTarget(at: machine, view) {
            guard lookUp(place, packet) else { return false }
            if let match = current.translating.match, match.reply.source == machine { return apply(match, place) }
            current.translating.match = nil
            current.translating.isRedirected = mayBegin
        }
        if isTracing { noteTranslation("DNAT \(key.ipDestination) -> \(machine), floating IP", place) }
        setDestination(machine, port: nil)
        current.translating.isStatic = true
        return true
    }

    /// Whether the packet may be an answer from a machine that connections are redirected to.
    mutating func isRedirected(_ view: UnsafePointer<TranslationView>) -> Bool {
        let isMember = readServer(isSource: true, view)
        guard isMember, hasPorts, key.ipFragment != FragmentKind.later else { return isMember }
        return readPort(of: key.ipSource, isSource: true, in: view.pointee.serverPorts)
    }

    /// Whether a port of the packet is in a set. The flow matches only the bits that decide it.
    mutating func readPort(of server: IPAddress, isSource: Bool, in set: ServerPorts) -> Bool {
        let port = isSource ? key.sourcePort : key.destinationPort
        let (isMember, range) = set.find(server, port, key.ipProtocol)
        return readPort(port, isSource: isSource, in: range) && isMember
    }

    /// Notes a connection to the own address of a machine that other connections are redirected to. The machine's answers to both
    /// look alike, so both need a record. Returns false if the packet ends here.
    private mutating func noteDirect(
        _ view: UnsafePointer<TranslationView>, _ place: FilterContext, _ packet: borrowing SimulatedPacket
    ) -> Bool {
        if !asksServer(view) {
            guard asksFloating(view, place) else { return true }
            if assumed != nil { return obstruct(.floatingOwner) }
        } else if repliesToPublishedPort(view, place), !asksFloating(view, place) {
            return true
        }
        guard lookUp(place, packet) else { return false }
        if let match = current.translating.match { return apply(match, place) }
        guard mayBegin else { return true }
        current.translating.isDirect = true
        current.translating.isRedirected = true
        return true
    }

    /// Whether the destination is a port that connections are redirected to.
    mutating func asksTarget(_ view: UnsafePointer<TranslationView>) -> Bool {
        readServer(isSource: false, view) && hasPorts && asksTarget(at: key.ipDestination, view)
    }

    /// The same for all ports that a rule may redirect to, even if it doesn't name them.
    private mutating func asksServer(_ view: UnsafePointer<TranslationView>) -> Bool {
        readServer(isSource: false, view) && hasPorts
            && readPort(of: key.ipDestination, isSource: false, in: view.pointee.serverPorts)
    }

    private mutating func asksTarget(at server: IPAddress, _ view: UnsafePointer<TranslationView>) -> Bool {
        readPort(of: server, isSource: false, in: view.pointee.targetPorts)
    }

    /// Whether the packet goes to the own address of a machine with a floating one, and comes from where the floating one is used.
    /// The machine's answers have to keep its own address. All else that it sends there gets the floating one, without state.
    private mutating func asksFloating(_ view: UnsafePointer<TranslationView>, _ place: FilterContext) -> Bool {
        guard view.pointee.floatingCount > 0, hasPorts || isICMP else { return false }
        let (isInternal, bits) = view.pointee.internalAddresses.holds(key.ipDestination)
        verdict.mask.includeDestination(prefix: isInternal ? 128 : rounded(bits, key.ipDestination.family.width))
        return isInternal && view.pointee.floating(of: key.ipDestination, port: place.inPort) != nil
    }

    private mutating func redirect(to target: TargetRecord, _ place: FilterContext) -> Bool {
        // Choose by the client's address, so that all its connections reach the same target.
        let hash = mix(key.ipSource.high ^ 0x5e1f, key.ipSource.low)
        if target.count > 1 || target.base < 0 && target.ports.first != target.ports.last {
            verdict.mask.includeSource(prefix: 128)
        }
        var address = target.address(
            choices?.pick(among: target.count) ?? Int(truncatingIfNeeded: hash >> 33) % target.count)
        var port: UInt16?
        if target.hasPorts {
            let count = Int(target.ports.last) - Int(target.ports.first) + 1
            let offset =
                target.base >= 0
                ? Int(key.destinationPort) - Int(target.base)
                : choices?.pick(among: count) ?? Int(truncatingIfNeeded: hash >> 17) & 0xffff
            port = target.ports.first &+ UInt16(truncatingIfNeeded: ((offset % count) + count) % count)
            if count > 1, target.base >= 0, let port { choices?.shiftedPorts.append(port) }
        }
        if let tracked = assumed?.target, tracked != 0, target.count > 1 {
            // The range may have changed since the connection began.
            let number = port ?? key.destinationPort
            address =
                (0..<target.count).lazy.map(target.address).first {
                    TrackingLabel.hash(ofTarget: $0, port: number) == tracked
                } ?? address
        }
        return redirect(to: address, port: port, isFloating: false, "new connection", place)
    }

    /// Translates the destination of a new connection.
    mutating func redirect(
        to address: IPAddress, port: UInt16?, isFloating: Bool, _ why: @autoclosure () -> String, _ place: FilterContext
    ) -> Bool {
        guard mayBegin, current.translating.tuple != nil else { return refuse(.noTranslation, place) }
        if isTracing {
            noteTranslation(
                "DNAT \(name(key.ipDestination, key.destinationPort)) -> \(name(address, port)), \(why())", place,
                server: address, port: port ?? key.destinationPort
            )
        }
        verdict.mask.includeDestination(prefix: 128)
        if hasPorts { verdict.mask.include(.destinationPort) }
        current.translating.isRedirected = true
        current.translating.isFloating = isFloating
        setDestination(address, port: port)
        return true
    }

    /// Gives the packet the destination that its connection has.
    mutating func apply(_ match: TranslationMatch, _ place: FilterContext) -> Bool {
        if match.isExternal, match.side == .reply { current.translating.externalReply = match }
        // A workload must not speak for an external client.
        if match.isExternal, match.side == .original, !portRecords[Int(place.inPort)].isOutside {
            return refuse(.foreignSource, place)
        }
        switch match.side {
        case .original:
            setDestination(match.reply.source, port: match.reply.sourcePort)
        case .reply:
            setDestination(match.original.source, port: match.original.sourcePort)
        }
        if isTracing {
            let text = match.side == .reply ? "reply to" : "existing connection"
            noteTranslation(
                "\(text) \(match.original), mapped to \(match.reply.reversed)", place, server: key.ipDestination,
                port: key.destinationPort)
        }
        use(match.original, match.reply, isNew: false, isReturn: match.side == .reply, place)
        return true
    }

    // MARK: - Connections

    var isICMP: Bool {
        mutating get {
            key.ipProtocol == (key.etherType == EtherType.ipv6 ? IPProtocol.icmpv6 : IPProtocol.icmp)
        }
    }

    /// Whether the packet may be the first of its connection.
    var mayBegin: Bool {
        mutating get {
            if assumed != nil { return true }
            if key.ipProtocol == IPProtocol.tcp {
                readFlags()
                verdict.mask.bits.words[9] |= 0x04 << 48
                return key.tcpFlags & 0x04 == 0
            }
            if isICMP {
                let type = UInt8(truncatingIfNeeded: key.sourcePort)
                return Self.queryPorts(type, key.etherType == EtherType.ipv6).map { $0.0 != 0 } ?? false
            }
            return true
        }
    }

    /// Looks up the packet's connection. Returns false if the packet ends here.
    ///
    /// - Parameter isLate: whether only the source is left to translate. A connection that redirects the packet then doesn't count.
    mutating func lookUp(
        _ place: FilterContext, _ packet: borrowing SimulatedPacket, isLate: Bool = false
    ) -> Bool {
        if current.translating.isLookedUp { return true }
        current.translating.isLookedUp = true
        if assumed != nil {
            if !isLate { assumed?.readsTranslations = true }
            assumeTranslation(place)
            return true
        }
        verdict.mask.includeSource(prefix: 128)
        verdict.mask.includeDestination(prefix: 128)
        var tuple = ConnectionTuple(
            source: key.ipSource, destination: key.ipDestination, sourcePort: 0, destinationPort: 0,
            ipProtocol: key.ipProtocol)
        if hasPorts {
            verdict.mask.include(.sourcePort)
            verdict.mask.include(.destinationPort)
            (tuple.sourcePort, tuple.destinationPort) = (key.sourcePort, key.destinationPort)
            readFlags()
        } else if isICMP {
            // Flows can't match ICMP identifiers.
            verdict.isCacheable = false
            verdict.mask.include(.sourcePort)
            let type = UInt8(truncatingIfNeeded: key.sourcePort)
            guard let ports = Self.queryPorts(type, key.etherType == EtherType.ipv6) else { return true }
            // A flow that is re-evaluated has no packet, so no identifier: remove it, and let the next packet decide.
            guard current.queryID != nil else { return refuse(.noTranslation, place) }
            (tuple.sourcePort, tuple.destinationPort) = ports
            guard let form = translatorForm(of: tuple) else { return true }
            tuple = form
        }
        current.translating.tuple = tuple
        for use in verdict.translations where use.zone == place.device && use.original == tuple && use.isNew {
            // The packet passes this router twice.
            return refuse(.loop, place)
        }
        verdict.connectionTags.append(.translation(tuple, zone: place.device))
        current.translating.match = knownTranslation(tuple, zone: place.device)
        if current.translating.match == nil, !isOpening {
            verdict.missed.append(.translation(tuple, zone: place.device))
        }
        if let match = current.translating.match, isLate {
            // A connection that should have redirected the packet has lost its rule: ignore it.
            let kept =
                match.side == .original
                ? match.reply.source == key.ipDestination
                : match.side == .reply
                    && match.original.source == key.ipDestination
            if kept {
                use(match.original, match.reply, isNew: false, isReturn: match.side == .reply, place)
            } else {
                current.translating.match = nil
            }
        }
        if key.ipFragment == FragmentKind.first, let name = fragmentName(packet) {
            verdict.isCacheable = false
            verdict.learned.append(.fragment(name, zone: place.device, tuple: tuple))
        }
        return true
    }

    /// Tuple as translators store it. An ICMP query has its identifier in the client's port, and its type, marked with
    /// ``TranslationForm/query``, in the server's.
    mutating func translatorForm(of tuple: ConnectionTuple) -> ConnectionTuple? {
        guard tuple.ipProtocol == IPProtocol.icmp || tuple.ipProtocol == IPProtocol.icmpv6 else { return tuple }
        guard let queryID = current.queryID else { return nil }
        var form = tuple
        if tuple.sourcePort != 0 {
            (form.sourcePort, form.destinationPort) = (queryID, TranslationForm.query | tuple.sourcePort)
        } else {
            (form.sourcePort, form.destinationPort) = (TranslationForm.query | tuple.destinationPort, queryID)
        }
        return form
    }

    mutating func use(
        _ original: ConnectionTuple, _ reply: ConnectionTuple, isNew: Bool, isReturn: Bool, _ place: FilterContext
    ) {
        var use = TranslationUse(
            zone: place.device, original: original, reply: reply, isNew: isNew, isReturn: isReturn)
        if isNew {
            use.balance = current.translating.balance
            use.isExternal = current.translating.isExternal
            separateFirewallRows(of: use)
            use.isFirstDirect =
                current.translating.isDirect && !state.hasDirect(to: original.destination, zone: place.device)
        } else if current.translating.match?.isExternal == true {
            use.isExternal = true
            use.changesEdge = !isReturn && current.translating.match?.remoteEdge != nil
            // Without a flow here, the node sees when requests come back.
            if use.changesEdge { verdict.isCacheable = false }
        }
        verdict.translations.append(use)
    }

    mutating func refuse(_ reason: DropReason, _ place: FilterContext) -> Bool {
        verdict.isCacheable = false
        drop(reason, at: place.inPort)
        return false
    }
}
