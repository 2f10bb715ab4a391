// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Translation of sources, as packets leave a router.
extension Simulator {
    /// Translates the source once the egress port is known. Returns false if the packet ends here.
    mutating func translateSource(
        _ place: FilterContext, toward next: IPAddress, _ packet: borrowing SimulatedPacket
    ) -> Bool {
        guard let view = fabric.tables.policy.translations[Int(current.translating.view)] else { return true }
        if isICMP, key.ipFragment != FragmentKind.later,
            Self.isError(UInt8(truncatingIfNeeded: key.sourcePort), key.etherType == EtherType.ipv6)
        {
            finishError(view, place)
            return true
        }
        if current.translating.isStatic {
            return !current.translating.isRedirected || begin(nil, view, place, toward: next)
        }
        if let match = current.translating.match {
            // At other ports, only rows tell a translated connection from one to the floating IP.
            if assumed != nil, view.pointee.floating(of: key.ipSource, port: place.outPort) != nil,
                !readPort(of: key.ipSource, isSource: true, in: view.pointee.targetPorts)
            {
                return obstruct(.asymmetric)
            }
            return finish(match, place)
        }
        let (isInternal, bits) = view.pointee.internalAddresses.holds(key.ipSource)
        verdict.mask.includeSource(prefix: rounded(bits, key.ipSource.family.width))
        if isInternal {
            verdict.mask.includeSource(prefix: 128)
            if !current.translating.isRedirected || current.translating.isDirect,
                let floating = view.pointee.floating(of: key.ipSource, port: place.outPort)
            {
                depend(on: .direct(key.ipSource, zone: place.device))
                if state.hasDirect(to: key.ipSource, zone: place.device), !current.translating.isLookedUp {
                    guard rulesOutReply(atAnyPort: true), assumed != nil || lookUp(place, packet, isLate: true) else {
                        return false
                    }
                    if let match = current.translating.match { return finish(match, place) }
                }
                if isTracing {
                    noteTranslation("SNAT \(key.ipSource) -> \(floating.address), floating IP", place)
                }
                setSource(floating.address, port: nil)
                return true
            }
            if !current.translating.isRedirected, !current.translating.isLookedUp,
                view.pointee.floating(of: key.ipSource, port: nil) != nil
            {
                guard rulesOutReply(atAnyPort: true), lookUp(place, packet, isLate: true) else { return false }
                if let match = current.translating.match { return finish(match, place) }
            }
        }
        // Health checks have the router's own address in the member's network, so members need no route to the checker.
        let isCheck = portRecords[Int(place.inPort)].isMonitor
        let target: TargetRecord?
        if isCheck {
            target = nil
        } else if case .translate(let index) = run(view.pointee.sourceChain, place, 0) {
            target = view.pointee.targets[Int(index)]
        } else {
            target = nil
        }
        if target == nil, !current.translating.isRedirected, !isCheck { return true }
        if assumed != nil, let target {
            let request = sourceRequest(target, key.tuple, place, toward: next)
            if let request, forwardedSource(for: request, view) != nil { return obstruct(.sourceNAT) }
            return translateToLentPort(request, view, place)
        }
        guard key.ipFragment != FragmentKind.later else { return refuse(.fragmentUnknown, place) }
        if !current.translating.isLookedUp {
            guard lookUp(place, packet, isLate: true) else { return false }
            if let match = current.translating.match {
                guard needsOtherAddress(than: match, target, place, toward: next) else { return finish(match, place) }
                verdict.translations.removeLast()
                current.translating.match = nil
            }
        }
        return begin(target, view, place, toward: next)
    }

    /// Whether a SYN reuses the ports of an ended connection, whose address the rule doesn't give on this route.
    private mutating func needsOtherAddress(
        than match: TranslationMatch, _ target: TargetRecord?, _ place: FilterContext, toward next: IPAddress
    ) -> Bool {
        guard isOpening, match.side == .original, let target, match.isEnding || hasEndedReservation(),
            let request = sourceRequest(target, key.tuple, place, toward: next)
        else { return false }
        let address = match.reply.destination
        return address < request.first || address > request.first.advanced(by: request.count - 1)
    }

