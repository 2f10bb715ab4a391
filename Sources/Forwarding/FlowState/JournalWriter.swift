// SPDX-License-Identifier: Apache-2.0
import FoundationEssentials
import Glibc
import Gossip
import Linux
import Log
import SQLite
import Synchronization
import Wire

/// State and counters of the journal.
package struct JournalStatus: Sendable, Equatable {
    /// Rows restored at start.
    package var loaded = 0
    /// Time taken to restore them.
    package var loadSeconds = 0.0
    /// Rows written since the start.
    package var written: UInt64 = 0
    /// Rows that were not written because too many waited.
    package var dropped: UInt64 = 0
    /// Error that keeps the journal from being written.
    package var problem: String?
}

/// Writes a table's journal, on a thread of its own.
package final class JournalWriter: Sendable {
    private let table: StateTable
    private let path: String
    private let inbox = JournalInbox()
    private let state = Mutex(JournalStatus())
    private let isStopping = Atomic<Bool>(false)
    private let ended = BlockingPromise<Bool>()
    private let log: Logger
    private let onProblem: @Sendable (String?) -> Void
    private let busyTimeoutMilliseconds: Int32
    /// Pauses between two attempts to write a journal that has failed.
    private static let retryPauses = 20
    /// Pause between writes, microseconds.
    private static let interval: UInt32 = 100_000
    /// Longest sleep without rows. Old rows are cleared away after it.
    private static let idleSeconds = 60
    /// Attempts to open a locked file at start. Each takes ``Database/busyTimeoutMilliseconds``.
    private static let attempts = 5

    /// Restores the rows of an earlier run and starts writing. Returns when the rows are restored.
    ///
    /// - Parameters:
    ///   - busyTimeoutMilliseconds: see ``Database/busyTimeoutMilliseconds``.
    ///   - onProblem: receives each change of ``JournalStatus/problem``.
    package init(
        _ table: StateTable, path: String, busyTimeoutMilliseconds: Int32 = Database.busyTimeoutMilliseconds,
        log: Logger = Log.flowState, onProblem: @escaping @Sendable (String?) -> Void = { _ in }
    ) throws {
        self.onProblem = onProblem
        self.table = table
        self.path = path
        self.busyTimeoutMilliseconds = busyTimeoutMilliseconds
        self.log = log
        let ready = BlockingPromise<Bool>()
        _ = try NamedThread("sel-journal") { [self] in
            keep(ready)
            ended.put(true)
        }
        _ = ready.take()
    }

    package var status: JournalStatus {
        var status = state.withLock { $0 }
        status.dropped = inbox.dropped
        return status
    }

    /// Writes the waiting rows and ends the thread.
    package func stop() {
        if isStopping.exchange(true, ordering: .sequentiallyConsistent) { return }
        table.replicationLog.journalBell.ring()
        _ = ended.take()
    }

    private static func uptime() -> Int64 {
        var time = timespec()
        clock_gettime(CLOCK_BOOTTIME, &time)
        return Int64(time.tv_sec) * 1000 + Int64(time.tv_nsec) / 1_000_000
    }

    private static func clock() -> Journal.Clock {
        let boot = (try? String(contentsOfFile: "/proc/sys/kernel/random/boot_id", encoding: .utf8)) ?? ""
        return Journal.Clock(
            boot: boot.trimmed, offset: wallSeconds() * 1000 - uptime())
    }

    /// Opens the journal and restores its rows. Returns `nil` if the node must run without a journal.
    private func open() -> Journal? {
        var attempt = 1
        var isSetAside = false
        while true {
            do throws(SQLiteError) { return try load() } catch {
                if error.isBusy, attempt < JournalWriter.attempts {
                    if attempt == 1 { log.warning("another program has \(path) locked: waiting for it") }
                    attempt += 1
                } else if error.isCorrupt, !isSetAside {
                    isSetAside = true
                    setAside(error)
                } else {
                    if error.isUnwritable, status.loaded == 0 { loadReadOnly() }
                    fail(error)
                    return nil
                }
            }
        }
    }

    /// Renames a damaged file and its write-ahead log, to keep them for analysis. Other nodes have the rows.
    private func setAside(_ error: SQLiteError) {
        let aside = "\(path).\(wallSeconds()).corrupt"
        log.warning("\(error.description): set aside as \(aside); its state is recovered from other nodes")
        rename(path, aside)
        // SQLite finds the log by the database's name.
        rename(path + "-wal", aside + "-wal")
        unlink(path + "-shm")
    }

    private func keep(_ ready: BlockingPromise<Bool>) {
        var journal = open()
        table.setJournal(journal == nil ? nil : inbox)
        // Remember the log's head before reporting ready, so that no later row is missed.
        var cursor = table.head + 1
        ready.put(true)
        var batch = Batch()
        while true {
            // The connection ends with this call, so that the file can be opened again.
            if let failure = journal.take().flatMap({ follow($0, &cursor, &batch) }) { fail(failure) }
            for _ in 0..<JournalWriter.retryPauses where !isStopping.load(ordering: .acquiring) {
                usleep(JournalWriter.interval)
            }
            if isStopping.load(ordering: .acquiring) { return }
            batch = Batch(ended: batch.ended)
            journal = resume(&cursor)
        }
    }

    /// Writes the whole table afresh, because the file lacks what happened since it failed. `nil` if it still fails.
    private func resume(_ cursor: inout UInt64) -> Journal? {
        do throws(SQLiteError) {
            let now = monotonicNanoseconds()
            let journal = try Journal(path: path, now: now, busyTimeoutMilliseconds: busyTimeoutMilliseconds)
            table.setJournal(inbox)
            cursor = table.head + 1
            try rewrite(journal, now: now)
            state.withLock { $0.problem = nil }
            onProblem(nil)
            return journal
        } catch {
            if error.isCorrupt { setAside(error) }
            fail(error)
            return nil
        }
    }

    private func rewrite(_ journal: Journal, now: UInt64) throws(SQLiteError) {
        try journal.clear()
        try journal.begin(JournalWriter.clock(), now: now)
        let rows = table.allRows(now: now)
        var ends: [Int] = []
        table.measure(rows, &ends)
        try journal.write(rows, ends, at: JournalWriter.uptime())
    }

    /// Writes new rows until the writer stops. Returns the error that ends it earlier.
    private func follow(_ journal: Journal, _ cursor: inout UInt64, _ batch: inout Batch) -> SQLiteError? {
        var isWaiting = false
        while true {
            let isLast = isStopping.load(ordering: .acquiring)
            do throws(SQLiteError) {
                try write(journal, &cursor, &batch)
                if isLast { try writeUnshared(journal) }
                let now = monotonicNanoseconds()
                try journal.turn(now: now, uptime: JournalWriter.uptime(), liveRows: max(table.sharedRows, 1000)) {
                    row, until, out in
                    // Repeated rows advance the time of a notification a little, and are not journaled.
                    table.renew(row, before: until + 10 * StateLimits.sameUseNanoseconds, now: now, into: &out)
                }
                isWaiting = false
            } catch {
                guard error.isBusy, !isLast else { return error }
                if !isWaiting {
                    log.warning("another program has \(path) locked: journal writes are delayed")
                }
                isWaiting = true
            }
            if isLast { return nil }
            usleep(JournalWriter.interval)
            table.replicationLog.journalBell.wait(seconds: JournalWriter.idleSeconds) {
                isWaiting || cursor <= table.head || !inbox.isEmpty || table.ended.hasUnwritten
                    || isStopping.load(ordering: .sequentiallyConsistent)
            }
        }
    }

    private func fail(_ error: SQLiteError) {
        table.setJournal(nil)
        _ = inbox.take(from: table, now: monotonicNanoseconds(), all: true)
        guard state.withLock({ exchange(&$0.problem, with: error.summary) }) == nil else { return }
        log.warning("\(error.summary): the journal is off until it can be written again")
        onProblem(error.summary)
    }

    private func load() throws(SQLiteError) -> Journal {
        let now = monotonicNanoseconds()
        let journal = try Journal(path: path, now: now, busyTimeoutMilliseconds: busyTimeoutMilliseconds)
        try restore(journal, now: now)
        let clock = JournalWriter.clock()
        if try journal.isOfBoot(clock.boot) {
            try journal.begin(clock, now: now)
        } else {
            // Times of an earlier boot can't be mixed with those of this one.
            try rewrite(journal, now: now)
        }
        return journal
    }

    /// Restores the rows from a disk that takes no writes.
    private func loadReadOnly() {
        guard access(path, F_OK) == 0 else { return }
        let now = monotonicNanoseconds()
        do throws(SQLiteError) { try restore(Journal(path: path, now: now, isReadOnly: true), now: now) } catch {
            log.warning("\(error.summary): the previous run's state is recovered from other nodes")
        }
    }

    private func restore(_ journal: Journal, now: UInt64) throws(SQLiteError) {
        try journal.loadEnded(table.ended.restore)
        var damaged = 0
        let count = try journal.load(JournalWriter.clock(), JournalWriter.uptime()) { rows, age in
            if !table.restore(rows, age: age, now: now) { damaged += 1 }
        }
        if damaged > 0 {
            log.warning("\(damaged) records of \(path) can't be read; other nodes have them")
        }
        let seconds = Double(monotonicNanoseconds() - now) / 1e9
        state.withLock { state in
            state.loaded = count
            state.loadSeconds = seconds
        }
        if count > 0 { log.info("read \(count) rows from the previous run in \(Int(seconds * 1000)) ms") }
    }

    /// Rows to be written and the end of each. They stay here while the file is locked.
    private struct Batch {
        var bytes: [UInt8] = []
        var ends: [Int] = []
        var ended: [EndedRows.Entry] = []
    }

    private func write(_ journal: Journal, _ cursor: inout UInt64, _ batch: inout Batch) throws(SQLiteError) {
        if !batch.ends.isEmpty || !batch.ended.isEmpty { try write(journal, &batch) }
        batch.ended = table.ended.takeUnwritten()
        (batch.bytes, batch.ends) = inbox.take(
            from: table, now: monotonicNanoseconds(), all: isStopping.load(ordering: .acquiring))
        let head = table.head
        // Rows of this host come from its replication log.
        while cursor <= head {
            let end = min(cursor + 4096, head + 1)
            table.rows(of: cursor..<end, now: monotonicNanoseconds(), into: &batch.bytes, &batch.ends)
            cursor = end
        }
        try write(journal, &batch)
    }

    /// Saves the connections that have no reply yet, because installed flows can complete their handshakes after the node
    /// has stopped. Before that, they stay out of the journal, so that a SYN flood causes no disk writes.
    private func writeUnshared(_ journal: Journal) throws(SQLiteError) {
        let now = monotonicNanoseconds()
        var out = ByteWriter()
        table.connections.encodeUnshared(limit: StateLimits.unansweredRows, now: now, into: &out)
        table.translations.encodeUnshared(limit: StateLimits.unansweredRows, now: now, into: &out)
        var batch = Batch(bytes: out.bytes)
        table.measure(out.bytes, &batch.ends)
        try write(journal, &batch)
    }

    private func write(_ journal: Journal, _ batch: inout Batch) throws(SQLiteError) {
        try journal.write(ended: batch.ended)
        batch.ended = []
        try journal.write(batch.bytes, batch.ends, at: JournalWriter.uptime())
        batch = Batch()
        state.withLock { $0.written = journal.written }
    }
}

