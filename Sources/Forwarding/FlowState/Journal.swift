// SPDX-License-Identifier: Apache-2.0
import FlowTables
import SQLite
import Wire

/// Database file with rows, from which a restarted node restores its tables. Lookups use only the tables in memory and never
/// wait for the file. Rows missing in the file come from other nodes.
///
/// Rows are appended to the current bucket, a database table, with the time of writing. The oldest bucket is dropped as a
/// whole. Rows of it that are still valid and weren't written since are copied to the current bucket first. So the file holds
/// a small multiple of the live rows. The view `rows` shows them in readable form; open the file read-only.
///
/// Not thread-safe: belongs to one thread.
final class Journal {
    /// Rows after which a new bucket is started.
    static let bucketRows = 500_000
    /// Minimum age of a bucket with fewer rows.
    static let bucketNanoseconds: UInt64 = 60_000_000_000
    /// Tolerance for rows that seem to come from the future, milliseconds. Wall clocks of two boots may differ by it.
    static let clockSlack: Int64 = 2000
    /// Buckets kept besides the current one.
    static let buckets = 3

    private let database: Database
    /// Buckets, oldest first, with the time when each was full or old enough. It is 0 for the current bucket and earlier runs.
    private var buckets: [(number: Int64, until: UInt64)] = []
    private var began: UInt64
    private let started: UInt64
    private(set) var rowsInBucket = 0
    private var insert: Statement?
    private(set) var written: UInt64 = 0

    /// Opens or creates the file.
    ///
    /// - Parameters:
    ///   - now: monotonic clock, nanoseconds.
    ///   - busyTimeoutMilliseconds: see ``Database/busyTimeoutMilliseconds``.
    ///   - isReadOnly: for a disk that takes no writes; see ``Database/init(reading:)``.
    init(
        path: String, now: UInt64, busyTimeoutMilliseconds: Int32 = Database.busyTimeoutMilliseconds,
        isReadOnly: Bool = false
    ) throws(SQLiteError) {
        if isReadOnly {
            database = try Database(reading: path)
        } else {
            database = try Database(path: path, busyTimeoutMilliseconds: busyTimeoutMilliseconds)
        }
        (began, started) = (now, now)
        // No sync to disk is needed: rows lost in a power cut come from other nodes.
        if !isReadOnly {
            try database.run("PRAGMA synchronous=OFF; PRAGMA journal_mode=WAL")
            // A short WAL is overwritten in the page cache many times before the kernel writes it back. Debian's SQLite would
            // also fill each dropped bucket with zeros.
            try database.run("PRAGMA wal_autocheckpoint=8; PRAGMA journal_size_limit=1048576; PRAGMA secure_delete=OFF")
        }
        let version = try database.userVersion()
        if version == 0 {
            try database.run("CREATE TABLE IF NOT EXISTS clock(boot TEXT, offset INTEGER); PRAGMA user_version=1;")
        } else if version != 1 {
            throw SQLiteError(code: 26, summary: "\(path) has format \(version), this version reads format 1")
        }
        // Earlier versions ignore this table.
        try database.run("CREATE TABLE IF NOT EXISTS ended(at INTEGER, row BLOB)")
        var numbers: [Int64] = []
        try database.prepare("SELECT name FROM sqlite_schema WHERE type='table' AND name GLOB 'bucket_*'").forEachRow {
            if let number = Int64($0.text(0).dropFirst(7)) { numbers.append(number) }
            return true
        }
        buckets = numbers.sorted().map { ($0, 0) }
    }

    /// Clock of the times in buckets: milliseconds since the boot named here.
    struct Clock: Equatable {
        var boot: String
        /// Milliseconds to add for the time since 1970.
        var offset: Int64
    }

    /// Reads all rows in the order of writing and returns their number.
    ///
    /// - Parameters:
    ///   - clock: the current clock.
    ///   - uptime: milliseconds since boot.
    ///   - body: takes a row and its age in milliseconds.
    func load(_ clock: Clock, _ uptime: Int64, _ body: ([UInt8], UInt64) -> Void) throws(SQLiteError) -> Int {
        var past: Clock?
        try database.prepare("SELECT boot, offset FROM clock").forEachRow { row in
            past = Clock(boot: row.text(0), offset: row.integer(1))
            return true
        }
        // Times of the same boot need no correction. Across boots only the wall clock relates them.
        let shift = past.map { $0.boot == clock.boot ? 0 : $0.offset &- clock.offset } ?? 0
        var count = 0
        for bucket in buckets {
            try database.prepare("SELECT at, row FROM bucket_\(bucket.number) ORDER BY rowid").forEachRow { row in
                // Skip rows from the future: the clock was set back, so their age is unknown. Other nodes have them.
                let age = uptime &- (row.integer(0) &+ shift)
                if age >= -Journal.clockSlack {
                    body(row.blob(1), UInt64(max(0, age)))
                    count += 1
                }
                return true
            }
        }
        return count
    }

