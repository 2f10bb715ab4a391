// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Known connections whose server may have changed since they began: the pool's member is down or was removed, or the rule has
/// another target.
extension Simulator {
    /// Whether a known connection keeps its server.
    enum TargetState {
        case valid
        /// The member is down: datagrams go to another one if there is one.
        case down
        /// A server is chosen again, as for a new connection.
        case replaced
        /// An open TCP connection can't move to another server: its client is reset.
        case removed
    }

    /// Whether a packet follows its connection without a look at rules and pools:
    /// - an answer,
    /// - a packet whose destination isn't translated,
    /// - a TCP segment to a machine that is still a server.
    mutating func followsConnection(
        _ match: TranslationMatch, _ floating: FloatingRecord?, _ view: UnsafePointer<TranslationView>
    )
        -> Bool
    {
        if alwaysFollowsConnection(match) { return true }
        guard isAmidConnection else { return false }
        if let floating { return floating.target == match.reply.source }
        depend(onServer: match.reply.source, view)
        return view.pointee.serverPorts.contains(match.reply.source, match.reply.sourcePort, key.ipProtocol)
    }

    /// State of a connection to a floating address.
    mutating func state(of match: TranslationMatch, by floating: FloatingRecord) -> TargetState {
        alwaysFollowsConnection(match) || match.reply.source == floating.target ? .valid : stateOfLostServer
    }

    /// State of a connection by the rule that matches the packet.
    mutating func state(
        of match: TranslationMatch, by target: TargetRecord, _ place: FilterContext, _ packet: borrowing SimulatedPacket
    ) -> TargetState {
        if alwaysFollowsConnection(match) { return .valid }
        let (server, port) = (match.reply.source, match.reply.sourcePort)
        guard target.kind == .pool else {
            let isInRange = target.first <= server && server <= target.address(target.count - 1)
            return isInRange && (!target.hasPorts || !hasPorts || target.ports.contains(port))
                ? .valid : stateOfLostServer
        }
        guard let pool = fabric.tables.policy.pool(target.pool, server.family),
            let member = pool.member(at: server, port: port, asked: match.original.destinationPort &+ target.portOffset)
        else { return stateOfLostServer }
        // A connection that begins on the ports of a closed one is balanced afresh.
        if isOpening, match.isEnding { return .replaced }
        if isAmidConnection { return .valid }
        guard !takesPackets(member, pool, place), mayMove(packet) else { return .valid }
        return isOpening ? .replaced : .down
    }

    private mutating func alwaysFollowsConnection(_ match: TranslationMatch) -> Bool {
        match.side == .reply || !match.isRedirected
    }

    /// State of a connection whose server is no longer a target.
    private var stateOfLostServer: TargetState {
        mutating get { isAmidConnection ? .removed : .replaced }
    }

    /// Whether the packet is a TCP segment after the initial SYN.
    var isAmidConnection: Bool { mutating get { key.ipProtocol == IPProtocol.tcp && !isOpening } }

    /// Whether a packet may go to another server than those before it: a datagram, or a packet that opens a connection.
    private mutating func mayMove(_ packet: borrowing SimulatedPacket) -> Bool {
        switch key.ipProtocol {
        case IPProtocol.tcp: return isOpening
        case IPProtocol.sctp:
            // Flows can't match SCTP chunks. INIT is always the only chunk of its packet (RFC 9260 section 3.3.2).
            let chunk = Int(layout.transport) + 12
            guard layout.transport != 0, packet.bytes.byteCount > chunk else { return false }
            return packet.bytes.unsafeLoad(fromByteOffset: chunk, as: UInt8.self) == 1
        default: return true
        }
    }

    /// Whether a member still serves its existing connections.
    mutating func takesPackets(_ member: MemberRecord, _ pool: PoolView, _ place: FilterContext) -> Bool {
        let own = Tag.balance(pool.tag, zone: place.device)
        if pool.isMonitored { depend(on: .health(of: member.identity, pool: own)) }
        let tie: MemberTie = key.ipProtocol == IPProtocol.udp ? .session : pool.persistence > 0 ? .affinity : .none
        let isServing = member.state != .down && isHealthy(member, pool, own, place, tie: tie)
        // The next packet may open a new association.
        if !isServing, key.ipProtocol == IPProtocol.sctp { verdict.isCacheable = false }
        return isServing
    }

    /// Ends a TCP connection whose server was removed. The client is reset at once, so that it can connect to another server.
    /// Returns false if the packet ends here.
    mutating func endRemoved(_ match: TranslationMatch, _ place: FilterContext, _ packet: borrowing SimulatedPacket)
        -> Bool
    {
        if key.tcpFlags & TCPFlags.rst != 0 {
            verdict.isCacheable = false
            return apply(match, place)
        }
        if isTracing { noteTranslation("\(match.original): its server \(match.reply.source) was removed", place) }
        drop(.serverRemoved, at: place.inPort)
        if packet.bytes.byteCount > 0 { reject(at: place.inPort, place, packet) } else { probeClient(at: place.inPort) }
        let reset = TranslationUse(
            zone: place.device, original: match.original, reply: match.reply, isNew: false, isReturn: true)
        verdict.learned.append(.translation(reset, flags: TCPFlags.rst))
        return false
    }

    /// Makes a client that may be waiting for data reveal its sequence number, without which it accepts no reset. A segment outside
    /// its window makes it answer with that number (RFC 9293 section 3.10.7.4).
    private mutating func probeClient(at port: Int32) {
        let own = portRecords[Int(port)]
        answer(
            Frame.tcp(
                etherSource: own.mac, etherDestination: key.etherSource, source: key.ipDestination,
                destination: key.ipSource, sourcePort: key.destinationPort, destinationPort: key.sourcePort,
                flags: UInt8(TCPFlags.ack)), from: port, isRouted: true)
    }
}

extension TranslationMatch {
    /// Whether packets go to another machine or port than they were sent to.
    var isRedirected: Bool {
        original.destination != reply.source || original.destinationPort != reply.sourcePort
    }
}
