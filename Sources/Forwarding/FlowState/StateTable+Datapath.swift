// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Linux
import Synchronization
import Wire

/// A record with its times.
package struct StoredRecord: Sendable {
    package var key: EntryKey
    package var value: EntryRecord
    package var stamp: RowStamp
    /// The connection's last packet, as far as this host knows.
    package var used: UInt64

    init(_ row: LearnedRows<EntryKey>.Row) { (key, value, stamp, used) = (row.key, row.value, row.stamp, row.used) }

    package var rows: [PathRow] { value.path.rows(after: key.tuple) }

    /// The rows that carry the connection, if it is alive and no entry owns it.
    var reservedRows: [EndingSet.Row] {
        guard value.label.isReservation, !value.phase.hasEnded else { return [] }
        return rows.map { EndingSet.Row($0.tuple, server: $0.server, in: $0.zone) }
    }
}

/// Where new connections of a host's datapath must wait, be counted or be refused.
package struct TrackingGates: Sendable, Equatable {
    /// The tunnel keys of ports whose zones are closed.
    package var restoring: Set<UInt32> = []
    /// Tenants near a quota.
    package var counted: Set<Tag> = []
    /// Tenants that have used their share of a full table.
    package var refused: Set<Tag> = []
    /// Whether the rest of the table is the host's own.
    package var refusesAll = false

    package init() {}
}

/// The connections that datapaths track.
extension StateTable {
    /// Sets what is called when another host queries a connection. It publishes the owner's entry if this host has it, and
    /// returns the keys of such records.
    package func onEntryQuery(_ answer: (@Sendable (EntryQuery) -> [EntryKey])?) { entryQueries.set(answer) }

    /// Sets what is called when a ``RecordRequests`` exchange has news for the owner of this host's zones.
    package func onRecordRequests(_ wake: (@Sendable () -> Void)?) { recordRequestNews.set(wake) }

    package func setLocalHost(_ host: Tag) {
        entryCounts.setLocalHost(host)
        clientMoves.setLocalHost(host)
    }

    // MARK: - Gates

    /// The caller must have the flows that depend on a change decided again.
    package func changeGates(_ change: (inout TrackingGates) -> Void) {
        gates.withLock { gates in
            change(&gates)
            hasGates.store(gates != TrackingGates(), ordering: .releasing)
        }
    }

    package func isRestoring(_ port: UInt32) -> Bool {
        hasGates.load(ordering: .acquiring) && gates.withLock { $0.restoring.contains(port) }
    }

    package var isRestoringAnyPort: Bool { gates.withLock { !$0.restoring.isEmpty } }

    package func isCounted(_ tenant: Tag) -> Bool {
        hasGates.load(ordering: .acquiring) && gates.withLock { $0.counted.contains(tenant) }
    }

    package func hasRoomForEntries(of tenant: Tag) -> Bool {
        !hasGates.load(ordering: .acquiring) || gates.withLock { !$0.refusesAll && !$0.refused.contains(tenant) }
    }

    // MARK: - Records

    package func record(_ key: EntryKey) -> StoredRecord? { entries.row(key).map(StoredRecord.init) }

    package func record(of tuple: ConnectionTuple, sentBy port: Tag) -> (key: EntryKey, value: EntryRecord)? {
        liveRecord(of: tuple, sentBy: port).map { ($0.key, $0.value) }
    }

    package func liveRecord(of tuple: ConnectionTuple, sentBy port: Tag) -> StoredRecord? {
        if let own = record(EntryKey(owner: port, tuple)), !own.value.phase.hasEnded { return own }
        return entries.entry(secondaryKey: Tag.entry(tuple, sentBy: port).bits).map(StoredRecord.init)
    }

    package func hasRivalRecords(of tuple: ConnectionTuple, sentBy port: Tag) -> Bool {
        rivalRecord(of: tuple, sentBy: port) != nil
    }

    /// The second choice of ``liveRecord(of:sentBy:)``.
    package func rivalRecord(of tuple: ConnectionTuple, sentBy port: Tag) -> StoredRecord? {
        entries.runnerUp(secondaryKey: Tag.entry(tuple, sentBy: port).bits).map(StoredRecord.init)
    }

    /// - Parameter tuple: before the NAT of the port's entry.
    package func liveRecord(of tuple: ConnectionTuple, receivedBy port: Tag) -> StoredRecord? {
        let row =
            entries.entry(secondaryKey: EntryKey.secondaryKey(ofReplies: tuple, to: port))
            ?? entries.entry(secondaryKey: Tag.entry(tuple.reversed, sentBy: port).bits)
        return row.map(StoredRecord.init)
    }

    /// The live record of a connection whose packets reach a device with this tuple, preferably without a NAT before it.
    package func liveRecord(of tuple: ConnectionTuple, in device: Tag) -> StoredRecord? {
        let row =
            entries.entry(secondaryKey: EntryKey.secondaryKey(of: tuple, in: device))
            ?? entries.entry(secondaryKey: EntryKey.secondaryKey(of: tuple, in: device, isTranslated: true))
        return row.map(StoredRecord.init)
    }

