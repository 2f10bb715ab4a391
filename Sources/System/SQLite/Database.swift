// SPDX-License-Identifier: Apache-2.0
import CSQLite
import Glibc

/// An error that SQLite reported.
package struct SQLiteError: Error, Sendable, Equatable, CustomStringConvertible {
    /// SQLite's extended result code.
    package var code: Int32
    /// The action that failed, and SQLite's explanation.
    package var summary: String
    /// The SQL statement that failed, which operators don't need to see.
    package var statement: String?

    /// For errors that a caller finds itself.
    package init(code: Int32, summary: String, statement: String? = nil) {
        self.code = code
        self.summary = summary
        self.statement = statement
    }

    /// Whether the disk is full.
    package var isFull: Bool { code & 0xff == SQLITE_FULL }
    /// Whether another process has locked the file.
    package var isBusy: Bool { code & 0xff == SQLITE_BUSY || code & 0xff == SQLITE_LOCKED }
    /// Whether the file's contents are wrong: damaged, not a database, or without the expected tables.
    package var isCorrupt: Bool { [SQLITE_CORRUPT, SQLITE_NOTADB, SQLITE_ERROR].contains(code & 0xff) }
    /// Whether the disk took no write: it is full, has no free inodes, or is read-only. The transaction was rolled back,
    /// and may be repeated. A failed sync is no such error, because it leaves earlier writes in doubt.
    package var isUnwritable: Bool {
        // SQLITE_IOERR_WRITE, _TRUNCATE, _SHMOPEN and _SHMSIZE: macros that Swift doesn't import.
        let ofWrites = [3, 6, 18, 19].map { SQLITE_IOERR | $0 << 8 }
        return [SQLITE_FULL, SQLITE_READONLY, SQLITE_CANTOPEN].contains(code & 0xff) || ofWrites.contains(code)
    }

    package var description: String { statement.map { "\(summary) (\($0))" } ?? summary }
}

/// One connection to one database file.
///
/// Belongs to one thread at a time. Only one connection may write a file, and it must also checkpoint it. The SQLite of Debian 12
/// can lose data if two connections do so at once (sqlite.org/wal.html, "the WAL-reset bug").
package final class Database {
    let handle: OpaquePointer
    package let path: String
    /// The statements that begin and end transactions. A ``Statement`` would keep its database alive.
    private var repeated: [String: OpaquePointer] = [:]

    /// Time that a statement waits for another process's lock on the file, milliseconds. Programs that only read lock it too. They
    /// do so briefly when they end, and while they recover the log of a killed process (sqlite.org/wal.html, section 8).
    package static let busyTimeoutMilliseconds: Int32 = 3000

    /// Opens a file. Creates it if it doesn't exist.
    ///
    /// - Parameter busyTimeoutMilliseconds: see ``Database/busyTimeoutMilliseconds``.
    package init(path: String, busyTimeoutMilliseconds: Int32 = Database.busyTimeoutMilliseconds) throws(SQLiteError) {
        handle = try Database.open(path, as: path, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE)
        self.path = path
        // SQLite opens for reading what it can't open for writing.
        guard sqlite3_db_readonly(handle, "main") == 0 else {
            throw SQLiteError(code: SQLITE_READONLY, summary: "\(path): the file or its file system is read-only")
        }
        // The files hold secrets. SQLite gives new logs the mode of their database.
        for suffix in ["", "-wal", "-shm"] { chmod(path + suffix, 0o600) }
        sqlite3_busy_timeout(handle, busyTimeoutMilliseconds)
    }

    /// Opens a file on a disk that takes no writes. Nothing is created or locked, so nobody may write it meanwhile.
    package init(reading path: String) throws(SQLiteError) {
        let escaped = path.utf8.map { ($0 < 16 ? "%0" : "%") + String($0, radix: 16) }.joined()
        // Without a write-ahead log the file is complete. `immutable` keeps SQLite from making one.
        let option = access(path + "-wal", F_OK) == 0 ? "vfs=unix-none" : "immutable=1"
        handle = try Database.open("file:\(escaped)?\(option)", as: path, SQLITE_OPEN_READONLY | SQLITE_OPEN_URI)
        self.path = path
        // The index of the write-ahead log then stays in memory (sqlite.org/wal.html, section 8).
        try run("PRAGMA locking_mode=EXCLUSIVE; PRAGMA temp_store=MEMORY;")
    }

    private static func open(_ name: String, as path: String, _ flags: Int32) throws(SQLiteError) -> OpaquePointer {
        var opened: OpaquePointer?
        let result = sqlite3_open_v2(name, &opened, flags | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE, nil)
        guard result == SQLITE_OK, let opened else {
            let reason = opened.map { String(cString: sqlite3_errmsg($0)) } ?? "out of memory"
            sqlite3_close(opened)
            throw SQLiteError(code: result, summary: "open \(path): \(reason)")
        }
        return opened
    }

    deinit {
        for statement in repeated.values { sqlite3_finalize(statement) }
        sqlite3_close_v2(handle)
    }

    /// Version of the SQLite library in use, such as `3.40.1`.
    package static var version: String { String(cString: sqlite3_libversion()) }

    /// Runs statements without parameters or results.
    package func run(_ sql: String) throws(SQLiteError) {
        let result = sqlite3_exec(handle, sql, nil, nil, nil)
        if result != SQLITE_OK { throw error(result, sql) }
    }

    /// Number of the file's format (`PRAGMA user_version`); 0 in a new file.
    package func userVersion() throws(SQLiteError) -> Int64 {
        var version: Int64 = 0
        try prepare("PRAGMA user_version").forEachRow { row in
            version = row.integer(0)
            return true
        }
        return version
    }

    /// Prepares a statement that can be run many times.
    package func prepare(_ sql: String) throws(SQLiteError) -> Statement {
        var prepared: OpaquePointer?
        let result = sqlite3_prepare_v3(handle, sql, -1, UInt32(SQLITE_PREPARE_PERSISTENT), &prepared, nil)
        guard result == SQLITE_OK, let prepared else { throw error(result, sql) }
        return Statement(prepared, self, sql)
    }

    /// Runs `body` in a transaction: either all of its changes are stored or none. When this returns they are as durable as the
    /// connection's settings make them.
    package func transaction(_ body: () throws(SQLiteError) -> Void) throws(SQLiteError) {
        try runPrepared("BEGIN IMMEDIATE")
        do {
            try body()
            try runPrepared("COMMIT")
        } catch {
            // After some errors SQLite has already rolled back.
            if sqlite3_get_autocommit(handle) == 0 { sqlite3_exec(handle, "ROLLBACK", nil, nil, nil) }
            throw error
        }
    }

    private func runPrepared(_ sql: String) throws(SQLiteError) {
        var statement = repeated[sql]
        if statement == nil {
            let result = sqlite3_prepare_v3(handle, sql, -1, UInt32(SQLITE_PREPARE_PERSISTENT), &statement, nil)
            if result != SQLITE_OK { throw error(result, sql) }
            repeated[sql] = statement
        }
        defer { sqlite3_reset(statement) }
        let result = sqlite3_step(statement)
        if result != SQLITE_DONE { throw error(result, sql) }
    }

    func error(_ code: Int32, _ sql: String) -> SQLiteError {
        SQLiteError(code: code, summary: "\(path): \(String(cString: sqlite3_errmsg(handle)))", statement: sql)
    }
}
