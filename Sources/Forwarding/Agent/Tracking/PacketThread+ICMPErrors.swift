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
    /// Simulates the last simulated error again if other rows suit it better, and rules on it.
    func ruleOnError(_ packet: borrowing UpcallPacket, about query: EntryQuery, at port: PortIndex, _ attempt: Attempt)
        -> Ruling
    {
        // A client whose connection has ended here may have opened the same tuple at another edge.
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
            // Rows carry this server's replies. The record may be that of an earlier connection, whose end no sweep has seen.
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

    /// Compares the records of a server's tuple with its entry. Borrows the rows of the second one if only that fits.
    private func matchRecord(
        of packet: borrowing UpcallPacket, _ query: EntryQuery, _ label: TrackingLabel, at port: PortIndex
    ) -> Situation.QuotedConnection.Match {
        guard let stored = state.liveRecord(of: query.tuple, sentBy: query.sender), case let record = stored.value
        else { return .noRecord }
        // Without NAT, the record of an earlier edge is as good.
        let isPlain = record.hasNamedEdge && label.edge != nil && passesWithoutNAT
        // Unlike the reservation of a request that has collided, that of a hand-over is always answered.
        // If its rows no longer translate, the record has outlived its connection.
        let isHandedOver =
            record.label.isReservation && record.phase != .unanswered
            && (record.delivered == stored.key.tuple || simulator.verdict.edit != nil)
        // An owner that has missed its connection's end keeps the record alive.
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