    /// Whether a SYN has found no entry, although its tuple has the record of a reservation. Rows and records learn of a FIN
    /// with a delay, but conntrack drops the entry of an ended connection for a SYN at once.
    private mutating func hasEndedReservation() -> Bool {
        guard original.trackingPass != nil, original.trackingMatch == nil, current.ingressPort >= 0 else {
            return false
        }
        let client = fabric.trackingID(of: PortIndex(current.ingressPort))
        return state.record(of: original.tuple, sentBy: client)?.value.label.isReservation == true
    }

    /// Translates the source of a new connection if necessary, and proposes the connection.
    private mutating func begin(
        _ target: TargetRecord?, _ view: UnsafePointer<TranslationView>, _ place: FilterContext, toward next: IPAddress
    ) -> Bool {
        guard var tuple = current.translating.tuple else { return refuse(.notTranslatable, place) }
        guard mayBegin else { return refuse(.noTranslation, place) }
        let original = tuple
        tuple.destination = key.ipDestination
        if hasPorts { tuple.destinationPort = key.destinationPort }
        let request: SourceRequest?
        if current.translating.isFloating, let floating = view.pointee.floating(of: key.ipSource, port: nil),
            place.inPort == place.outPort || target == nil
        {
            if assumed != nil { return obstruct(.sourceNAT) }
            // An inside client with a floating address of its own appears under that address.
            return propose(original, tuple, source: floating.address, port: nil, "floating IP", place)
        } else if let target {
            request = sourceRequest(target, tuple, place, toward: next)
            if request == nil { return refuse(.notTranslatable, place) }
        } else if returnsToOwnNode(view, place) {
            // One zone can't hold the entries of both client and server.
            if assumed != nil { return obstruct(.sourceNAT) }
            request = nil
        } else if place.inPort == place.outPort && !current.translating.isDirect
            || portRecords[Int(place.inPort)].isMonitor
        {
            // Hairpin: the server would answer the client directly, from an address that the client didn't contact.
            if let port = neighborPort(view, place, tuple, of: original, toward: next) {
                return propose(
                    original, tuple, source: tuple.source, port: port, "hairpin on the same subnet", place)
            }
            request = masquerade(tuple, .translation, place, toward: next)
        } else if portRecords[Int(place.outPort)].isOutside, current.ingressPort >= 0,
            portRecords[Int(current.ingressPort)].isHostAttachment
        {
            // The host would drop a packet that comes back with its own address as the source.
            request = masquerade(tuple, .translation, place, toward: next)
        } else if current.published?.needsSourceNAT == true,
            current.translating.isExternal || Transit.isEntry(original.destination)
        {
            let entry = current.translating.isExternal ? view.pointee.vipEntry(tuple.family) : original.destination
            return hideClient(original, tuple, behind: entry, place)
        } else {
            request = nil
        }
        guard var request else {
            // The client may use this port for the same server already, by another of the server's addresses.
            guard let port = freeSourcePort(for: tuple, of: original, place) else {
                return refuse(lacking: .serverPorts, place)
            }
            let isSame = port == tuple.sourcePort
            return propose(
                original, tuple, source: isSame ? nil : tuple.source, port: port, "source port collision", place)
        }
        if assumed != nil { return obstruct(.sourceNAT) }
        // Connections without ports or an identifier couldn't be told apart.
        guard hasPorts || current.queryID != nil else { return refuse(.notTranslatable, place) }
        if target != nil, let (address, port) = forwardedSource(for: request, view) {
            var reply = tuple.reversed
            (reply.destination, reply.destinationPort) = (address, port)
            if state.translation(reply, zone: place.device) == nil {
                return propose(original, tuple, source: address, port: port, "its forwarded port", place)
            }
        }
        request.reserved = view.pointee.forwarded.reserved
        if target?.hasPorts != true, tuple.privilegedSubstitutes != nil {
            let hosts = fabric.topology.hosts.keys
            request.keepPrivilege(asHost: hosts.count { [fabric] in $0 < fabric.localHost }, of: hosts.count)
        }
        switch state.source(for: request) {
        case .found(let address, let port):
            return propose(original, tuple, source: address, port: port, "new connection", place)
        case .pending: return refuse(.portsExhausted, place)
        case .exhausted: return refuse(lacking: .sourcePorts, place)
        }
    }

