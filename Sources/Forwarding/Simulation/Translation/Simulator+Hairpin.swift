// SPDX-License-Identifier: Apache-2.0
// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Hairpin connections: a router redirects a client to a server in the client's own network. The server sees the client's address
/// and would answer it directly, from an address that the client didn't contact. So the bridge between them sends such answers to
/// the router.
///
/// Replies to direct connections look the same, so these get a row as well. Direct SCTP connections get none, and the bridge
/// recognizes their hairpin replies by a port below ``Simulator/firstFreePort``. So a router that decides by rows moves the
/// client's port there.
extension Simulator {
    /// Lowest port that systems use for connections they open: 32,768 for Linux, 49,152 for others (RFC 6335 section 6).
    static let firstFreePort: UInt16 = 0x8000
    /// Lowest port that a client's port may become.
    private static let firstPort: UInt16 = 1024

    /// Addresses a frame between two machines of a bridge to the router that has to translate it as an answer. Returns false if the
    /// frame ends here.
    mutating func bringAnswer(
        to routers: [Int32], _ index: Int32, _ vlan: UInt16, _ bridge: Int32, _ packet: borrowing SimulatedPacket
    ) -> Bool {
        guard key.etherType == EtherType.ipv4 || key.etherType == EtherType.ipv6, isPlain(bridgeRecords[Int(bridge)])
        else { return true }
        for link in routers {
            let own = portRecords[Int(link)]
            let router = routerRecords[Int(own.device)]
            depend(on: router.tag)
            guard own.attachment == .peer, own.peer != index, key.etherDestination != own.mac,
                router.translation >= 0, let view = fabric.tables.policy.translations[Int(router.translation)]
            else { continue }
            let near = portRecords[Int(own.peer)]
            guard near.device == bridge, !near.isRouter, near.vlan == vlan else { continue }
            let place = FilterContext(inPort: link, outPort: link, device: router.tag)
            current.translating = TranslationProgress(view: router.translation)
            defer { current.translating = TranslationProgress() }
            guard findAnswered(view, place, packet), noteDirectNeighbor(view, place, packet) else { return false }
            // Direct connections bypass the router, whose rules have never seen them.
            guard let match = current.translating.match, match.side == .reply, !match.isDirect else { continue }
            if isTracing {
                noteTranslation("hairpin reply to \(match.original): redirected to the router", place)
            }
            key.etherDestination = own.mac
            written.include(.etherDestination)
            headerChanged()
            return true
        }
        return true
    }

    private var notesDirectNeighbors: Bool { mutating get { key.ipProtocol != IPProtocol.sctp } }

    /// Keeps the row of a connection to a server's own address. Returns false if the packet ends here.
    private mutating func noteDirectNeighbor(
        _ view: UnsafePointer<TranslationView>, _ place: FilterContext, _ packet: borrowing SimulatedPacket
    ) -> Bool {
        verdict.mask.include(.ipProtocol)
        verdict.mask.include(.ipFragment)
        if isICMP, key.ipFragment != FragmentKind.later { translateDirectError(view, place) }
        guard notesDirectNeighbors, hasPorts, key.ipFragment != FragmentKind.later,
            !verdict.translations.contains(where: { $0.zone == place.device }),
            current.translating.match != nil || asksTarget(view)
        else { return true }
        guard lookUp(place, packet) else { return false }
        if let match = current.translating.match {
            guard match.isDirect || !match.isRedirected && match.side == .original else { return true }
            if match.side == .original {
                setSource(key.ipSource, port: match.reply.destinationPort)
            } else if key.destinationPort != match.original.sourcePort {
                setDestination(key.ipDestination, port: match.original.sourcePort)
            }
            use(match.original, match.reply, isNew: false, isReturn: match.side == .reply, place)
            return true
        }
        let tuple = key.tuple
        guard mayBegin, let port = freeSourcePort(for: tuple, of: tuple, place) else { return true }
        current.translating.isDirect = true
        return propose(
            tuple, tuple, source: port == tuple.sourcePort ? nil : tuple.source, port: port, "source port collision",
            place)
    }

    /// Gives an ICMP error about a direct connection the source port that its receiver knows.
    private mutating func translateDirectError(_ view: UnsafePointer<TranslationView>, _ place: FilterContext) {
        guard current.translating.match != nil || readServer(isSource: false, view) else { return }
        verdict.mask.include(.sourcePort)
        guard Self.isError(UInt8(truncatingIfNeeded: key.sourcePort), key.etherType == EtherType.ipv6) else { return }
        verdict.isCacheable = false
        guard let quoted = current.quoted, key.ipDestination == quoted.source,
            quoted.ipProtocol == IPProtocol.tcp || quoted.ipProtocol == IPProtocol.udp,
            let match = knownTranslation(quoted.reversed, zone: place.device), match.isDirect,
            match.reply != match.original.reversed
        else { return }
        current.translating.errorQuote = match.side == .reply ? match.original : match.reply
        finishError(view, place)
    }

    /// Whether the frame is untagged or has a priority tag only, as routers accept.
    private mutating func isPlain(_ bridge: InPlace<BridgeRecord>) -> Bool {
        if bridge.isVLANAware || !key.hasVLAN { return isBare(bridge) }
        verdict.mask.include(.vlan)
        verdict.mask.include(.innerVLANTPID)
        return key.vlanTCI & 0x0fff == 0 && key.innerVLANTPID == 0
    }