    /// Reads the addresses whose rows have ended. Buckets may still hold these rows.
    func loadEnded(_ body: (EndedRows.Entry) -> Void) throws(SQLiteError) {
        try database.prepare("SELECT at, row FROM ended ORDER BY rowid").forEachRow { row in
            if let ending = try? Ending(bytes: row.blob(1)) { body((ending, UInt64(clamping: row.integer(0)))) }
            return true
        }
    }

    /// Appends addresses whose rows have ended, and keeps the latest ``StateLimits/endings``.
    func write(ended entries: [EndedRows.Entry]) throws(SQLiteError) {
        if entries.isEmpty { return }
        try database.transaction { () throws(SQLiteError) in
            let insert = try database.prepare("INSERT INTO ended VALUES(?, ?)")
            for (ending, milliseconds) in entries {
                let bytes = ending.bytes
                try insert.run(Int64(clamping: milliseconds), bytes, bytes.indices)
            }
            try database.run("DELETE FROM ended WHERE rowid <= (SELECT max(rowid) FROM ended) - \(StateLimits.endings)")
        }
    }

    /// Starts writing with this clock. Rows of an earlier boot must be rewritten, because their times count from another start.
    func begin(_ clock: Clock, now: UInt64) throws(SQLiteError) {
        // Store the clock first: without it, the age of rows is unknown.
        try database.transaction { () throws(SQLiteError) in
            try database.run("DELETE FROM clock")
            try database.prepare("INSERT INTO clock VALUES(?, ?)").run(.text(clock.boot), .integer(clock.offset))
        }
        try next(now)
    }

    /// Whether the file's rows were written during this boot. Also true for a new file.
    func isOfBoot(_ boot: String) throws(SQLiteError) -> Bool {
        var isSame = true
        try database.prepare("SELECT boot FROM clock").forEachRow { row in
            isSame = row.text(0) == boot
            return true
        }
        return isSame
    }

    func clear() throws(SQLiteError) {
        for bucket in buckets { try database.run("DROP TABLE bucket_\(bucket.number)") }
        buckets = []
    }

    private func next(_ now: UInt64) throws(SQLiteError) {
        if let last = buckets.last, last.until == 0 { buckets[buckets.count - 1].until = now }
        let number = (buckets.last?.number ?? 0) + 1
        try database.run("CREATE TABLE bucket_\(number)(at INTEGER, row BLOB)")
        buckets.append((number, 0))
        insert = try database.prepare("INSERT INTO bucket_\(number) VALUES(?, ?)")
        (began, rowsInBucket) = (now, 0)
        try makeView()
    }

    /// Appends rows in one transaction. `ends` has the end of each row in `bytes`.
    func write(_ bytes: [UInt8], _ ends: [Int], at uptime: Int64) throws(SQLiteError) {
        guard !ends.isEmpty, let insert else { return }
        try database.transaction { () throws(SQLiteError) in
            var start = 0
            for end in ends {
                try insert.run(uptime, bytes, start..<end)
                start = end
            }
        }
        rowsInBucket += ends.count
        written &+= UInt64(ends.count)
    }

    /// Starts a new bucket if the current one is full or old enough, and drops the oldest.
    ///
    /// - Parameter renew: takes an old row and a time, and appends the current version unless it was written after that time.
    func turn(
        now: UInt64, uptime: Int64, liveRows: @autoclosure () -> Int = 0,
        _ renew: ([UInt8], UInt64, inout ByteWriter) -> Void
    ) throws(SQLiteError) {
        guard rowsInBucket >= Journal.bucketRows || rowsInBucket > 0 && now >= began &+ Journal.bucketNanoseconds else {
            return
        }
        // Each rotation copies long-lived rows again, so it waits until enough new rows have been written to pay for that.
        guard rowsInBucket >= liveRows() / 2 || buckets.count > Journal.buckets + 1 else { return }
        try next(now)
        defer { rowsInBucket = 0 }
        while buckets.count > Journal.buckets + 1, let oldest = buckets.first {
            // Buckets of earlier runs: keep rows that this run hasn't written again.
            let until = oldest.until == 0 ? started : oldest.until
            var out: [UInt8] = []
            var ends: [Int] = []
            // Old versions of one row all yield the same current version: write it once.
            var seen: Set<[UInt8]> = []
            try database.prepare("SELECT row FROM bucket_\(oldest.number)").forEachRow { row in
                var one = ByteWriter()
                renew(row.blob(0), until, &one)
                if !one.bytes.isEmpty, seen.insert(one.bytes).inserted {
                    out += one.bytes
                    ends.append(out.count)
                }
                return true
            }
            try write(out, ends, at: uptime)
            try makeView(without: oldest.number)
            try database.run("DROP TABLE bucket_\(oldest.number)")
            buckets.removeFirst()
        }
    }

    /// Creates the view `rows` for people, with addresses as text and times as dates.
    private func makeView(without left: Int64? = nil) throws(SQLiteError) {
        let tables = buckets.filter { $0.number != left }.map { "SELECT at, row FROM bucket_\($0.number)" }
        guard !tables.isEmpty else { return }
        try database.run(
            "DROP VIEW IF EXISTS rows; CREATE VIEW rows AS \(JournalView.select) FROM (\(tables.joined(separator: " UNION ALL ")))"
        )
    }
}
