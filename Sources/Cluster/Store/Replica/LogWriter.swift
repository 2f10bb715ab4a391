// SPDX-License-Identifier: Apache-2.0
import Consensus
import Glibc
import Linux
import Synchronization

/// Writes the log on a thread of its own, so that nothing else waits for the disk. Writes that the disk doesn't take are
/// repeated until it does: to ``Raft``, a full disk is a slow one.
final class LogWriter: Sendable {
    let thread: DiskThread
    private let box: Box
    /// Durations of the latest 1024 writes in nanoseconds, as a ring buffer.
    private let durations = Mutex<(ring: [UInt64], at: Int)>(([], 0))
    /// The result of storing the start; `nil` while that is under way.
    private let started = Mutex<Result<Void, StoreError>?>(nil)
    /// Time for which a start waits for its disk, milliseconds. Then it forwards all the same.
    private static let startMilliseconds = 2000

    private final class Box: @unchecked Sendable {  // confined to jobs of `thread`
        var open: LogStore?
        let path: String
        /// Whether the file is damaged, and has to be set aside.
        var isDamaged: Bool
        /// The start, until it is stored.
        var start: LogStore.Start?
        /// The error after which nothing may be written.
        var failure: StoreError?

        init(_ files: StoredFiles) {
            open = files.log
            path = files.logPath
            isDamaged = files.isLogLost
            start = files.start
        }

        /// The log, with the start stored.
        func store() throws(StoreError) -> LogStore {
            if let failure { throw failure }
            let store: LogStore
            if let open {
                store = open
            } else {
                if isDamaged { Files.setAside(database: path) }
                isDamaged = Files.size(path) > 0 && isDamaged
                store = try LogStore(path: path)
                _ = try store.load()
                open = store
            }
            if let start { try store.begin(start) }
            start = nil
            return store
        }
    }

    /// Stores the start. Returns early if the disk takes no writes or hangs; the start is stored later then.
    init(_ files: StoredFiles) throws {
        box = Box(files)
        thread = try DiskThread("sel-log")
        run({ _ in }) { [self] error in started.withLock { $0 = error.map { .failure($0) } ?? .success(()) } }
        run({ $0.preallocate() }) { _ in }
        for _ in 0..<Self.startMilliseconds where thread.activity.failure == nil && started.withLock({ $0 == nil }) {
            usleep(1000)
        }
        try started.withLock { $0 }?.get()
    }

    /// Whether the number of this start is durable.
    var isStartStored: Bool { started.withLock { (try? $0?.get()) != nil } }

    private func run(
        _ write: @escaping @Sendable (LogStore) throws(StoreError) -> Void,
        done: @escaping @Sendable (StoreError?) -> Void
    ) {
        thread.add { [self] in
            box.failure = thread.persist { () throws(StoreError) in try write(box.store()) }
            done(box.failure)
        }
    }

    /// Makes a write durable, then calls `done`.
    func write(_ write: Write, done: @escaping @Sendable (StoreError?) -> Void) {
        run(
            { [self] store throws(StoreError) in
                let begin = monotonicNanoseconds()
                try store.write(write)
                note(monotonicNanoseconds() - begin)
            }, done: done)
    }

    func install(_ info: SnapshotInfo, done: @escaping @Sendable (StoreError?) -> Void) {
        run({ store throws(StoreError) in try store.install(info) }, done: done)
    }

    func discard(_ info: SnapshotInfo, done: @escaping @Sendable (StoreError?) -> Void) {
        run({ store throws(StoreError) in try store.discard(info) }, done: done)
    }

    /// See ``LogStore/probe()``.
    func probe(done: @escaping @Sendable (StoreError?) -> Void) {
        run({ store throws(StoreError) in try store.probe() }, done: done)
    }

    /// Closes the file after the pending writes.
    func close() {
        thread.close { [self] in
            box.failure = .malformed("use of a log that is closed")
            box.open = nil
        }
    }

    private func note(_ duration: UInt64) {
        durations.withLock { durations in
            if durations.ring.count < 1024 {
                durations.ring.append(duration)
            } else {
                durations.ring[durations.at] = duration
                durations.at = (durations.at + 1) % 1024
            }
        }
    }

    /// Median and 99th percentile of the latest writes, in milliseconds.
    var latency: (median: Double, p99: Double)? {
        let sorted = durations.withLock { $0.ring }.sorted()
        guard !sorted.isEmpty else { return nil }
        return (Double(sorted[sorted.count / 2]) / 1e6, Double(sorted[(sorted.count - 1) * 99 / 100]) / 1e6)
    }
}
