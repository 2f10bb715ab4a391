// SPDX-License-Identifier: Apache-2.0

/// The age of the write in progress.
struct DiskStall: Sendable {
    var ticks = 0
    /// Changes only at heartbeats, so that other ticks stay without effects.
    var isNoticed = false
}

/// A member whose disk is full or hangs keeps receiving entries, and applies the committed ones from memory. Otherwise it would
/// enforce old rules and accept revoked keys. It acknowledges none of them, so it doesn't count toward a quorum.
extension Raft {
    // MARK: - The member

    var isDiskStalled: Bool { stall?.isNoticed == true }

    mutating func checkForStall() {
        if let ticks = stall?.ticks, ticks >= options.electionTicks / 2 { stall?.isNoticed = true }
    }

    func reportReceived(to message: Message, _ effects: inout [Effect]) {
        guard isDiskStalled, matchedTerm == term, matchedIndex > written, unwrittenBytes < options.unwrittenBytes
        else { return }
        reply(message, .received(matchedIndex, commit: commit), &effects)
    }

    // MARK: - The leader

    /// Frees the entries in flight to a member, and tells it which of its entries are committed.
    mutating func received(_ peer: NodeID, _ index: LogIndex, commit told: LogIndex, _ effects: inout [Effect]) {
        if has(.countsReceivedEntries) { return appended(peer, index, &effects) }
        guard var known = progress[peer], index > known.match, let termOfLast = log.term(at: index) else { return }
        if case .snapshot = known.mode { effects.append(.closeSnapshot(to: peer)) }
        if known.mode != .replicate { known.becomeReplicate(leaks: has(.leaksInflight)) }
        known.next = max(known.next, index + 1)
        known.acknowledged(index, leaks: has(.leaksInflight))
        if known.inflight.isEmpty, known.next == index + 1 { known.beatsWithoutProgress = 0 }
        progress[peer] = known
        // A heartbeat can't say this: a member that has restarted since would take it for the loss of acknowledged entries.
        if min(commit, index) > told {
            let last = LogPosition(term: termOfLast, index: index)
            let notice = Message.Body.append(previous: last, entries: [], commit: commit)
            effects.append(.send(Message(from: id, to: peer, term: term, body: notice)))
        }
        replicate(to: peer, &effects)
    }
}
