// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Gossip
import Linux
import Synchronization
import Wire

/// Flow state as rows, which other hosts send and request.
extension StateTable {
    /// Merges rows from another host. Adds the tags of flows to decide again.
    ///
    /// - Throws: when a row can't be read. The rows before it are merged.
    package func merge(_ bytes: [UInt8], now: UInt64, _ news: inout Set<Tag>) throws(MalformedBytes) {
        let journal = journal.withLock { $0 }
        try read(bytes, now: now, &news) { journal?.add(bytes[$0], $1, now: now) }
        // Another host has just learned these neighbors: they may answer this host, too.
        unreachable.withLock { unreachable in
            if unreachable.isEmpty { return }
            for tag in news { unreachable[tag] = nil }
        }
        replicationLog.journalBell.ring()
    }

    /// Merges rows without journaling them.
    ///
    /// - Parameter older: nanoseconds to add to the age in the rows.
    package func read(_ bytes: [UInt8], older: UInt64 = 0, now: UInt64, _ news: inout Set<Tag>) throws(MalformedBytes) {
        try read(bytes, older: older, now: now, &news) { _, _ in }
    }

    private func read(
        _ bytes: [UInt8], older: UInt64 = 0, now: UInt64, _ news: inout Set<Tag>,
        merged: (Range<Int>, RowEffect) -> Void
    ) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        while !reader.isAtEnd {
            let start = bytes.count - reader.left
            let (kind, form) = try reader.head()
            let effect = try table(kind).merge(&reader, form, older: older, now: now, &news)
            merged(start..<bytes.count - reader.left, effect)
        }
    }

    /// Sends rows received from now on to a journal.
    func setJournal(_ journal: JournalInbox?) { self.journal.withLock { $0 = journal } }

    /// All rows that haven't expired, including those that only some hosts have.
    package func allRows(now: UInt64) -> [UInt8] {
        var out = ByteWriter()
        for kind in RowKind.allCases {
            let every = [Bool](repeating: true, count: TableDigest.buckets)
            _ = table(kind).encode(buckets: every, selection: .all, from: 0, bytes: .max, now: now, into: &out)
        }
        return out.bytes
    }

    /// Returns the rows of up to 16 keys. Adds the tags of unknown ones.
    package func find(
        _ keys: [UInt8], now: UInt64, unknown: inout Set<Tag>
    ) throws(MalformedBytes) -> [UInt8] {
        var reader = ByteReader(keys)
        var out = ByteWriter()
        var count = 0
        while !reader.isAtEnd, count < 16 {
            let (kind, form) = try reader.head()
            count += 1
            if kind == .entry {
                answer(try EntryQuery(reading: &reader, form), now: now, into: &out)
                continue
            }
            var start = reader
            let before = out.bytes.count
            try table(kind).find(&reader, form, now: now, into: &out)
            guard kind == .connection || kind == .translation else { continue }
            let key = try ConnectionKey(reading: &start, form)
            if out.bytes.count > before {
                // The same device may also filter: the requester would ask for the connection next.
                guard kind == .translation, let record = translations.match(key, now: now) else { continue }
                let filtered = connections.match(ConnectionKey(tuple: record.original, zone: key.zone), now: now)
                connections.write(filtered, now, into: &out)
            } else if kind == .translation {
                // The packet may reply to a port whose block or loan the requester has missed.
                if let block = block(forReply: key.tuple, in: key.zone) {
                    blocks.write(BlockKey(block: block), now: now, into: &out)
                }
                let (address, port) = (key.tuple.destination, key.tuple.destinationPort)
                loans.write(LoanKey(group: .init(router: key.zone, address: address, port: port)), now: now, into: &out)
                unknown.insert(.translation(key.tuple, zone: key.zone))
            } else {
                // Later fragments ask for any connection of two addresses. Such rows are on their way to the requester already.
                if key.tuple == key.tuple.pair, hasConnections(key.tuple, zone: key.zone) { continue }
                unknown.insert(.connection(key.tuple, zone: key.zone))
            }
        }
        return out.bytes
    }

    /// Encodes the rows of log entries in their current version. Without `isPush`, only rows for all hosts.
    func rows(of entries: Range<UInt64>, isPush: Bool, now: UInt64) -> [UInt8] {
        var handles: [(entry: UInt64, row: RowHandle)] = []
        handles.reserveCapacity(entries.count)
        replicationLog.replicator.withLock { replicator in
            for entry in entries where isPush || replicator.isShared(entry) {
                guard let bits = replicator.handle(entry), let row = RowHandle(bits: bits) else { continue }
                handles.append((entry, row))
            }
        }
        var out = ByteWriter()
        for (entry, row) in handles { table(row.kind).encode(row.place, entry: entry, now: now, into: &out) }
        return out.finish()
    }
}
