// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Ownership
import Wire

extension Simulator {
    /// Builds the ``Situation`` of the last simulated packet, from its flow key and its verdict.
    package mutating func situation(of key: FlowKey) -> Situation {
        var situation = Situation(Situation.Packet(key))
        situation.isFirstFragment = key.ipFragment == FragmentKind.first
        if let match = key.trackingMatch {
            (situation.entry, situation.isReply) = (Situation.Entry(match.label), match.isReply)
        }
        situation.rows = foundRows
        return situation
    }

    /// What the last simulation found in the rows.
    package var foundRows: Situation.Rows {
        mutating get {
            var rows: Situation.Rows = verdict.outputs.isEmpty ? [] : .delivered
            for missed in verdict.missed {
                rows.insert(.missing)
                if case .translation(_, let zone) = missed, !verdict.translations.contains(where: { $0.zone == zone }) {
                    rows.insert(.untranslated)
                }
            }
            for use in verdict.translations { rows.insert(use.isNew ? .newTranslation : .knownTranslation) }
            for use in verdict.connections {
                if use.isBlocked { rows.insert(.blockedConnection) }
                if !use.isNew { rows.insert(.knownConnection) } else if !use.isBlocked { rows.insert(.newConnection) }
            }
            return rows
        }
    }
}

extension Situation.Packet {
    init(_ key: FlowKey) {
        let synACK = TCPFlags.syn | TCPFlags.ack
        self =
            switch key.ipProtocol {
            case IPProtocol.tcp: key.isSYN ? .syn : key.tcpFlags & synACK == synACK ? .synACK : .segment
            case IPProtocol.udp: .datagram
            default: .other
            }
    }
}

extension Situation.Entry {
    package init(_ label: TrackingLabel) {
        self =
            switch (label.isClient, label.isReservation) {
            case (true, false): .client
            case (true, true): .clientReservation
            case (false, false): .server
            case (false, true): .serverReservation
            }
    }
}
