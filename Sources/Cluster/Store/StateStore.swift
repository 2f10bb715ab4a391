// SPDX-License-Identifier: Apache-2.0
import Consensus
import SQLite
import Wire

/// The applied state of one member, in a SQLite file: a row for each object. The position of the last applied entry is written
/// in the same transaction. After a power cut the state may be older than the log, but never newer or inconsistent.
///
/// The file has only one connection. Confined to one thread.
package final class StateStore {
    private static let format: Int64 = 1
    private let database: Database
    private let put: Statement
    private let delete: Statement
    private let deleteRange: Statement

    /// Opens a state, or creates an empty one. Opening an existing one writes nothing.
    ///
    /// - Parameter isReadOnly: for a disk that takes no writes; see ``Database/init(reading:)``.
    package init(path: String, isReadOnly: Bool = false) throws(StoreError) {
        let found: Int64
        do throws(SQLiteError) {
            if isReadOnly {
                database = try Database(reading: path)
            } else {
                database = try Database(path: path)
                try database.run(
                    """
                    PRAGMA locking_mode=EXCLUSIVE; PRAGMA journal_mode=WAL; PRAGMA synchronous=NORMAL;
                    PRAGMA wal_autocheckpoint=4096; PRAGMA journal_size_limit=\(20 << 20); PRAGMA temp_store=MEMORY;
                    """)
            }
            found = try database.userVersion()
        } catch { throw error.isBusy ? .inUse(path) : .disk(error) }
        guard found == 0 || found == StateStore.format else {
            throw .version(path, found: found, known: StateStore.format)
        }
        do throws(SQLiteError) {
            if found == 0 {
                try database.run(
                    """
                    CREATE TABLE IF NOT EXISTS rows (
                        kind INTEGER NOT NULL, name TEXT NOT NULL, data BLOB NOT NULL, PRIMARY KEY (kind, name)
                    ) WITHOUT ROWID;
                    PRAGMA user_version=\(StateStore.format);
                    """)
            }
            put = try database.prepare("INSERT OR REPLACE INTO rows VALUES (?, ?, ?)")
            delete = try database.prepare("DELETE FROM rows WHERE kind = ? AND name = ?")
            deleteRange = try database.prepare("DELETE FROM rows WHERE kind = ? AND name BETWEEN ? AND ?")
        } catch { throw error.isBusy ? .inUse(path) : .disk(error) }
    }

    package func load() throws(StoreError) -> ClusterState {
        var state = ClusterState()
        var failure: StoreError?
        do throws(SQLiteError) {
            try database.prepare("SELECT kind, data, name FROM rows").forEachRow { row in
                let code = UInt8(truncatingIfNeeded: row.integer(0))
                do throws(MalformedBytes) {
                    try state.take(code: code, row.blob(1))
                    return true
                } catch {
                    failure = .malformed(
                        "row \(row.text(2)) of \(database.path): \(error)\n    run the version that wrote it; "
                            + "if that is this one, delete the file: the node rebuilds it")
                    return false
                }
            }
        } catch { throw .disk(error) }
        if let failure { throw failure }
        return state
    }

    /// Writes the rows that some entries changed, atomically. They are durable after ``makeDurable()``.
    func write(_ pending: PendingRows, of state: ClusterState) throws(StoreError) {
        do throws(SQLiteError) {
            try database.transaction { () throws(SQLiteError) in
                // Entries don't report these two, since nearly each changes them.
                for key in [RowKey.meta, .counters] { try write(key, of: state) }
                for key in pending.objects { try write(.object(key), of: state) }
                for key in pending.others { try write(key, of: state) }
                for client in pending.sessions {
                    // The name of an answer is that of its session, a space and a decimal number.
                    let (session, kind) = (RowKey.session(client), RowKey.answer(client, 0).code)
                    try deleteRange.run(.integer(Int64(kind)), .text(session.name + " "), .text(session.name + " :"))
                    try write(session, of: state)
                    for key in state.sessions.answerKeys(of: client) { try write(key, of: state) }
                }
            }
        } catch { throw .disk(error) }
    }

    /// Writes a row, or deletes it if the state doesn't have it.
    private func write(_ key: RowKey, of state: ClusterState) throws(SQLiteError) {
        guard let bytes = state.row(key) else { return try delete.run(.integer(Int64(key.code)), .text(key.name)) }
        try put.run(.integer(Int64(key.code)), .text(key.name), .blob(bytes))
    }

    /// Replaces the whole state, atomically and durably.
    func replace(with state: ClusterState) throws(StoreError) {
        do throws(SQLiteError) {
            try database.transaction { () throws(SQLiteError) in
                try database.run("DELETE FROM rows")
                for key in state.rowKeys { try write(key, of: state) }
            }
        } catch { throw .disk(error) }
        try makeDurable()
    }

    /// Makes all written rows durable. Only then may the log drop the entries that they result from.
    package func makeDurable() throws(StoreError) {
        do throws(SQLiteError) {
            var isBusy = false
            try database.prepare("PRAGMA wal_checkpoint(FULL)").forEachRow { row in
                isBusy = row.integer(0) != 0
                return false
            }
            if isBusy {
                throw SQLiteError(code: 5, summary: "\(database.path): the checkpoint was not complete")
            }
        } catch { throw .disk(error) }
    }
}
