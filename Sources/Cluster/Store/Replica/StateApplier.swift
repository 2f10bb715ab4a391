// SPDX-License-Identifier: Apache-2.0
import Consensus
import Linux
import Synchronization
import Topology
import Wire

/// The applied state. Entries are applied as jobs of a ``DiskThread``, and readers get the latest value.
final class StateApplier: Sendable {
    /// Entries are applied in place, so that only values held by readers are copied. A reader waits for one entry at most.
    private let current: Mutex<ClusterState>
    private let appliedIndex: Atomic<LogIndex>
    /// The last entry that is durable in the log. A state beyond it stays in memory, or it would outlive its log.
    let logged = Atomic<LogIndex>(.max)
    /// Whether the last flush was skipped for that reason.
    let isFlushPostponed = Atomic(false)
    private let isFlushQueued = Atomic(false)
    let thread: DiskThread
    private let store: Box
    let history = History()
    /// Digests of the state at entries whose index is a multiple of ``digestInterval``, latest last.
    private let digests = Mutex<[(index: LogIndex, digest: StateDigest)]>([])
    static let digestInterval: UInt64 = 64
    static let digestCount = 64
    /// Changed objects after which the database is written without waiting for ``flushLater()``.
    private static let dirtyLimit = 4096
    /// Entries that wait to be applied.
    private let waiting = Mutex<[Entry]>([])
    private let outlets = Mutex<Outlets?>(nil)

    /// Callbacks of this type, called by one thread at a time. They must not block.
    struct Outlets: Sendable {
        /// Entries were applied. The state may be newer already.
        var done: @Sendable ([Applied]) -> Void
        /// The state is durable up to this entry. Called from time to time.
        var durable: @Sendable (LogIndex) -> Void
        /// This node must leave the consensus: the reason and the remedy.
        var failed: @Sendable (String, String) -> Void
    }

    /// Sets the callbacks. Must be called before anything is applied.
    func connect(_ outlets: Outlets) { self.outlets.withLock { $0 = outlets } }

    /// The database and the changes that it lacks.
    private final class Box: @unchecked Sendable {  // confined to jobs of `thread`
        var open: StateStore?
        let path: String
        /// Whether the file has to be written as a whole: it is new, or ``dirty`` doesn't list all that it lacks.
        var needsAll: Bool
        /// The error after which nothing may be written.
        var failure: StoreError?
        var dirty = PendingRows()
        var checkpointed: LogIndex = 0
        /// Bytes of entries applied since the last checkpoint.
        var bytes = 0
        /// The last entry that the database has.
        var flushed: LogIndex = 0

        init(_ files: StoredFiles) {
            open = files.store
            path = files.statePath
            needsAll = files.store == nil || files.isStateAhead
        }

        /// Brings the file up to a state. A file that turns out to be damaged is replaced.
        func write(_ state: ClusterState) throws(StoreError) {
            if let failure { throw failure }
            do throws(StoreError) { try writeRows(state) } catch {
                guard error.isDamage else { throw error }
                open = nil
                needsAll = true
                Files.setAside(database: path)
                try writeRows(state)
            }
        }

        private func writeRows(_ state: ClusterState) throws(StoreError) {
            if open == nil { open = try StateStore(path: path) }
            if needsAll {
                try open?.replace(with: state)
            } else {
                try open?.write(dirty, of: state)
            }
            needsAll = false
            dirty = PendingRows()
            flushed = state.applied.index
        }
    }

    init(_ files: StoredFiles) throws(SystemError) {
        let state = files.state
        current = Mutex(state)
        appliedIndex = Atomic(state.applied.index)
        self.store = Box(files)
        thread = try DiskThread("sel-state")
        self.store.checkpointed = state.applied.index
        self.store.flushed = state.applied.index
        history.reset(to: state.topology.revision)
    }

    var state: ClusterState { current.withLock { $0 } }

    func withState<Result: Sendable>(_ body: (borrowing ClusterState) -> Result) -> Result {
        current.withLock { body($0) }
    }

    /// The last applied entry. Never blocks.
    var applied: LogIndex { appliedIndex.load(ordering: .sequentiallyConsistent) }

    /// Calls `body` with the state, after all entries that wait.
    func read(_ body: @escaping @Sendable (ClusterState) -> Void) {
        thread.add { [self] in body(state) }
    }

    var knownDigests: [(index: LogIndex, digest: StateDigest)] { digests.withLock { $0 } }

    /// Applies entries. Those that arrive while the thread is busy are applied together.
    func apply(_ entries: [Entry]) {
        let isFirst = waiting.withLock { waiting in
            defer { waiting += entries }
            return waiting.isEmpty
        }
        if isFirst { thread.add { [self] in applyWaiting() } }
    }

    /// Size in bytes from which applying an entry takes milliseconds.
    private static let longEntry = 16 << 10