    /// Whether an external client is sent to a server of the dedicated host that it came in by. That host steers the replies
    /// back by itself, so the client keeps its address.
    private mutating func returnsToOwnNode(_ view: UnsafePointer<TranslationView>, _ place: FilterContext) -> Bool {
        place.inPort == place.outPort && portRecords[Int(place.outPort)].isOutside
            && current.published?.needsSourceNAT == false
            && readNodeAddress(isSource: false, view) && !readNodeAddress(isSource: true, view)
    }

    private mutating func refuse(lacking ports: Shortage.Resource, _ place: FilterContext) -> Bool {
        (verdict.shortage, verdict.refusedOwner) = (Shortage(ports, of: place.device), nil)
        return refuse(.portsExhausted, place)
    }

    /// Replaces a published port's client by the entry address. Only this host uses that address, so its ports need no blocks.
    private mutating func hideClient(
        _ original: ConnectionTuple, _ tuple: ConnectionTuple, behind entry: IPAddress, _ place: FilterContext
    )
        -> Bool
    {
        if assumed != nil { return obstruct(.sourceNAT) }
        var hidden = tuple
        hidden.source = entry
        guard let port = freeSourcePort(for: hidden, of: original, place) else {
            return refuse(lacking: .serverPorts, place)
        }
        return propose(
            original, tuple, source: hidden.source, port: port, "because the router has another route to the client",
            place)
    }

    private mutating func sourceRequest(
        _ target: TargetRecord, _ tuple: ConnectionTuple, _ place: FilterContext, toward next: IPAddress
    ) -> SourceRequest? {
        if target.kind == .masquerade { return masquerade(tuple, target.ports, place, toward: next) }
        guard target.first.family == tuple.source.family else { return nil }
        return SourceRequest(
            zone: place.device, tuple: tuple, first: target.first, count: target.count, ports: target.ports)
    }

    private mutating func masquerade(
        _ tuple: ConnectionTuple, _ ports: PortRange, _ place: FilterContext, toward next: IPAddress
    ) -> SourceRequest? {
        let port = portRecords[Int(place.outPort)]
        let own = fabric.addresses(of: port.record)
        guard
            let address = own.first(where: { $0.network.contains(next) })
                ?? own.first(where: { $0.address.family == tuple.source.family })
        else { return nil }
        return SourceRequest(zone: place.device, tuple: tuple, first: address.address, count: 1, ports: ports)
    }

    mutating func propose(
        _ original: ConnectionTuple, _ tuple: ConnectionTuple, source: IPAddress?, port: UInt16?, _ why: String,
        _ place: FilterContext
    ) -> Bool {
        var reply = tuple.reversed
        if let source {
            reply.destination = source
            if let port { reply.destinationPort = port }
            if isTracing {
                noteTranslation(
                    "SNAT \(name(tuple.source, tuple.sourcePort)) -> \(name(source, port)), \(why)", place)
            }
            setSource(source, port: port)
        }
        use(original, reply, isNew: true, isReturn: false, place)
        return true
    }

    /// Gives the packet the source that its connection has.
    private mutating func finish(_ match: TranslationMatch, _ place: FilterContext) -> Bool {
        switch match.side {
        case .original: setSource(match.reply.destination, port: match.reply.destinationPort)
        case .reply: setSource(match.original.destination, port: match.original.destinationPort)
        }
        return true
    }
}
