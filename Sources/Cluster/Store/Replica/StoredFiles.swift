// SPDX-License-Identifier: Apache-2.0
import Consensus
import Linux
import Log

/// The log and the state of a member, as a start finds them. A start writes nothing that it can do without, and mends what
/// it can:
///
/// * Files on a disk that takes no writes are only read. Their threads open them when it does.
/// * A damaged state is built again from the log, or fetched from the leader if the log has only the latest entries.
/// * A damaged log continues empty after the state.
///
/// A member that loses entries in this way counts as restored, see ``HardState/isRestored``.
struct StoredFiles {
    let logPath: String
    let statePath: String
    /// `nil` if the file can't be written at the moment, or is lost.
    private(set) var log: LogStore?
    private(set) var store: StateStore?
    private(set) var contents: LogStore.Contents
    private(set) var state = ClusterState()
    private(set) var isLogLost = false
    /// Whether ``state`` is newer than its file.
    private(set) var isStateAhead = false
    /// The position after which the log's file has to continue empty.
    private var newBase: SnapshotInfo?
    private let owner: PeerIdentity

    init(directory: String, owner: PeerIdentity, after outdated: OutdatedStart?)
        throws(StoreError)
    {
        logPath = directory + "/log.db"
        statePath = directory + "/state.db"
        self.owner = owner
        contents = .init(hard: HardState(), base: SnapshotInfo(position: .zero, members: Members()), entries: [])
        var damage: StoreError?
        do throws(StoreError) { try readLog() } catch {
            guard error.isDamage else { throw error }
            damage = error
        }
        try readState()
        if let damage {
            guard state.applied.index > 0 else { throw damage }
            Log.raft.warning("\(logPath) is damaged or gone: a new log continues after entry \(state.applied.index)")
            isLogLost = true
            contents.hard = HardState(term: state.applied.term, isRestored: true)
            continueAfterState()
        }
        try reconcile()
        // The first members of a cluster aren't in any entry.
        if state.applied == contents.base.position { state.members = contents.base.members }
        if outdated?.isRestored == true { contents.hard.isRestored = true }
        contents.epoch = max(contents.epoch, state.nodes[owner.node]?.epoch ?? 0, outdated?.latest ?? 0) + 1
    }

    var start: LogStore.Start { .init(owner: owner, epoch: contents.epoch, hard: contents.hard, base: newBase) }

    private mutating func readLog() throws(StoreError) {
        do throws(StoreError) {
            let opened = try LogStore(path: logPath, owner: owner)
            contents = try opened.load()
            log = opened
        } catch {
            guard error.isUnwritable else { throw error }
            contents = try LogStore(path: logPath, owner: owner, isReadOnly: true).load()
        }
    }

    private mutating func readState() throws(StoreError) {
        // The state's thread makes a missing file, because that waits for the disk.
        guard Files.size(statePath) > 0 else { return }
        do throws(StoreError) { try loadState() } catch {
            guard error.isDamage else { throw error }
            Log.raft.warning("\(error): renaming the file to state.db.damaged and rebuilding it")
            Files.setAside(database: statePath)
        }
    }

    private mutating func loadState() throws(StoreError) {
        do throws(StoreError) {
            let opened = try StateStore(path: statePath)
            state = try opened.load()
            store = opened
        } catch {
            guard error.isUnwritable else { throw error }
            state = try StateStore(path: statePath, isReadOnly: true).load()
        }
    }

    /// The members in force according to the log.
    private var members: Members {
        for entry in contents.entries.reversed() {
            if case .members(let members) = entry.content { return members }
        }
        return contents.base.members
    }

    var isOnlyVoter: Bool { members.voters == [owner.node] && !members.isJoint }

    private mutating func continueAfterState() {
        contents.base = SnapshotInfo(
            position: state.applied, members: state.applied.index > 0 ? state.members : members)
        contents.entries = []
        newBase = contents.base
    }

    /// Makes the log fit the state. Throws if they can't belong together.
    private mutating func reconcile() throws(StoreError) {
        let base = contents.base.position
        if state.applied.index < base.index {
            guard !isOnlyVoter else { throw .lostState(statePath) }
            Log.raft.warning(
                "the state is older than the log: fetching both from the leader",
                metadata: ["applied": "\(state.applied.index)", "first": "\(base.index + 1)"])
            contents.hard.isRestored = true
            return continueAfterState()
        }
        // The last run ended between installing the state of a snapshot and its log.
        let offset = Int(state.applied.index - base.index)
        guard offset <= contents.entries.count else { return continueAfterState() }
        let term = offset == 0 ? base.term : contents.entries[offset - 1].term
        if term == state.applied.term { return }
        // A state holds only committed entries. So it comes from a snapshot, and the log's entries were never committed.
        guard state.applied.term > term else {
            throw .mismatch(
                "entry \(state.applied.index) has term \(state.applied.term) in the state and \(term) in the log")
        }
        continueAfterState()
    }

    /// Applies the whole log, for the only voter: its next term commits all of it, but can't begin without a write.
    mutating func applyLog() {
        for entry in contents.entries where entry.index > state.applied.index {
            // The replica stops at such an entry, and says why.
            guard (try? state.apply(entry)) != nil else { return }
            isStateAhead = true
        }
    }
}
