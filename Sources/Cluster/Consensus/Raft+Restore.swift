// SPDX-License-Identifier: Apache-2.0

/// Members whose disk was restored from a copy. Such a member may have forgotten votes, and entries that it has
/// acknowledged. It gets the entries again, and abstains from elections until it has them.
///
/// Two assumptions make that safe. The member learns of its loss before the next election: from a leader's heartbeat, or
/// from its driver. And a restore takes longer than an election, so no candidate or deposed leader of before is left.
extension Raft {
    // MARK: - The member

    /// Takes the commit index of a heartbeat. The leader has limited it to what this member has acknowledged.
    mutating func takeCommit(_ announced: LogIndex, of message: Message, _ effects: inout [Effect]) {
        if has(.commitsPastMatch) {
            commit = max(commit, min(announced, log.lastIndex))
            return
        }
        if announced > log.lastIndex, !isInstalling { beginRestore() }
        // An older copy of the log may have entries of a former leader at these indexes.
        let isMatching = matchedTerm == term || log.last.term == term
        if isMatching { commit = max(commit, min(announced, log.lastIndex)) }
        guard matchedTerm != term, !isInstalling, isRestored || (!isMatching && announced > commit) else { return }
        sendDurable(
            Message(from: id, to: message.from, term: term, body: .refused(previous: 0, hint: log.last)), &effects)
    }

    private mutating func beginRestore() {
        matchedTerm = nil
        guard !isRestored else { return }
        isRestored = true
        setHard(term: term, vote: vote)
    }

    /// The log has all that the cluster has committed. The member may have voted in this term, so it doesn't vote again.
    mutating func endRestore() {
        guard isRestored else { return }
        isRestored = false
        preVotes.removeAll()
        setHard(term: term, vote: vote ?? leader)
    }

    mutating func notePreVote(_ message: Message, _ last: LogPosition) {
        let known = preVotes[message.from]
        // Messages may overtake each other.
        preVotes[message.from] = (max(message.term, known?.term ?? 0), max(last, known?.last ?? .zero))
    }

    /// Whether a restore allows a vote for a candidate, which may be this member itself.
    ///
    /// Two voters could never elect a leader if one abstained. So a restored member votes once it has heard from all other
    /// voters, and none has a better log or a later term. Whatever it has forgotten, one of them knows it.
    func mayElect(_ last: LogPosition, in term: Term) -> Bool {
        guard isRestored, !has(.votesAfterRestore) else { return true }
        // If all voters have lost everything, an empty cluster would only hide that.
        guard last.index > 0, unheardVoters.isEmpty else { return false }
        return preVotes.values.allSatisfy { last >= $0.last && term >= $0.term }
    }

    /// The voters that a restored member must still hear from, before it takes part in an election.
    package var unheardVoters: [NodeID] {
        members.all.filter { $0 != id && members.isVoter($0) && preVotes[$0] == nil }
    }

    // MARK: - The leader

    /// Compares logs with a member again, because it may have lost what it has acknowledged. That is always safe.
    mutating func forgetMatch(of peer: NodeID, last: LogPosition, _ effects: inout [Effect]) {
        guard var known = progress[peer], known.match > 0, !has(.keepsMatchAfterRestore) else { return }
        known.match = 0
        known.notifiedCommit = 0
        known.carriedCommit = 0
        switch known.mode {
        case .snapshot: break
        case .probe, .replicate:
            known.becomeProbe(leaks: has(.leaksInflight))
            known.next = min(last.index, log.lastIndex) + 1
        }
        progress[peer] = known
        replicate(to: peer, &effects)
    }
}
