// SPDX-License-Identifier: Apache-2.0
import Consensus
import Linux
import SQLite
import Wire

/// The log and hard state of one member, in a SQLite file. Each call is one transaction, which is durable when the call returns
/// (WAL with `synchronous=FULL`). The file has only one connection.
///
/// Each entry has a CRC over its index, term, kind, data, and the CRC of the entry before it. So reading the log detects
/// entries that are damaged, missing or moved. Confined to one thread.
package final class LogStore {
    /// The durable state of a member.
    package struct Contents: Sendable {
        package var hard: HardState
        /// The position before the first entry, and the members as of it.
        package var base: SnapshotInfo
        package var entries: [Entry]
        /// The number of the latest start. Other nodes use it to tell that start from earlier ones.
        package var epoch: UInt64 = 0
    }

    /// What a start changes in the log, before anything else is written.
    struct Start: Sendable {
        var owner: PeerIdentity
        var epoch: UInt64
        var hard: HardState
        /// The position after which the log continues empty; `nil` keeps the entries.
        var base: SnapshotInfo?
    }

    private static let format: Int64 = 1
    private let database: Database
    private let insert: Statement
    private let truncate: Statement
    private let setHard: Statement
    private let setBase: Statement
    private let discardEntries: Statement
    private let crcAt: Statement
    /// CRC of the last entry, or of the base.
    private var lastCRC: UInt32 = 0
    private var lastIndex: LogIndex = 0
    private var baseIndex: LogIndex = 0
    private var baseCRC: UInt32 = 0
    /// The stored ``HardState/isRestored``.
    private var isRestored = false
    /// Names and numbers that versions before 0.4 ignore.
    private static let makeNotes = "CREATE TABLE IF NOT EXISTS notes (name TEXT PRIMARY KEY, value INTEGER NOT NULL)"

    /// Creates the empty log of a new member.
    ///
    /// - Parameter members: those before the first entry: the founder itself in a new cluster, none for a node that joins.
    package static func create(path: String, owner: PeerIdentity, members: Members) throws(StoreError) {
        let store = try LogStore(path: path)
        guard store.ownership == nil else { throw .inUse(path) }
        try store.own(owner, members)
    }

    /// Opens the log of a member. Throws if the log belongs to another member.
    ///
    /// - Parameter isReadOnly: for a disk that takes no writes; see ``Database/init(reading:)``.
    package convenience init(path: String, owner: PeerIdentity, isReadOnly: Bool = false) throws(StoreError) {
        guard Files.size(path) > 0 else { throw .lost(path) }
        try self.init(path: path, isReadOnly: isReadOnly)
        guard let found = ownership else { throw .lost(path) }
        guard found == owner else { throw .foreign(path, "node \(found.node) of cluster \(found.cluster)") }
    }

    /// Opens a log, or creates an empty one without an owner.
    init(path: String, isReadOnly: Bool = false) throws(StoreError) {
        database = try LogStore.open(path, isReadOnly: isReadOnly)
        do throws(SQLiteError) {
            insert = try database.prepare("INSERT INTO log VALUES (?, ?, ?, ?, ?)")
            truncate = try database.prepare("DELETE FROM log WHERE idx >= ?")
            setHard = try database.prepare("UPDATE meta SET term = ?, vote = ?")
            setBase = try database.prepare(
                "UPDATE meta SET base_index = ?, base_term = ?, base_members = ?, base_crc = ?")
            discardEntries = try database.prepare("DELETE FROM log WHERE idx <= ?")
            crcAt = try database.prepare("SELECT crc FROM log WHERE idx = ?")
        } catch { throw .disk(error) }
    }

    private static func open(_ path: String, isReadOnly: Bool) throws(StoreError) -> Database {
        let database: Database
        let found: Int64
        do throws(SQLiteError) {
            if isReadOnly {
                database = try Database(reading: path)
            } else {
                database = try Database(path: path)
                // EXCLUSIVE before WAL prevents shared memory and a second connection.
                try database.run(
                    """
                    PRAGMA locking_mode=EXCLUSIVE; PRAGMA journal_mode=WAL; PRAGMA synchronous=FULL;
                    PRAGMA journal_size_limit=67108864; PRAGMA temp_store=MEMORY;
                    """)
            }
            found = try database.userVersion()
            if found == 0 {
                try database.run(
                    """
                    BEGIN IMMEDIATE;
                    CREATE TABLE IF NOT EXISTS meta (
                        id INTEGER PRIMARY KEY CHECK (id = 1), term INTEGER NOT NULL, vote INTEGER,
                        base_index INTEGER NOT NULL, base_term INTEGER NOT NULL, base_members BLOB NOT NULL,
                        base_crc INTEGER NOT NULL, cluster TEXT NOT NULL, node INTEGER NOT NULL,
                        epoch INTEGER NOT NULL);
                    CREATE TABLE IF NOT EXISTS log (
                        idx INTEGER PRIMARY KEY, term INTEGER NOT NULL, kind INTEGER NOT NULL, crc INTEGER NOT NULL,
                        data BLOB NOT NULL);
                    INSERT OR IGNORE INTO meta VALUES (1, 0, NULL, 0, 0, x'0000000000000000', 0, '', 0, 0);
                    PRAGMA user_version=\(format);
                    COMMIT;
                    """)
            }
        } catch { throw error.isBusy ? .inUse(path) : .disk(error) }
        guard found == 0 || found == format else { throw .version(path, found: found, known: format) }
        return database
    }

    /// The owner of the log; `nil` if it has none.
    private var ownership: PeerIdentity? {
        var found: PeerIdentity?
        try? database.prepare("SELECT cluster, node FROM meta").forEachRow { row in
            let node = UInt64(bitPattern: row.integer(1))
            if node != 0 { found = PeerIdentity(cluster: row.text(0), node: NodeID(node)) }
            return false
        }
        return found
    }

    private func own(_ owner: PeerIdentity, _ members: Members) throws(StoreError) {
        do throws(SQLiteError) {
            try database.prepare("UPDATE meta SET cluster = ?, node = ?, base_members = ?").run(
                .text(owner.cluster), .integer(Int64(bitPattern: owner.node.value)),
                .blob(EntryCodec.encode(members)))
        } catch { throw .disk(error) }
    }

    /// Initial size of the write-ahead log, in bytes: what it holds between two checkpoints.
    private static let preallocated = 4_200_000

    /// Grows the write-ahead log to its final size, which SQLite then reuses from the start. Writes that don't lengthen a file
    /// are durable 10 % sooner.
    func preallocate() {
        do throws(SQLiteError) {
            try database.run(
                """
                DROP TABLE IF EXISTS spare;
                BEGIN IMMEDIATE;
                CREATE TABLE spare (data BLOB);
                INSERT INTO spare VALUES (zeroblob(\(LogStore.preallocated)));
                COMMIT;
                DROP TABLE spare;
                PRAGMA shrink_memory;
                """)
        } catch {
            // Leave the last free space for entries.
            try? database.run("ROLLBACK")
            try? database.run("DROP TABLE IF EXISTS spare")
        }
    }

    /// Stores a start, atomically.
    func begin(_ start: Start) throws(StoreError) {
        try durably { () throws(SQLiteError) in
            try database.run(LogStore.makeNotes)
            try database.prepare("UPDATE meta SET epoch = ?, cluster = ?, node = ?").run(
                .integer(Int64(bitPattern: start.epoch)), .text(start.owner.cluster),
                .integer(Int64(bitPattern: start.owner.node.value)))
            try put(start.hard)
            guard let base = start.base else { return }
            try truncate.run(.integer(0))
            try put(base, crc: 0)
        }
        isRestored = start.hard.isRestored
        if let base = start.base { continueEmpty(after: base.position.index) }
    }

    /// Makes a small durable write that means nothing, to see whether the disk still takes one.
    func probe() throws(StoreError) {
        try durably { () throws(SQLiteError) in
            try database.run("INSERT INTO notes VALUES ('probes', 1) ON CONFLICT DO UPDATE SET value = value + 1")
        }
    }

    private func put(_ hard: HardState) throws(SQLiteError) {
        try setHard.run(
            .integer(Int64(bitPattern: hard.term)), hard.vote.map { .integer(Int64(bitPattern: $0.value)) } ?? .null)
        guard hard.isRestored != isRestored else { return }
        try database.run(LogStore.makeNotes)
        try database.run("INSERT OR REPLACE INTO notes VALUES ('restored', \(hard.isRestored ? 1 : 0))")
    }

    private func loadNotes() throws(SQLiteError) {
        var hasNotes = false
        try database.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'notes'").forEachRow { _ in
            hasNotes = true
            return false
        }
        guard hasNotes else { return }
        try database.prepare("SELECT value FROM notes WHERE name = 'restored'").forEachRow { row in
            isRestored = row.integer(0) != 0
            return false
        }
    }

    private func continueEmpty(after index: LogIndex) {
        baseIndex = index
        lastIndex = index
        baseCRC = 0
        lastCRC = 0
    }

    /// Opens the log of a node for recovery, whatever cluster it belongs to.
    package static func open(path: String, of node: NodeID) throws(StoreError) -> LogStore {
        guard Files.size(path) > 0 else { throw .lost(path) }
        let store = try LogStore(path: path)
        guard let found = store.ownership else { throw .lost(path) }
        guard found.node == node else { throw .foreign(path, "node \(found.node) of cluster \(found.cluster)") }
        return store
    }

    /// The entries of a log that follow a state. None if the log's entry at that index has an earlier term: then the state came
    /// from a snapshot, and the log's entries were never committed.
    package static func tail(of contents: Contents, behind applied: LogPosition) -> [Entry] {
        let at =
            applied.index == contents.base.position.index
            ? contents.base.position : contents.entries.first { $0.index == applied.index }?.position
        guard let at, at.term == applied.term else { return [] }
        return contents.entries.filter { $0.index > applied.index }
    }

    /// Restarts the log after a position, in a later term, with this node as the only member of a cluster. Atomic.
    package func refound(as new: PeerIdentity, at position: LogPosition, term: Term) throws(StoreError) {
        try durably { () throws(SQLiteError) in
            try truncate.run(.integer(0))
            try put(SnapshotInfo(position: position, members: Members(voters: [new.node])), crc: 0)
            try setHard.run(.integer(Int64(bitPattern: term)), .null)
            try database.prepare("UPDATE meta SET cluster = ?, node = ?").run(
                .text(new.cluster), .integer(Int64(bitPattern: new.node.value)))
        }
        continueEmpty(after: position.index)
    }

    /// Reads everything and verifies the checksums.
    package func load() throws(StoreError) -> Contents {
        var hard = HardState()
        var base = SnapshotInfo(position: .zero, members: Members())
        var members: [UInt8] = []
        var entries: [Entry] = []
        var epoch: UInt64 = 0
        var failure: StoreError?
        do throws(SQLiteError) {
            try loadNotes()
            try database.prepare("SELECT term, vote, base_index, base_term, base_members, base_crc, epoch FROM meta")
                .forEachRow { row in
                    hard = HardState(
                        term: UInt64(bitPattern: row.integer(0)),
                        vote: row.isNull(1) ? nil : NodeID(UInt64(bitPattern: row.integer(1))), isRestored: isRestored)
                    epoch = UInt64(bitPattern: row.integer(6))
                    base.position = LogPosition(
                        term: UInt64(bitPattern: row.integer(3)), index: UInt64(bitPattern: row.integer(2)))
                    members = row.blob(4)
                    baseCRC = UInt32(truncatingIfNeeded: row.integer(5))
                    return true
                }
            baseIndex = base.position.index
            lastIndex = baseIndex
            lastCRC = baseCRC
            try database.prepare("SELECT idx, term, kind, crc, data FROM log ORDER BY idx").forEachRow { row in
                do throws(StoreError) {
                    entries.append(try entry(row))
                    return true
                } catch {
                    failure = error
                    return false
                }
            }
        } catch { throw .disk(error) }
        if let failure { throw failure }
        base.members = try EntryCodec.decodeMembers(members)
        return Contents(hard: hard, base: base, entries: entries, epoch: epoch)
    }

    private func entry(_ row: Statement.Row) throws(StoreError) -> Entry {
        let index = UInt64(bitPattern: row.integer(0))
        let term = UInt64(bitPattern: row.integer(1))
        let kind = UInt8(truncatingIfNeeded: row.integer(2))
        let data = row.blob(4)
        guard index == lastIndex + 1 else {
            throw .corrupt(database.path, index: lastIndex + 1, reason: "it is missing; the next one is \(index)")
        }
        let crc = LogStore.crc(lastCRC, index, term, kind, data)
        guard crc == UInt32(truncatingIfNeeded: row.integer(3)) else {
            throw .corrupt(database.path, index: index, reason: "its checksum is wrong")
        }
        let content = try EntryCodec.decode(kind: kind, data)
        lastIndex = index
        lastCRC = crc
        return Entry(term: term, index: index, content: content)
    }

    private static func crc(
        _ previous: UInt32, _ index: UInt64, _ term: UInt64, _ kind: UInt8, _ data: [UInt8]
    ) -> UInt32 {
        var crc = CRC32C(after: previous)
        crc.add(index)
        crc.add(term)
        crc.add(kind)
        crc.add(data)
        return crc.value
    }

    /// Writes hard state and entries durably and atomically. The new entries replace those at the same indexes and after.
    package func write(_ write: Write) throws(StoreError) {
        if let first = write.entries.first, first.index <= baseIndex || first.index > lastIndex + 1 {
            throw .malformed("write: entry \(first.index) doesn't fit the log from \(baseIndex) to \(lastIndex)")
        }
        var crc = lastCRC
        var last = lastIndex
        try durably { () throws(SQLiteError) in
            if let hard = write.hard { try put(hard) }
            guard let first = write.entries.first else { return }
            if first.index <= last {
                try truncate.run(.integer(Int64(bitPattern: first.index)))
                crc = try self.crc(at: first.index - 1)
            }
            for entry in write.entries {
                let (kind, data) = EntryCodec.encode(entry.content)
                crc = LogStore.crc(crc, entry.index, entry.term, kind, data)
                try insert.run(
                    .integer(Int64(bitPattern: entry.index)), .integer(Int64(bitPattern: entry.term)),
                    .integer(Int64(kind)), .integer(Int64(crc)), .blob(data))
                last = entry.index
            }
        }
        lastCRC = crc
        lastIndex = last
        isRestored = write.hard?.isRestored ?? isRestored
    }

    private func crc(at index: LogIndex) throws(SQLiteError) -> UInt32 {
        if index == baseIndex { return baseCRC }
        var crc: UInt32 = 0
        try crcAt.forEachRow(.integer(Int64(bitPattern: index))) { row in
            crc = UInt32(truncatingIfNeeded: row.integer(0))
            return false
        }
        return crc
    }

    /// Empties the log and continues it after an installed snapshot.
    package func install(_ info: SnapshotInfo) throws(StoreError) {
        try durably { () throws(SQLiteError) in
            try truncate.run(.integer(0))
            try put(info, crc: 0)
        }
        continueEmpty(after: info.position.index)
    }

    /// Removes the entries up to a snapshot's position. They must be durable in the state machine.
    package func discard(_ info: SnapshotInfo) throws(StoreError) {
        guard info.position.index > baseIndex else { return }
        var crc: UInt32 = 0
        try durably { () throws(SQLiteError) in
            crc = try self.crc(at: info.position.index)
            try put(info, crc: crc)
            try discardEntries.run(.integer(Int64(bitPattern: info.position.index)))
        }
        baseIndex = info.position.index
        baseCRC = crc
    }

    private func put(_ info: SnapshotInfo, crc: UInt32) throws(SQLiteError) {
        try setBase.run(
            .integer(Int64(bitPattern: info.position.index)), .integer(Int64(bitPattern: info.position.term)),
            .blob(EntryCodec.encode(info.members)), .integer(Int64(crc)))
    }

    private func durably(_ body: () throws(SQLiteError) -> Void) throws(StoreError) {
        do throws(SQLiteError) { try database.transaction(body) } catch { throw .disk(error) }
    }
}
