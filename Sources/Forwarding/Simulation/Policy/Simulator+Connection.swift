// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Connection tracking. A connection is looked up only if a rule reads its state. The flow then matches this connection alone.
extension Simulator {
    mutating func connectionClass(_ place: FilterContext) -> ConnectionClass {
        if let role = assumed?.role { return assumedClass(role, place) }
        verdict.mask.includeSource(prefix: 128)
        verdict.mask.includeDestination(prefix: 128)
        verdict.mask.include(.ipProtocol)
        verdict.mask.include(.ipFragment)
        let isV6 = key.etherType == EtherType.ipv6
        if key.ipFragment == FragmentKind.later { return fragmentClass(place) }
        if key.ipProtocol == (isV6 ? IPProtocol.icmpv6 : IPProtocol.icmp) {
            verdict.mask.include(.sourcePort)
            verdict.mask.include(.destinationPort)
            let type = UInt8(truncatingIfNeeded: key.sourcePort)
            if Self.isError(type, isV6) { return errorClass(place) }
            // Other messages, such as neighbor discovery, have no connections.
            guard let ports = Self.queryPorts(type, isV6) else { return .new }
            var query = tuple(withPorts: false)
            (query.sourcePort, query.destinationPort) = ports
            return classify(query, place, mayBegin: ports.0 != 0)
        }
        if hasPorts {
            verdict.mask.include(.sourcePort)
            verdict.mask.include(.destinationPort)
        }
        let own = tuple(withPorts: hasPorts)
        return classify(verdict.translations.isEmpty ? own : firewallTuple(for: own, place), place, mayBegin: true)
    }

    private mutating func tuple(withPorts: Bool) -> ConnectionTuple {
        ConnectionTuple(
            source: key.ipSource, destination: key.ipDestination, sourcePort: withPorts ? key.sourcePort : 0,
            destinationPort: withPorts ? key.destinationPort : 0, ipProtocol: key.ipProtocol)
    }

    private mutating func classify(
        _ tuple: ConnectionTuple, _ place: FilterContext, mayBegin: Bool
    ) -> ConnectionClass {
        for use in verdict.connections where use.zone == place.device && use.tuple == tuple {
            return kind(of: use, place)
        }
        // A device further on may send the packet back with source and destination exchanged. It then looks like an answer, unless
        // the ports differ.
        for use in verdict.connections where use.zone == place.device && use.isNew && use.tuple.reversed == tuple {
            if isTracing { noteState("established, reply", tuple, place) }
            return .establishedReturn
        }
        // A device's reply to a packet, such as a reset, belongs to that packet's connection.
        for use in current.answered where use.zone == place.device && use.tuple.reversed == tuple {
            return use.isReturn ? .established : .establishedReturn
        }
        verdict.connectionTags.append(.connection(tuple, zone: place.device))
        readFlags()
        // A segment that has just been given a server can't continue a connection that has ended there.
        let flags = verdict.translations.contains { $0.isNew && $0.isRedirected } ? TCPFlags.syn : key.tcpFlags
        if let match = knownConnection(tuple, zone: place.device, flags: flags) {
            let use = ConnectionUse(
                zone: place.device, tuple: tuple, isNew: false, isReturn: match.isReturn, opensBlocked: match.isBlocked)
            verdict.connections.append(use)
            if use.opensBlocked { demandVouching(tuple, place) }
            if isTracing { noteState(match.isReturn ? "established, reply" : "established", tuple, place) }
            return kind(of: use, place)
        }
        var begins = mayBegin
        if !isOpening { verdict.missed.append(.connection(tuple, zone: place.device)) }
        if tuple.ipProtocol == IPProtocol.tcp {
            // A reset begins no connection. Other segments may: this host may not know an older connection, and must not cut it
            // off.
            verdict.mask.bits.words[9] |= 0x04 << 48
            if key.tcpFlags & 0x04 != 0 { begins = false }
        }
        if isTracing { noteState(begins ? "new" : "invalid", tuple, place) }
        guard begins else { return .invalid }
        verdict.connections.append(ConnectionUse(zone: place.device, tuple: tuple, isNew: true, isReturn: false))
        demandVouching(tuple, place)
        return .new
    }

    private mutating func kind(of use: ConnectionUse, _ place: FilterContext) -> ConnectionClass {
        // Filters where packets arrive hold the sender's rules. To them, the first packet against a blocked connection is a new
        // one.
        if use.isNew || use.opensBlocked && place.outPort < 0 { return .new }
        return use.isReturn ? .establishedReturn : .established
    }