    package func owner(of tuple: ConnectionTuple, in device: Tag) -> Tag? {
        liveRecord(of: tuple, in: device)?.key.owner
    }

    package func hasOwners(of clients: Tag, besides owner: Tag) -> Bool {
        clientMoves.hasOwners(of: clients, besides: owner)
    }

    package func records(where isMeant: (EntryKey, EntryRecord) -> Bool) -> [StoredRecord] {
        var records: [StoredRecord] = []
        entries.visit { row in
            if isMeant(row.key, row.value) { records.append(StoredRecord(row)) }
            return true
        }
        return records
    }

    /// The number of records for which the table holds memory.
    package var recordPlaces: Int { entries.placeCount }

    /// Writes a record. An unchanged one is replicated only eight times in its lifetime. Returns the tags of a changed one.
    package func publish(_ key: EntryKey, _ record: EntryRecord, used: UInt64, newEntries: inout NewLogEntries) -> [Tag]
    {
        entries.learn(key, record, now: used, &newEntries) == .news ? key.tags(record) : []
    }

    /// Appends the records that another host queries with their rows, and the end of one that the query has shown to be outdated.
    func answer(_ query: EntryQuery, now: UInt64, into out: inout ByteWriter) {
        let before = liveRecord(of: query.tuple, sentBy: query.sender)
        let published = entryQueries.closure?(query) ?? []
        let live = liveRecord(of: query.tuple, sentBy: query.sender)
        var keys: [EntryKey] = []
        if let before, record(before.key)?.stamp != before.stamp { keys.append(before.key) }
        if let live, live.value.label.isReservation || !query.handsOver { keys += published + [live.key] }
        // Records name no port for an end without an entry.
        if live == nil, !query.handsOver { keys += published }
        for (index, key) in keys.enumerated() where !keys[..<index].contains(key) {
            entries.write(key, now: now, into: &out)
            // Without its first row, the other host can't tell which rows its packet needs further on. One that asks for a
            // hand-over lists them itself.
            guard !query.handsOver, let record = record(key), record.value.label.isReservation else { continue }
            for row in record.rows {
                let key = ConnectionKey(tuple: row.tuple, zone: row.zone)
                switch row {
                case .connection: connections.write(connections.match(key, now: now), now, into: &out)
                case .translation: translations.write(translations.match(key, now: now), now, into: &out)
                }
            }
        }
    }

    // MARK: - Rows

    /// `nil` if the row doesn't exist, or has expired.
    package func life(of row: PathRow, now: UInt64) -> ConnectionLife? {
        let key = ConnectionKey(tuple: row.tuple, zone: row.zone)
        guard case .translation(let use) = row else { return connections.match(key, now: now)?.life }
        return translations.match(key, now: now).flatMap { $0.reply == use.reply ? $0.life : nil }
    }

    /// Makes the rows of a connection that leaves the datapath, as the packets that led to its phase would have. Returns their
    /// tags; `nil` if there is no room.
    package func adopt(
        _ rows: [PathRow], phase: TrackingPhase, owner: ConnectionOwner, now: UInt64, newEntries: inout NewLogEntries
    ) -> [Tag]? {
        var news: [Tag] = []
        // All rows begin before any is established, so that a refusal leaves only rows that expire soon.
        for row in rows {
            let first = row.packet(flags: row.tuple.ipProtocol == IPProtocol.tcp ? TCPFlags.syn : 0, isReply: false)
            if learn(first, owner: owner, now: now, newEntries: &newEntries) == .refused { return nil }
            news += first.tags
        }
        for row in rows {
            for case let (flags?, isReply) in [(phase.packets.reply, true), (phase.packets.request, false)] {
                _ = learn(row.packet(flags: flags, isReply: isReply), owner: owner, now: now, newEntries: &newEntries)
            }
        }
        return news
    }

    /// Notes a packet that says nothing about the connection's phase.
    package func keepAlive(_ rows: [PathRow], used: UInt64, newEntries: inout NewLogEntries) {
        for row in rows { _ = learn(row.packet(flags: 0, isReply: false), now: used, newEntries: &newEntries) }
    }

    package func translationRow(ofReply tuple: ConnectionTuple, zone: Tag, now: UInt64) -> TranslationTable.Record? {
        translations.match(ConnectionKey(tuple: tuple, zone: zone), now: now).flatMap { $0.reply == tuple ? $0 : nil }
    }

    /// The translations that compete with entries for tuples: those that keep their source address, and those whose connection a
    /// lent block could take over.
    package func translationsToReserve() -> [TranslationTable.Record] {
        translations.list(limit: .max) { row in
            guard row.original.source == row.reply.destination else {
                return row.original.needsSNATReservation && !row.life.isFinished
            }
            return row.life.phase != .closed
                && (row.original.ipProtocol == IPProtocol.tcp || row.original.ipProtocol == IPProtocol.udp)
        }
    }
}
