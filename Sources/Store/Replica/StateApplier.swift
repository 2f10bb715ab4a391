// SPDX-License-Identifier: Apache-2.0
import Consensus
import Linux
import Synchronization
import Topology
import Wire

/// The applied state. Entries are applied as jobs of a ``SerialThread``, and readers get the latest value.
final class StateApplier: Sendable {
    /// Entries are applied in place, so that only values held by readers are copied. A reader waits for one entry at most.
    private let current: Mutex<ClusterState>
    private let appliedIndex: Atomic<LogIndex>
    private let thread: SerialThread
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
        /// This node must leave the consensus.
        var failed: @Sendable (String) -> Void
    }

    /// Sets the callbacks. Must be called before anything is applied.
    func connect(_ outlets: Outlets) { self.outlets.withLock { $0 = outlets } }

    /// The database and the changes that it lacks.
    private final class Box: @unchecked Sendable {  // confined to jobs of `thread`
        private var open: StateStore?
        var dirty = PendingRows()
        var checkpointed: LogIndex = 0
        /// Bytes of entries applied since the last checkpoint.
        var bytes = 0
        /// The last entry that the database has.
        var flushed: LogIndex = 0
        init(_ store: StateStore) { open = store }

        var store: StateStore {
            get throws(StoreError) {
                guard let open else { throw .malformed("use of a state that is closed") }
                return open
            }
        }
        func close() { open = nil }
    }

    init(store: StateStore, state: ClusterState) throws(SystemError) {
        current = Mutex(state)
        appliedIndex = Atomic(state.applied.index)
        self.store = Box(store)
        thread = try SerialThread("sel-state")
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
        if store.dirty.objects.count > StateApplier.dirtyLimit { flush() }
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
                    "entry \(entry.index) can't be applied: \(error)\n    upgrade this node: it can't skip the entry"
                )
                break
            }
        }
        if !changes.isEmpty { history.add(changes) }
        if !applied.isEmpty { outlets.done(applied) }
    }

    /// Writes pending changes to the database. The log has them already, so they can wait and be written many at a time.
    func flushLater() {
        thread.add { [self] in flush() }
    }

    private func flush() {
        let state = self.state
        guard state.applied.index > store.flushed else { return }
        do throws(StoreError) {
            try store.store.write(store.dirty, of: state)
            store.dirty = PendingRows()
            store.flushed = state.applied.index
            guard
                state.applied.index >= store.checkpointed + StoreLimits.checkpointEntries
                    || store.bytes > StoreLimits.checkpointBytes
            else { return }
            try store.store.makeDurable()
            store.bytes = 0
            store.checkpointed = state.applied.index
            outlets.withLock { $0 }?.durable(state.applied.index)
        } catch { outlets.withLock { $0 }?.failed("\(error)") }
    }

    private func note(_ index: LogIndex, _ digest: StateDigest) {
        digests.withLock { digests in
            digests.append((index, digest))
            if digests.count > StateApplier.digestCount { digests.removeFirst() }
        }
    }

    /// Replaces the whole state, durably.
    func install(_ state: ClusterState, done: @escaping @Sendable (String?) -> Void) {
        thread.add { [self] in
            do throws(StoreError) {
                try store.store.replace(with: state)
                store.dirty = PendingRows()
                store.checkpointed = state.applied.index
                store.flushed = state.applied.index
                current.withLock { $0 = state }
                appliedIndex.store(state.applied.index, ordering: .releasing)
                history.reset(to: state.topology.revision)
                digests.withLock { $0.removeAll() }
                done(nil)
            } catch { done("\(error)") }
        }
    }

    /// Writes everything durably and closes the file, for an orderly shutdown.
    func finish() {
        thread.add { [self] in
            try? store.store.write(store.dirty, of: state)
            store.dirty = PendingRows()
            try? store.store.makeDurable()
            store.close()
        }
        thread.finish()
        outlets.withLock { $0 = nil }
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