    /// Keeps the connections of a datagram that the receiver's security groups drop, if the sender is in such groups too: see
    /// ``ConnectionUse/isBlocked``. Other senders need no such state, and scans from outside must not fill the table.
    mutating func noteBlocked() {
        guard key.ipProtocol == IPProtocol.udp, current.ingressPort >= 0,
            portRecords[Int(current.ingressPort)].sentChain >= 0,
            !current.isFlooding
        else { return }
        for index in verdict.connections.indices where verdict.connections[index].isNew {
            verdict.connections[index].isBlocked = true
        }
    }

    /// Whether the packet surely opens a connection, so that no host can know it yet.
    var isOpening: Bool {
        mutating get { key.ipProtocol == IPProtocol.tcp && key.tcpFlags & 0x12 == 0x02 }
    }

    /// Matches the TCP flags that show whether a segment begins a connection. A SYN without ACK does, on ports whose last
    /// connection has ended, and a reset doesn't. All segments after the first have ACK, so one flow holds them.
    mutating func readFlags() {
        guard key.ipProtocol == IPProtocol.tcp else { return }
        verdict.mask.bits.words[9] |= 0x10 << 48
        if key.tcpFlags & 0x10 == 0 { verdict.mask.bits.words[9] |= 0x06 << 48 }
    }

    /// Classifies a later fragment. It has no ports, so it counts for any connection between the two addresses. Filters check the
    /// first fragment in full, and the others are useless without it.
    private mutating func fragmentClass(_ place: FilterContext) -> ConnectionClass {
        let pair = tuple(withPorts: false)
        verdict.connectionTags.append(.connection(pair, zone: place.device))
        let isKnown = state.hasConnections(pair, zone: place.device)
        if !isKnown { verdict.missed.append(.connection(pair, zone: place.device)) }
        if isTracing { noteState(isKnown ? "established, later fragment" : "invalid, later fragment", pair, place) }
        return isKnown ? .established : .invalid
    }

    /// Classifies an ICMP error: it belongs to the connection of the packet that it quotes, in the opposite direction.
    private mutating func errorClass(_ place: FilterContext) -> ConnectionClass {
        verdict.isCacheable = false
        guard let packet = current.quoted else { return .invalid }
        for use in current.answered where use.zone == place.device && use.tuple == packet {
            return use.isReturn ? .related : .relatedReturn
        }
        // Otherwise a workload could quote a connection of its own to reach anybody. A router is in the midst of translating both.
        let isAtRouter = portRecords[Int(max(place.inPort, place.outPort))].isRouter
        guard isAtRouter || key.ipDestination == packet.source else { return .invalid }
        let atServer = isAtRouter && current.translating.view >= 0 ? current.translating.quoteAtServer : nil
        guard
            let match = knownConnection(packet, zone: place.device, flags: 0)
                ?? atServer.flatMap({ knownConnection($0, zone: place.device, flags: 0) })
        else {
            verdict.missed.append(.connection(packet, zone: place.device))
            return .invalid
        }
        if isTracing { noteState("related", packet, place) }
        return match.isReturn ? .related : .relatedReturn
    }

    private mutating func noteState(_ text: String, _ tuple: ConnectionTuple, _ place: FilterContext) {
        // Packets that a device made have no ingress port.
        let port = portRecords[Int(place.inPort >= 0 ? place.inPort : place.outPort)]
        let name = port.isRouter ? fabric.routerPaths[Int(port.device)] : fabric.bridgePaths[Int(port.device)]
        noteDevice("state", name, "\(text): \(tuple)")
    }

    /// Reads the identifier of an ICMP query, or the packet that an ICMP error quotes.
    mutating func readQuery(_ packet: borrowing SimulatedPacket) {
        let isV6 = key.etherType == EtherType.ipv6
        let type = UInt8(truncatingIfNeeded: key.sourcePort)
        if Self.isError(type, isV6) {
            if let found = Self.quotedTuple(packet, isV6) { (current.quoted, current.queryID) = found }
            return
        }
        let at = Int(packet.layout.transport) + 4
        guard packet.layout.transport != 0, packet.bytes.byteCount >= at + 2, Self.queryPorts(type, isV6) != nil else {
            return
        }
        current.queryID =
            UInt16(packet.bytes.unsafeLoad(fromByteOffset: at, as: UInt8.self)) << 8
            | UInt16(packet.bytes.unsafeLoad(fromByteOffset: at + 1, as: UInt8.self))
    }

