// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Packets that belong to a fast-path connection but can't pass its entry: ICMP errors, replies that devices generate, and
/// traces. They borrow the rows that the connection's record lists. They get no flow, and create or update no rows of the
/// connection.
extension Simulator {
    @inline(__always)
    mutating func knownConnection(_ tuple: ConnectionTuple, zone: Tag, flags: UInt16) -> ConnectionMatch? {
        (borrowed.isEmpty ? nil : borrowedConnection(tuple, zone)) ?? state.connection(tuple, zone: zone, flags: flags)
    }

    @inline(__always)
    mutating func knownTranslation(_ tuple: ConnectionTuple, zone: Tag) -> TranslationMatch? {
        if let match = borrowed.isEmpty ? nil : borrowedTranslation(tuple, zone) { return match }
        let match = state.translation(tuple, zone: zone)
        // `takenPorts` are source ports that couldn't be reserved for this packet, because other connections have them.
        // Ignore a row that translates to such a port, so that this simulation chooses another port instead of colliding
        // again.
        return !takenPorts.isEmpty && takenPorts.contains(match?.reply.destinationPort ?? 0) ? nil : match
    }

    @inline(never)
    private mutating func borrowedConnection(_ tuple: ConnectionTuple, _ zone: Tag) -> ConnectionMatch? {
        for case .connection(let own, zone) in borrowed where own == tuple || own == tuple.reversed {
            return ConnectionMatch(isReturn: own != tuple)
        }
        return nil
    }

    @inline(never)
    private mutating func borrowedTranslation(_ tuple: ConnectionTuple, _ zone: Tag) -> TranslationMatch? {
        for case .translation(let use) in borrowed
        where use.zone == zone && (use.original == tuple || use.reply == tuple) {
            var match = TranslationMatch(
                original: use.original, reply: use.reply, side: use.original == tuple ? .original : .reply)
            match.isExternal = use.isExternal
            return match
        }
        return nil
    }

    /// Simulates a packet with rows borrowed from a connection's record. `tuple` identifies the connection, in the direction in
    /// which `port` sends.
    mutating func walk(_ packet: borrowing SimulatedPacket, at port: PortIndex, borrowingFor tuple: ConnectionTuple) {
        let device = fabric.device(of: port)
        let found =
            state.record(of: tuple, sentBy: fabric.trackingID(of: port))
            ?? state.record(of: tuple, sentBy: device).flatMap { $0.value.server == device ? $0 : nil }
        if let rowsOfError {
            borrowed = rowsOfError
        } else if let (key, record) = found, record.isOwnedByEntry {
            borrowed = record.path.rows(after: key.tuple)
        }
        walk(packet, at: port)
        returnBorrowedRows()
    }

    mutating func returnBorrowedRows() {
        if borrowed.isEmpty { return }
        borrowed = []
        (verdict.isCacheable, verdict.hasBorrowedRows) = (false, true)
        verdict.learned.removeAll(where: \.isOfConnection)
        (verdict.connections, verdict.translations) = ([], [])
    }

    /// For an ICMP error about TCP or UDP: the quoted tuple reversed, which is how the error's sender would send in that
    /// connection.
    package static func tupleOfErrorSender(_ packet: borrowing SimulatedPacket) -> ConnectionTuple? {
        let isV6 = packet.key.etherType == EtherType.ipv6
        guard packet.key.ipProtocol == (isV6 ? IPProtocol.icmpv6 : IPProtocol.icmp),
            isError(UInt8(truncatingIfNeeded: packet.key.sourcePort), isV6),
            let (quoted, _) = quotedTuple(packet, isV6),
            quoted.ipProtocol == IPProtocol.tcp || quoted.ipProtocol == IPProtocol.udp
        else { return nil }
        return quoted.reversed
    }
}
