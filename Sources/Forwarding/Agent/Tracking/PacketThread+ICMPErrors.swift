// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Ownership
import Simulation
import Topology
import Wire

/// ICMP errors about connections that entries own. An error is simulated with the rows that its connection's record lists.
extension PacketThread {
    /// Decides whether the last simulated ICMP error must wait for a query. Several connections may have used the tuple that
    /// it quotes, and the wrong one's rows would misdirect the error. So this may first simulate the error again, with the
    /// rows of another record or without borrowed rows.
    func ruleOnError(_ packet: borrowing UpcallPacket, about query: EntryQuery, at port: PortIndex, _ attempt: Attempt)
        -> Ruling
    {
        // Treat a client's entry whose connection has ended as missing. The client may since have opened a connection with
        // the same tuple at another edge, and the error then needs the rows of that edge's record.
        let label = entry(of: query.tuple, at: port).flatMap { $0.label.isClient && $0.phase.hasEnded ? nil : $0.label }
        let isEdge = epoch.fabric.isNamedEdge(port, hasNAT: false)
        var quoted = Situation.QuotedConnection(entry: label.map(Situation.Entry.init))
        quoted.hasQueried = attempt.hasQueried
        quoted.hasOtherEdges = isEdge || epoch.fabric.isExternal(query.tuple, at: port)
        switch quoted.entry {
        case nil, .clientReservation:
            if let owned = recordAtOtherEdge(of: query.tuple, than: port) {
                simulate(packet, at: port, borrowing: owned.rows)
            }
        case .serverReservation where simulator.verdict.hasBorrowedRows:
            // A reservation means that rows own the connection, so try the rows in `StateTable` first. The borrowed rows may
            // be from an earlier connection with this tuple, whose end no sweep has seen. Go back to them only if the error
            // lacks a row or isn't delivered.
            simulate(packet, at: port, borrowing: [])
            if !simulator.verdict.missed.isEmpty || simulator.verdict.outputs.isEmpty { simulate(packet, at: port) }
        case .server:
            quoted.isPlainAtEdge = isEdge && label?.peer == 0 && passesWithoutNAT
            if let label, !quoted.isPlainAtEdge { quoted.match = matchRecord(of: packet, query, label, at: port) }
        case .client, .serverReservation: break
        }
        quoted.hasBorrowedRows = simulator.verdict.hasBorrowedRows
        return Situation.ruleOnError(quoted)
    }

    private var passesWithoutNAT: Bool { simulator.verdict.edit == nil && !simulator.verdict.outputs.isEmpty }

    /// Checks whether the record of the quoted connection names the same claimant as the server's entry. If only a rival record
    /// does, simulates the ICMP error again with the rival's rows.
    private func matchRecord(
        of packet: borrowing UpcallPacket, _ query: EntryQuery, _ label: TrackingLabel, at port: PortIndex
    ) -> Situation.QuotedConnection.Match {
        guard let stored = state.liveRecord(of: query.tuple, sentBy: query.sender), case let record = stored.value
        else { return .noRecord }
        // After a client has changed its edge, the record and the server's entry can name different edges as the claimant.
        // Accept that mismatch if the error is forwarded without NAT, because no wrong translation can then be applied.
        let isPlain = record.hasNamedEdge && label.edge != nil && passesWithoutNAT
        // Also accept the record of a hand-over, whatever its claimant: a reservation that is answered, which that of a
        // collided request isn't. But if the record has NAT and the error wasn't translated, the connection's rows are gone,
        // and the record is outdated.
        let isHandedOver =
            record.label.isReservation && record.phase != .unanswered
            && (record.delivered == stored.key.tuple || simulator.verdict.edit != nil)
        // The record may be of an earlier connection with this tuple, whose host has missed the end and keeps publishing it.
        // So look for a rival record that has the same claimant as the server's entry, and may describe the current
        // connection.
        let rival = state.rivalRecord(of: query.tuple, sentBy: query.sender).flatMap {
            $0.value.claimant == label.claimant ? $0 : nil
        }
        let hasLaterRival = record.label.isReservation && rival.map { $0.stamp > stored.stamp } == true
        if !hasLaterRival, isHandedOver || isPlain || record.claimant == label.claimant { return .sameOwner }
        guard let rival else { return .otherOwner }
        simulate(packet, at: port, borrowing: rival.rows)
        return .sameOwner
    }

    /// Simulates an ICMP error with other rows than those of its connection's record.
    private func simulate(_ packet: borrowing UpcallPacket, at port: PortIndex, borrowing rows: [PathRow]) {
        simulator.rowsOfError = rows
        simulate(packet, at: port)
        simulator.rowsOfError = nil
    }
}