    /// Tuple of the packet that an ICMP error quotes, and the identifier if that is an ICMP query.
    static func quotedTuple(
        _ packet: borrowing SimulatedPacket, _ isV6: Bool
    ) -> (ConnectionTuple, UInt16?)? {
        let start = Int(packet.layout.transport) + 8
        let count = packet.bytes.byteCount
        guard packet.layout.transport != 0, count > start else { return nil }
        func byte(_ offset: Int) -> UInt8 { packet.bytes.unsafeLoad(fromByteOffset: start + offset, as: UInt8.self) }
        func word(_ offset: Int) -> UInt64 {
            (0..<8).reduce(UInt64(0)) { $0 << 8 | UInt64(byte(offset + $1)) }
        }
        func half(_ offset: Int) -> UInt16 { UInt16(byte(offset)) << 8 | UInt16(byte(offset + 1)) }
        let source: IPAddress
        let destination: IPAddress
        var ipProtocol: UInt8
        var transport: Int
        if isV6 {
            guard count >= start + 40, byte(0) >> 4 == 6 else { return nil }
            source = IPAddress(high: word(8), low: word(16), family: .ipv6)
            destination = IPAddress(high: word(24), low: word(32), family: .ipv6)
            ipProtocol = byte(6)
            transport = 40
            // Hop-by-hop options, routing, destination options and the fragment header. Each has at least eight bytes.
            while [0, 43, 60, IPProtocol.fragment].contains(ipProtocol) {
                let isFragment = ipProtocol == IPProtocol.fragment
                guard count >= start + transport + 8, !isFragment || half(transport + 2) & 0xfff8 == 0 else {
                    return nil
                }
                ipProtocol = byte(transport)
                transport += isFragment ? 8 : (Int(byte(transport + 1)) + 1) * 8
            }
        } else {
            guard count >= start + 20, byte(0) >> 4 == 4, byte(0) & 0xf >= 5 else { return nil }
            source = IPAddress(IPv4Address(bits: UInt32(truncatingIfNeeded: word(12) >> 32)))
            destination = IPAddress(IPv4Address(bits: UInt32(truncatingIfNeeded: word(16) >> 32)))
            ipProtocol = byte(9)
            transport = Int(byte(0) & 0xf) * 4
            // Later fragments have no transport header.
            guard half(6) & 0x1fff == 0 else { return nil }
        }
        var ports: (UInt16, UInt16) = (0, 0)
        var id: UInt16?
        switch ipProtocol {
        case IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp:
            guard count >= start + transport + 4 else { return nil }
            ports = (half(transport), half(transport + 2))
        case IPProtocol.icmp, IPProtocol.icmpv6:
            guard count > start + transport, let known = queryPorts(byte(transport), isV6) else { return nil }
            ports = known
            if count >= start + transport + 6 { id = half(transport + 4) }
        default: break
        }
        let tuple = ConnectionTuple(
            source: source, destination: destination, sourcePort: ports.0, destinationPort: ports.1,
            ipProtocol: ipProtocol)
        return (tuple, id)
    }

    static func isError(_ type: UInt8, _ isV6: Bool) -> Bool {
        if isV6 { return type < 128 }
        return [ICMP.unreachable, ICMP.sourceQuench, ICMP.redirect, ICMP.timeExceeded, ICMP.parameterProblem].contains(
            type)
    }

    /// Values in the place of ports for ICMP queries (RFC 792, 4443): the query's type, on the client's side. So an answer belongs
    /// to its query, and a query in the other direction doesn't. Identifiers are left out, because the kernel can't match them.
    static func queryPorts(_ type: UInt8, _ isV6: Bool) -> (UInt16, UInt16)? {
        switch (type, isV6) {
        case (ICMP.echoRequest, false), (ICMP.timestampRequest, false), (ICMPv6.echoRequest, true): (UInt16(type), 0)
        case (ICMP.echoReply, false): (0, UInt16(ICMP.echoRequest))
        case (ICMP.timestampReply, false): (0, UInt16(ICMP.timestampRequest))
        case (ICMPv6.echoReply, true): (0, UInt16(ICMPv6.echoRequest))
        default: nil
        }
    }
}

extension Fabric {
    /// The port and tenant that a connection counts against. One from outside counts against the tenant that serves it, because
    /// an uplink may belong to a provider.
    package func owner(of port: PortIndex, serving server: PortIndex? = nil) -> ConnectionOwner {
        let record = ports[Int(port.value)]
        if record.side == .outside, let tenant = server.map({ ports[Int($0.value)].tenant }), tenant != record.tenant {
            return ConnectionOwner(tenant: tenant)
        }
        return ConnectionOwner(port: record.tag, tenant: record.tenant)
    }
}
