// SPDX-License-Identifier: Apache-2.0
// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Linux
import Wire

/// The beginning of a connection's row. Hosts also request connections by it.
struct ConnectionKey: Hashable {
    var tuple: ConnectionTuple
    var zone: Tag

    func write(_ kind: RowKind, into out: inout ByteWriter) {
        out.number(RowForm.head(kind, tuple.family))
        out.number(tuple.ipProtocol)
        out.number(zone.bits)
        out.sides(tuple)
    }
}

extension ConnectionKey {
    init(reading reader: inout ByteReader, _ form: UInt8) throws(MalformedBytes) {
        let ipProtocol: UInt8 = try reader.number()
        zone = try reader.tag()
        tuple = try reader.sides(RowForm.family(form), ipProtocol)
    }
}

/// A connection as another host or the journal reports it.
struct ConnectionRow {
    var key: ConnectionKey
    /// Tuple of answers. Only rows of translations carry it.
    var reply: ConnectionTuple
    var stamp: RowStamp
    var milestones: UInt8
    /// Time since its last packet, nanoseconds.
    var age: UInt64
}

/// A table whose rows are tracked connections, translated or not.
protocol TrackedRows: RowTable {
    associatedtype Record: ConnectionRecord
    static var kind: RowKind { get }
    var ended: EndedRows { get }
    /// The number of rows that count against the table's limit.
    var occupancy: Int { get }
    /// Returns the tags of flows to decide again.
    func evict(_ candidate: EvictionCandidate, now: UInt64) -> [Tag]
    /// Calls `body` while the table is locked.
    func withRecords<Result: Sendable>(_ body: @Sendable (inout ConnectionRecords<Record>) -> Result) -> Result
    /// The connection that a packet with this key belongs to.
    func match(_ key: ConnectionKey, now: UInt64) -> Record?
    /// The current version of the row with this key, even if it has expired.
    func record(_ key: ConnectionKey) -> Record?
    /// The tuple of answers, if rows carry it.
    func reply(of record: Record) -> ConnectionTuple?
    /// Returns the tags of flows to decide again.
    func merge(_ row: ConnectionRow, now: UInt64) -> [Tag]
}

extension TrackedRows {
    var digest: TableDigest { withRecords { $0.digest } }
    func set(_ stamps: RowStamps) { withRecords { $0.stamps = stamps } }

    /// Sets the limits of tenants, and the lifetimes of connections by zone.
    func set(_ bounds: [Tag: ConnectionBounds], _ lifetimes: [Tag: ConnectionLifetimes]) {
        withRecords { records in
            records.bounds = bounds.filter { $0.value != .none }
            records.lifetimesByZone = lifetimes
        }
    }

    func list(limit: Int, where isMeant: @Sendable (Record) -> Bool) -> [Record] {
        withRecords { records in
            var list: [Record] = []
            records.visit { if list.count < limit, isMeant($0) { list.append($0) } }
            return list
        }
    }

    /// Appends a connection's row, if there is one.
    func write(_ record: Record?, _ now: UInt64, into out: inout ByteWriter) {
        guard let record else { return }
        ConnectionKey(tuple: record.original, zone: record.zone).write(Self.kind, into: &out)
        if let reply = reply(of: record) { out.sides(reply) }
        out.number(record.stamp.bits)
        out.number(record.life.milestones)
        out.age(now, record.life.used)
    }

    private func read(_ reader: inout ByteReader, _ form: UInt8, older: UInt64 = 0) throws(MalformedBytes)
        -> ConnectionRow
    {
        let key = try ConnectionKey(reading: &reader, form)
        let tuple = key.tuple
        return try ConnectionRow(
            key: key, reply: Self.kind == .translation ? reader.sides(tuple.family, tuple.ipProtocol) : tuple.reversed,
            stamp: RowStamp(bits: reader.number()), milestones: reader.number(UInt8.self),
            age: reader.age(plus: older))
    }

    func skip(_ reader: inout ByteReader, _ form: UInt8) throws(MalformedBytes) { _ = try read(&reader, form) }

    func merge(
        _ reader: inout ByteReader, _ form: UInt8, older: UInt64, now: UInt64, _ news: inout Set<Tag>
    ) throws(MalformedBytes) -> RowEffect {
        let row = try read(&reader, form, older: older)
        let (client, server) = (row.key.tuple.source, row.reply.source)
        func isEnded(in zone: Tag) -> Bool {
            ended.refuses(client, server, in: zone, stamp: row.stamp, age: row.age, now: now)
        }
        if isEnded(in: row.key.zone),
            ended.hasRecord.closure?(EndingSet.Row(row.key.tuple, server: server, in: row.key.zone)) != true
        {
            return .none
        }
        if isEnded(in: Ending(row.key.tuple, in: row.key.zone).zone) { return .none }
        let known = record(row.key)
        news.formUnion(merge(row, now: now))
        if let known, known.stamp == row.stamp, known.life.milestones == row.milestones,
            now - min(now, row.age) <= known.life.replicatedUse + StateLimits.sameUseNanoseconds
        {
            return .none
        }
        return .connection(
            ConnectionID(kind: Self.kind, key: row.key),
            isNew: known.map { $0.life.isFinished && $0.stamp != row.stamp } ?? true)
    }

