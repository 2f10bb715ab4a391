// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Wire

extension StoredRecord {
    /// See ``EntryRecord/opened``. An older record was opened no later than its stamp.
    package var opened: UInt64 { value.opened ?? stamp.milliseconds }

    package var hasNAT: Bool { rows.contains { if case .translation = $0 { true } else { false } } }

    /// Whether this record proves that another one's connection is over: the later answered connection wins.
    ///
    /// A last use can't tell, because a server's retransmissions and a restore renew a dead connection.
    package func supersedes(_ other: StoredRecord) -> Bool {
        guard key != other.key, !value.phase.hasEnded else { return false }
        // A zone gives a tuple to one entry at a time.
        if key.excludes(value, other.key, other.value) { return stamp > other.stamp }
        return value.phase.isAnswered && value.opened ?? 0 > other.opened && isRival(of: other)
    }

    /// Whether two records can't both be alive: they have one client tuple at two edges, or one tuple at their server.
    private func isRival(of other: StoredRecord) -> Bool {
        let hasSameServer =
            value.server.bits != 0 && (value.server, value.delivered) == (other.value.server, other.value.delivered)
        guard key.tuple == other.key.tuple else { return hasSameServer }
        // A connection that has moved has a reservation at each edge.
        if value.label.isReservation, other.value.label.isReservation { return false }
        // Without NAT, a UDP session may have an entry at each edge, and any connection one for each leg of a loop through a VM.
        guard hasNAT, other.hasNAT else { return hasSameServer && key.tuple.ipProtocol == IPProtocol.tcp }
        return hasSameServer || value.mayMove && other.value.mayMove && rows.first?.zone == other.rows.first?.zone
    }
}

/// Records of different connections with the same tuple.
extension StateTable {
    /// The record that supersedes another.
    package func successor(of record: StoredRecord) -> StoredRecord? {
        record.key.secondaryKeys(record.value).lazy.flatMap(records(withSecondaryKey:)).first { $0.supersedes(record) }
    }

    /// The records that may have got a successor since the last call.
    package func takeContestedRecords() -> [StoredRecord] { entries.takeLosers().compactMap(record) }

    /// Another live record whose requests reach a connection's first device with the same tuple.
    package func rival(of record: StoredRecord) -> StoredRecord? {
        guard let row = record.rows.first else { return nil }
        return records(withSecondaryKey: EntryKey.secondaryKey(of: row.tuple, in: row.zone)).first {
            $0.key != record.key
        }
    }

    package func isReconnect(_ request: ConnectionTuple, to server: Tag, claimant: UInt32) -> Bool {
        let both = records(withSecondaryKey: Tag.entry(request.reversed, sentBy: server).bits)
        return both.count == 2 && both[0].key.tuple == both[1].key.tuple
            && both[0].value.charged.tenant == both[1].value.charged.tenant
            && both.contains { $0.value.claimant == claimant && $0.value.phase == .synSent }
    }

    private func records(withSecondaryKey key: UInt64) -> [StoredRecord] {
        [entries.entry(secondaryKey: key), entries.runnerUp(secondaryKey: key)].compactMap { $0.map(StoredRecord.init) }
    }
}