extension StateTable {
    var sharedRows: Int { RowKind.allCases.flatMap { origins($0).values }.reduce(0) { $0 + $1.count } }

    /// Number of the log's last entry.
    var head: UInt64 { replicationLog.replicator.withLock { $0.head } }

    /// Appends the shared rows of log entries in their current version, and the end of each.
    func rows(of entries: Range<UInt64>, now: UInt64, into bytes: inout [UInt8], _ ends: inout [Int]) {
        let rows = rows(of: entries, isPush: false, now: now)
        let start = bytes.count
        bytes += rows
        var own: [Int] = []
        measure(rows, &own)
        for end in own { ends.append(start + end) }
    }

    /// Appends the end of each row in `rows`.
    func measure(_ rows: [UInt8], _ ends: inout [Int]) {
        var reader = ByteReader(rows)
        while let (kind, form) = try? reader.head(), (try? table(kind).skip(&reader, form)) != nil {
            ends.append(rows.count - reader.left)
        }
    }

    /// Merges a row of an earlier run. Returns false if it can't be read.
    ///
    /// - Parameter age: milliseconds since it was written.
    @discardableResult
    func restore(_ row: [UInt8], age: UInt64, now: UInt64) -> Bool {
        var news: Set<Tag> = []
        let (nanoseconds, overflows) = age.multipliedReportingOverflow(by: 1_000_000)
        return (try? read(row, older: overflows ? .max : nanoseconds, now: now, &news)) != nil
    }

    /// Appends the current version of an old row, unless the row was replicated or received after `before`.
    func renew(_ row: [UInt8], before: UInt64, now: UInt64, into out: inout ByteWriter) {
        var reader = ByteReader(row)
        guard let (kind, form) = try? reader.head() else { return }
        try? table(kind).renew(&reader, form, before: before, now: now, into: &out)
    }
}
