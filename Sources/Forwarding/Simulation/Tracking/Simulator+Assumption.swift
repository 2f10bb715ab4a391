// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Under an ``Assumption``, filters and routers don't look up rows. These methods answer them from the packet's assumed role
/// (opening, request or reply), so that the resulting flow can serve many connections.
extension Simulator {
    mutating func readAssumption() {
        if assumed?.maskAtFirstRead == nil, assumed?.obstacle == nil { assumed?.maskAtFirstRead = verdict.mask }
    }

    /// Records why the assumption fails. Always returns false, which callers pass on to stop simulating the packet.
    mutating func obstruct(_ obstacle: TrackingObstacle) -> Bool {
        if assumed?.obstacle == nil { assumed?.obstacle = obstacle }
        return false
    }

    /// Whether the packet is UDP without an entry. It may belong to a connection that only rows know.
    var isUnknownDatagram: Bool {
        mutating get { assumed?.role == .opening && key.ipProtocol == IPProtocol.udp }
    }

    @inline(never)
    mutating func assumedClass(_ role: Tracking.Role, _ place: FilterContext) -> ConnectionClass {
        readAssumption()
        let tuple = key.tuple
        if !verdict.connections.contains(where: { $0.zone == place.device && $0.tuple == tuple }) {
            verdict.connections.append(
                ConnectionUse(zone: place.device, tuple: tuple, isNew: true, isReturn: role == .reply))
            if role != .reply { demandVouching(tuple, place) }
        }
        return role == .opening ? .new : role == .request ? .established : .establishedReturn
    }

    /// Replaces a router's lookup of translation rows under an assumption. A request finds no row, so the NAT rules apply as for
    /// a new connection. A reply stays untranslated, unless the caller has supplied translation rows with the assumption.
    @inline(never)
    mutating func assumeTranslation(_ place: FilterContext) {
        readAssumption()
        let tuple = key.tuple
        current.translating.tuple = tuple
        guard assumed?.role == .reply else { return }
        if assumed?.copiesBeforeNAT == nil {
            assumed?.copiesBeforeNAT = verdict.copies.count
            assumed?.portBeforeNAT = place.inPort
            replyBeforeNAT = current.arrivalKey
        }
        let original =
            assumed?.translations.map { $0.first { $0.zone == place.device && $0.reply == tuple }?.original }
            ?? tuple.reversed
        current.translating.match = original.map { TranslationMatch(original: $0, reply: tuple, side: .reply) }
    }

    /// Whether the simulation may treat the packet as not being the reply of a connection that rows translate. UDP has no
    /// SYN, so a datagram without an entry could be such a reply, and a flow would forward it without undoing the NAT. For
    /// that datagram, fails the assumption and returns false.
    ///
    /// - Parameter atAnyPort: whether translated connections may go to any UDP port of the sender, as with a floating IP. A
    ///   datagram from an ephemeral port to a lower one then counts as a request.
    mutating func rulesOutReply(atAnyPort: Bool = false) -> Bool {
        guard assumed != nil else { return true }
        readAssumption()
        guard isUnknownDatagram else { return true }
        let ephemeral = PortRange(Self.firstFreePort, .max)
        return atAnyPort && readPort(key.sourcePort, isSource: true, in: ephemeral)
            && !readPort(key.destinationPort, isSource: false, in: ephemeral)
            || obstruct(.mayBeReply)
    }

    /// Chooses the source port of a new connection that keeps its source address; `nil` if none is free. Under an assumption, no
    /// port is searched for, because conntrack resolves collisions itself.
    mutating func freeSourcePort(for tuple: ConnectionTuple, of original: ConnectionTuple, _ place: FilterContext)
        -> UInt16?
    {
        if let assumed { return assumed.translated?.sourcePort ?? tuple.sourcePort }
        let port = state.sourcePort(keeping: tuple, of: original, zone: place.device)
        guard let port, takenPorts.contains(port) else { return port }
        var reply = tuple.reversed
        for attempt in 0..<UInt64(64) {
            reply.destinationPort = Self.substitutePort(for: original, attempt: attempt)
            if !takenPorts.contains(reply.destinationPort), state.translation(reply, zone: place.device) == nil {
                return reply.destinationPort
            }
        }
        return nil
    }

    /// A replacement for a connection's source port that is already in use. It is below the ephemeral range, so that it doesn't
    /// collide with the ports that clients choose.
    package static func substitutePort(for tuple: ConnectionTuple, attempt: UInt64) -> UInt16 {
        let ports = tuple.privilegedSubstitutes ?? 1024..<Int(firstFreePort)
        return UInt16(ports.lowerBound + Int(tuple.directedHash(attempt &+ 0x5ab5) % UInt64(ports.count)))
    }
}
