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
    /// Decides whether the last simulated ICMP error must wait for a query. First simulates the error again if other rows fit the
    /// connection that it quotes better.
    func ruleOnError(_ packet: borrowing UpcallPacket, about query: EntryQuery, at port: PortIndex, _ attempt: Attempt)
        -> Ruling
    {
        // Ignore a client's entry that has ended, because the client may have opened the same tuple at another edge.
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
            // Rows carry this server's replies, so try without borrowed rows first. The record may describe an earlier
            // connection, whose end no sweep has seen.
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
        // Without NAT, accept a record from an edge that the client used earlier, although the server's entry names another edge.
        let isPlain = record.hasNamedEdge && label.edge != nil && passesWithoutNAT
        // Accept the record of a hand-over. Its reservation is always answered, unlike that of a request that has collided. But
        // if the record has NAT and the rows no longer translate, the record has outlived its connection.
        let isHandedOver =
            record.label.isReservation && record.phase != .unanswered
            && (record.delivered == stored.key.tuple || simulator.verdict.edit != nil)
        // Look for a rival record with the entry's claimant: an owner that has missed its connection's end keeps an outdated
        // record alive.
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