    /// Appends a connection's row, unless the connection is over and this host saw none of its packets.
    func writeIfNeeded(_ key: ConnectionKey, now: UInt64, into out: inout ByteWriter) {
        guard let record = record(key), !record.isReserved, !record.life.isFinished || record.entry != 0 else { return }
        write(record, now, into: &out)
    }

    func renew(
        _ reader: inout ByteReader, _ form: UInt8, before: UInt64, now: UInt64, into out: inout ByteWriter
    ) throws(MalformedBytes) {
        guard let record = record(try read(&reader, form).key), record.life.lastNotified <= before else { return }
        if withRecords({ $0.expiry(record) }) > now { write(record, now, into: &out) }
    }

    func find(
        _ reader: inout ByteReader, _ form: UInt8, now: UInt64, into out: inout ByteWriter
    ) throws(MalformedBytes) {
        let key = try ConnectionKey(reading: &reader, form)
        write(match(key, now: now), now, into: &out)
    }

    func encode(_ place: Int32, entry: UInt64, now: UInt64, into out: inout ByteWriter) {
        write(withRecords { $0.record(at: place, entry: entry) }, now, into: &out)
    }

    func encode(
        buckets: [Bool], selection: RowSelection, from place: Int32, bytes limit: Int, now: UInt64,
        into out: inout ByteWriter
    ) -> Int32? {
        var place = place
        while true {
            // Release the lock after each step, because packets wait for it.
            let (found, next) = withRecords { [place] records in
                var found: [Record] = []
                let next = records.visit(from: place, looking: 8192) { record in
                    guard selection == .all || record.life.isShared, buckets[TableDigest.bucket(record.digestKey)],
                        selection != .settled
                            ? records.expiry(record) > now
                            : records.end(record) > now &+ StateLimits.comparedNanoseconds
                    else { return }
                    found.append(record)
                }
                return (found, next)
            }
            for record in found { write(record, now, into: &out) }
            guard let next, out.bytes.count < limit else { return next }
            place = next
        }
    }

    /// Logs the connections that have no reply yet, so that they can be pushed. Returns a batch for each datagram.
    func logUnanswered(in log: ReplicationLog) -> [NewLogEntries] {
        var (batches, next, left): ([NewLogEntries], Int32?, Int) = ([], 0, StateLimits.unansweredRows)
        while let place = next {
            let added: [NewLogEntries]
            (added, next, left) = withRecords { [left] records in
                var (added, count): ([NewLogEntries], Int) = ([], 0)
                let next = records.announceUnanswered(from: place, looking: 8192) { place in
                    guard count < left else { return nil }
                    if count.isMultiple(of: Int(NewLogEntries.longest)) { added.append(NewLogEntries()) }
                    count += 1
                    return log.append(RowHandle(Self.kind, place), false, &added[added.count - 1])
                }
                return (added, next, left - count)
            }
            batches += added
        }
        return batches
    }

    /// Writes up to `limit` connections that still wait for their first reply.
    func encodeUnshared(limit: Int, now: UInt64, into out: inout ByteWriter) {
        var (next, remaining): (Int32?, Int) = (0, limit)
        while let place = next, remaining > 0 {
            let (found, end) = withRecords { records in
                var found: [Record] = []
                let end = records.visit(from: place, looking: 8192) { record in
                    if !record.life.isShared, records.expiry(record) > now { found.append(record) }
                }
                return (found, end)
            }
            for record in found.prefix(remaining) { write(record, now, into: &out) }
            (next, remaining) = (end, remaining - found.count)
        }
    }
}

extension ConnectionRecords {
    /// Appends the connection that was merged last to the replication log, if it is due. It goes with the next flush.
    mutating func replicateMerged(as kind: RowKind, _ log: ReplicationLog) {
        var newEntries = NewLogEntries()
        _ = replicate(.known(isDue: exchange(&isLastDue, with: false)), as: kind, log, &newEntries)
    }

    /// Appends the connection that was noted last to the replication log, if other hosts should be notified.
    @inline(__always)
    mutating func replicate(
        _ noted: NoteOutcome, as kind: RowKind, _ log: ReplicationLog, _ newEntries: inout NewLogEntries
    ) -> LearnOutcome {
        switch noted {
        case .conflict: return .conflict
        case .refused: return .refused
        case .known(isDue: false): return .known
        case .new, .known(isDue: true):
            announceLast { place, isShared in log.append(RowHandle(kind, place), isShared, &newEntries) }
            return noted == .new ? .news : .known
        }
    }
}
