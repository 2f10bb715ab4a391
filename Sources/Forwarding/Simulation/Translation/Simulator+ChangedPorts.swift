// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Wire

/// A router's chains see a connection after DNAT, but with the client's own source port. Two connections that collide at a server
/// look the same there, and the end of one must not end the other. So the row of the later one has its changed port.
extension Simulator {
    /// The tuple of the row for a packet that a chain sees with this tuple.
    @inline(never)
    mutating func firewallTuple(for tuple: ConnectionTuple, _ place: FilterContext) -> ConnectionTuple {
        guard let use = verdict.translations.last, use.zone == place.device, let seen = use.tupleInChains,
            tuple == (use.isReturn ? seen.reversed : seen)
        else { return tuple }
        let unique = use.isReturn ? use.reply : use.reply.reversed
        if knownConnection(unique, zone: place.device, flags: 0) != nil { return unique }
        return knownConnection(tuple, zone: place.device, flags: 0) != nil ? tuple : unique
    }

    /// Gives the rows that the router's chains have proposed for a new connection its changed port.
    mutating func separateFirewallRows(of use: TranslationUse) {
        guard let first = current.translating.firstConnection, let seen = use.tupleInChains else { return }
        for index in first..<verdict.connections.count
        where verdict.connections[index].zone == use.zone && verdict.connections[index].tuple == seen {
            verdict.connections[index] = ConnectionUse(
                zone: use.zone, tuple: use.reply.reversed, isNew: true, isReturn: false)
        }
    }
}

extension TranslationUse {
    /// `nil` unless only the port of the source has changed.
    fileprivate var tupleInChains: ConnectionTuple? {
        guard keepsSource, reply.destinationPort != original.sourcePort else { return nil }
        var tuple = reply.reversed
        tuple.sourcePort = original.sourcePort
        return tuple
    }
}