    /// Changes the state. A long change works on a copy, so that readers don't wait for it.
    private func update(isLong: Bool, _ change: (inout ClusterState) throws(MalformedBytes) -> Applied)
        throws(MalformedBytes) -> Applied
    {
        guard isLong else { return try current.withLock { state throws(MalformedBytes) in try change(&state) } }
        let old = state
        var new = old
        let result = try change(&new)
        // Freeing the old state takes long too.
        withExtendedLifetime(old) { current.withLock { [new] in $0 = new } }
        return result
    }

    private func applyWaiting() {
        let entries = waiting.withLock { waiting in
            defer { waiting = [] }
            return waiting
        }
        applyNow(entries)
        if store.dirty.objects.count > StateApplier.dirtyLimit, thread.activity.failure == nil { flush() }
    }

    private func applyNow(_ entries: [Entry]) {
        guard !entries.isEmpty, let outlets = outlets.withLock({ $0 }) else { return }
        var applied: [Applied] = []
        applied.reserveCapacity(entries.count)
        var changes: [HistoryEntry] = []
        for entry in entries {
            do throws(MalformedBytes) {
                var command: Transaction?
                if case .command(let bytes) = entry.content { command = try Transaction(decoding: bytes) }
                let result = try update(isLong: entry.size > StateApplier.longEntry || command?.changesDevice == true) {
                    state throws(MalformedBytes) in
                    let result = try state.apply(entry, decoded: command)
                    if entry.index % StateApplier.digestInterval == 0 { note(entry.index, state.digest) }
                    return result
                }
                // Either a new reader sees this index, or `done` sees the reader.
                appliedIndex.store(entry.index, ordering: .sequentiallyConsistent)
                store.dirty.note(result)
                if !result.objects.isEmpty {
                    changes.append(HistoryEntry(result, of: command))
                }
                store.bytes += entry.size
                applied.append(result)
            } catch {
                outlets.failed(
                    "entry \(entry.index) can't be applied: \(error)", "upgrade this node: it can't skip the entry")
                break
            }
        }
        if !changes.isEmpty { history.add(changes) }
        if !applied.isEmpty { outlets.done(applied) }
    }

    /// Writes pending changes to the database. The log has them already, so they can wait and be written many at a time.
    func flushLater() {
        // One request in the queue is enough. They would pile up behind a disk that hangs.
        if isFlushQueued.exchange(true, ordering: .acquiringAndReleasing) { return }
        thread.add { [self] in
            isFlushQueued.store(false, ordering: .releasing)
            flush()
        }
    }

    /// Rows that the disk doesn't take stay pending, and the log keeps their entries.
    private func flush() {
        let state = self.state
        let isAhead = isAheadOfLog(state)
        isFlushPostponed.store(isAhead, ordering: .relaxed)
        if isAhead { return }
        guard state.applied.index > store.flushed || store.needsAll || thread.activity.failure != nil else { return }
        let isCheckpointDue =
            state.applied.index >= store.checkpointed + StoreLimits.checkpointEntries
            || store.bytes > StoreLimits.checkpointBytes
        let failure = thread.attempt { () throws(StoreError) in
            try store.write(state)
            if isCheckpointDue { try store.open?.makeDurable() }
        }
        if let failure {
            guard !failure.isUnwritable else { return }
            store.failure = failure
            outlets.withLock { $0 }?.failed("\(failure)", Replica.diskRemedy)
        } else if isCheckpointDue {
            store.bytes = 0
            store.checkpointed = state.applied.index
            outlets.withLock { $0 }?.durable(state.applied.index)
        }
    }

    private func isAheadOfLog(_ state: ClusterState) -> Bool { state.applied.index > logged.load(ordering: .acquiring) }

    private func note(_ index: LogIndex, _ digest: StateDigest) {
        digests.withLock { digests in
            digests.append((index, digest))
            if digests.count > StateApplier.digestCount { digests.removeFirst() }
        }
    }

    /// Replaces the whole state, durably. Waits for room on the disk.
    func install(_ state: ClusterState, done: @escaping @Sendable (StoreError?) -> Void) {
        thread.add { [self] in
            store.needsAll = true
            store.failure = thread.persist { () throws(StoreError) in try store.write(state) }
            if let failure = store.failure { return done(failure) }
            store.checkpointed = state.applied.index
            current.withLock { $0 = state }
            appliedIndex.store(state.applied.index, ordering: .releasing)
            history.reset(to: state.topology.revision)
            digests.withLock { $0.removeAll() }
            done(nil)
        }
    }

    /// Writes everything durably and closes the file, for an orderly shutdown. The log has what the disk doesn't take.
    func close() {
        thread.close { [self] in
            _ = thread.attempt { () throws(StoreError) in
                if !isAheadOfLog(state) { try store.write(state) }
                try store.open?.makeDurable()
            }
            store.failure = .malformed("use of a closed state database")
            store.open = nil
            outlets.withLock { $0 = nil }
        }
    }
}

extension Transaction {
    /// Whether all ports of a device are checked or deleted, however short the command is.
    fileprivate var changesDevice: Bool {
        operations.contains {
            switch $0 {
            case .put(let object): object.kind.layout == .devices
            case .delete(let key, _): key.kind.layout == .devices
            default: false
            }
        }
    }
}