    /// Looks up the connection that the packet answers, if its sender may be a server of redirected connections. Returns false if
    /// the packet ends here.
    private mutating func findAnswered(
        _ view: UnsafePointer<TranslationView>, _ place: FilterContext, _ packet: borrowing SimulatedPacket
    ) -> Bool {
        guard readServer(isSource: true, view) else { return true }
        verdict.mask.include(.ipProtocol)
        verdict.mask.include(.ipFragment)
        if key.ipFragment == FragmentKind.later {
            _ = lookUpFragment(place, packet)
            return true
        }
        if isICMP {
            verdict.mask.include(.sourcePort)
            if Self.isError(UInt8(truncatingIfNeeded: key.sourcePort), key.etherType == EtherType.ipv6) {
                findQuoted(view, place)
            }
            return true
        }
        guard hasPorts, readPort(of: key.ipSource, isSource: true, in: view.pointee.targetPorts) else { return true }
        guard
            notesDirectNeighbors
                || readPort(key.destinationPort, isSource: false, in: PortRange(0, Self.firstFreePort - 1))
        else { return true }
        return rulesOutReply() && lookUp(place, packet)
    }

    /// Looks up the connection of the packet that such a server's ICMP error quotes.
    private mutating func findQuoted(_ view: UnsafePointer<TranslationView>, _ place: FilterContext) {
        verdict.isCacheable = false
        guard let quoted = current.quoted, key.ipDestination == quoted.source,
            view.pointee.targetPorts.contains(quoted.destination, quoted.destinationPort, quoted.ipProtocol)
        else { return }
        // An answer to the quoted packet would have the reverse tuple.
        current.translating.match = knownTranslation(quoted.reversed, zone: place.device)
        if current.translating.match == nil { verdict.missed.append(.translation(quoted.reversed, zone: place.device)) }
    }

    /// Chooses the port that a client gets toward a server in its network, so that the bridge recognizes the answers. Returns `nil`
    /// if the bridge may not see them: the router then uses its own address in the client's place.
    mutating func neighborPort(
        _ view: UnsafePointer<TranslationView>, _ place: FilterContext, _ tuple: ConnectionTuple,
        of original: ConnectionTuple, toward next: IPAddress
    ) -> UInt16? {
        verdict.mask.includeSource(prefix: 128)
        depend(onServer: tuple.destination, view)
        guard view.pointee.targetPorts.contains(tuple.destination, tuple.destinationPort, tuple.ipProtocol),
            bringsAnswers(place, tuple, toward: next)
        else { return nil }
        if assumed != nil { return freeSourcePort(for: tuple, of: original, place) }
        let near = portRecords[Int(portRecords[Int(place.outPort)].peer)]
        let others = (fabric.tables.hairpins[near.device] ?? []).map {
            routerRecords[Int(portRecords[Int($0)].device)].tag
        }
        .filter { $0 != place.device }
        let start = original.directedHash(0x4a19_0000_0031) ^ tuple.directedHash(0x4a19_0000_0033)
        let count = UInt64(Self.firstFreePort - Self.firstPort)
        for step in 0..<UInt64(16) {
            var candidate = tuple
            candidate.sourcePort = Self.firstPort + UInt16((start >> 8 &+ step &* 1811) % count)
            guard !takenPorts.contains(candidate.sourcePort),
                state.sourcePort(keeping: candidate, of: original, zone: place.device) == candidate.sourcePort,
                others.allSatisfy({ state.translation(candidate.reversed, zone: $0) == nil })
            else { continue }
            return candidate.sourcePort
        }
        // A restarted connection keeps its port, which is outside this range if the datapath chose it.
        guard notesDirectNeighbors, let port = freeSourcePort(for: tuple, of: original, place) else { return nil }
        var reply = tuple.reversed
        reply.destinationPort = port
        return others.allSatisfy { state.translation(reply, zone: $0) == nil } ? port : nil
    }

    /// Whether the bridge between client and server is sure to see the answers, because there is no other path between them.
    private mutating func bringsAnswers(_ place: FilterContext, _ tuple: ConnectionTuple, toward next: IPAddress)
        -> Bool
    {
        let own = portRecords[Int(place.outPort)]
        guard place.inPort == place.outPort, own.attachment == .peer, next == tuple.destination, next != tuple.source
        else { return false }
        let near = portRecords[Int(own.peer)]
        guard !near.isRouter, fabric.tables.hairpins[near.device]?.contains(place.outPort) == true,
            fabric.tables.linksOfBridge[near.device] == nil
        else { return false }
        let networks = fabric.addresses(of: own.record)
        guard networks.contains(where: { $0.network.contains(tuple.source) && $0.network.contains(next) }) else {
            return false
        }
        // If both are behind one port, answers don't pass the bridge.
        if current.ingressPort < 0 { return false }
        let place = whereabouts(next, own, near)
        return place >= 0 && place != current.ingressPort && !shareSegment(place, current.ingressPort)
    }

    /// Port of a bridge behind which a router's neighbor is; -1: unknown.
    mutating func whereabouts(_ address: IPAddress, _ own: InPlace<PortRecord>, _ near: InPlace<PortRecord>)
        -> Int32
    {
        var mac: MACAddress?
        if let declared = declaredNeighbor(bridge: near.device, vlan: near.vlan, address: address), !declared.isShared {
            guard let known = declared.mac else { return declared.port }
            mac = known
        } else if case .at(let learned) = state.neighbor(address, port: own.tag) {
            mac = learned
        }
        guard let mac else { return -1 }
        let declared = declaredPort(bridge: near.device, vlan: near.vlan, mac: mac)
        if declared >= 0 { return declared }
        let bridge = bridgeRecords[Int(near.device)].tag
        return state.port(of: mac, vlan: near.vlan, bridge: bridge).flatMap { fabric.port($0) }?.value ?? -1
    }
}

extension TranslationMatch {
    /// Whether at most the client's port changes.
    fileprivate var isDirect: Bool { !isRedirected && reply.destination == original.source }
}
