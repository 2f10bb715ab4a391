// SPDX-License-Identifier: Apache-2.0

/// The log after its last snapshot, in memory. Entries before ``first`` exist only in the snapshot. ``Raft`` tracks which
/// entries are durable.
struct RaftLog: Sendable {
    /// The position before the first entry, and the members as of it.
    private(set) var base: SnapshotInfo
    private var entries: [Entry] = []
    /// Indexes of the entries that change members, ascending.
    private var memberIndexes: [LogIndex] = []
    /// Members of truncated entries; see ``Fault/keepsTakenBackMembers``.
    private var stale: Members?

    init(base: SnapshotInfo, entries: [Entry]) {
        self.base = base
        append(entries)
    }

    var first: LogIndex { base.position.index + 1 }
    var last: LogPosition { entries.last?.position ?? base.position }
    var lastIndex: LogIndex { last.index }

    /// The term of an entry; `nil` if the log doesn't hold it.
    func term(at index: LogIndex) -> Term? {
        if index == base.position.index { return base.position.term }
        guard index >= first, index <= lastIndex else { return nil }
        return entries[Int(index - first)].term
    }

    subscript(_ index: LogIndex) -> Entry { entries[Int(index - first)] }

    /// Entries from `index` on: at least one, and as many as fit into `bytes`.
    func slice(from index: LogIndex, bytes: Int) -> [Entry] {
        guard index >= first, index <= lastIndex else { return [] }
        var size = 0
        var end = Int(index - first)
        let start = end
        while end < entries.count {
            size += entries[end].size
            if size > bytes, end > start { break }
            end += 1
        }
        return Array(entries[start..<end])
    }

    func slice(_ range: ClosedRange<LogIndex>) -> ArraySlice<Entry> {
        entries[Int(range.lowerBound - first)...Int(range.upperBound - first)]
    }

    /// The last index to remove so that the entries after it, up to `end`, fit into `bytes`. If all fit, the index of the base.
    func index(keeping bytes: Int, upTo end: LogIndex) -> LogIndex {
        var size = 0
        var at = min(end, lastIndex)
        while at >= first {
            size += self[at].size
            if size > bytes { return at }
            at -= 1
        }
        return base.position.index
    }

    mutating func append(_ more: [Entry]) {
        for entry in more {
            precondition(entry.index == lastIndex + 1, "a log has no holes")
            if case .members = entry.content {
                memberIndexes.append(entry.index)
                stale = nil
            }
            entries.append(entry)
        }
    }

    /// Removes the entries from `index` on.
    mutating func truncate(from index: LogIndex, keepsMembers: Bool = false) {
        guard index <= lastIndex else { return }
        if keepsMembers { stale = members }
        entries.removeLast(Int(lastIndex - index + 1))
        memberIndexes.removeAll { $0 >= index }
    }

    /// Removes the entries up to a snapshot's position.
    mutating func compact(to info: SnapshotInfo) {
        guard info.position.index > base.position.index else { return }
        entries.removeFirst(min(entries.count, Int(info.position.index - base.position.index)))
        memberIndexes.removeAll { $0 <= info.position.index }
        base = info
    }

    /// Empties the log and continues it after a snapshot.
    mutating func restart(from info: SnapshotInfo) {
        entries.removeAll()
        memberIndexes.removeAll()
        base = info
        stale = nil
    }

    // MARK: - Members

    /// The members in force: those of the last entry that changes them, committed or not.
    var members: Members { stale ?? memberIndexes.last.map { members(at: $0) } ?? base.members }
    /// The index of that entry.
    var membersIndex: LogIndex { memberIndexes.last ?? base.position.index }

    /// The members as of an entry.
    func members(upTo index: LogIndex) -> Members {
        memberIndexes.last { $0 <= index }.map { members(at: $0) } ?? base.members
    }

    /// Whether a member votes in any configuration that may be in force: the one at the commit index, or a later one.
    func mayVote(_ id: NodeID, since commit: LogIndex) -> Bool {
        members(upTo: commit).isVoter(id) || memberIndexes.contains { $0 > commit && members(at: $0).isVoter(id) }
    }

    /// Requires an index from `memberIndexes`, which contains only entries with members.
    private func members(at index: LogIndex) -> Members {
        guard case .members(let members) = self[index].content else { preconditionFailure("no members at \(index)") }
        return members
    }

    /// The last position at or before `index` whose term is at most `term`. Two conflicting logs can't match after it.
    func lastPlace(upTo index: LogIndex, term: Term) -> LogPosition {
        var at = min(index, lastIndex)
        while at > base.position.index, let have = self.term(at: at), have > term { at -= 1 }
        return LogPosition(term: self.term(at: at) ?? 0, index: at)
    }
}
