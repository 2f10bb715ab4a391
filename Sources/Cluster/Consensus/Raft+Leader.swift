// SPDX-License-Identifier: Apache-2.0

extension Raft {
    // MARK: - Time

    mutating func tickLeader(_ effects: inout [Effect]) {
        for peer in progress.keys { progress[peer]?.tick() }
        if elapsed >= options.electionTicks {
            elapsed = 0
            let isHeard = members.hasQuorum { $0 == id || progress[$0]?.isActive == true }
            for peer in progress.keys { progress[peer]?.isActive = false }
            // A leader that no majority answers must step down: another one may lead already.
            if !isHeard { return becomeFollower(term, nil, &effects) }
        }
        if let running = transfer {
            transfer?.elapsed += 1
            if running.elapsed >= options.electionTicks, !has(.neverEndsTransfer) {
                transfer = nil
                effects.append(.transferred(number: running.number))
            }
        }
        heartbeatElapsed += 1
        if heartbeatElapsed >= options.heartbeatTicks { sendHeartbeats(&effects) }
        proposalElapsed += 1
        for peer in progress.keys.sorted() where lacksCommit(peer) { sendCommit(to: peer, &effects) }
        promote(&effects)
    }

    /// Builds a heartbeat. It contains nothing that must be written first, so the disk never delays it.
    func heartbeat(to peer: NodeID) -> Message {
        let match = progress[peer]?.match ?? 0
        // The member's log may differ after this index.
        let known = has(.commitsPastMatch) ? commit : min(commit, match)
        return Message(from: id, to: peer, term: term, body: .heartbeat(commit: known, round: round))
    }

    mutating func sendHeartbeats(_ effects: inout [Effect]) {
        heartbeatElapsed = 0
        checkForStall()
        for peer in progress.keys.sorted() { effects.append(.send(heartbeat(to: peer))) }
    }

    mutating func heartbeatAnswered(_ peer: NodeID, _ answered: UInt64, _ effects: inout [Effect]) {
        guard var known = progress[peer] else { return }
        known.isActive = true
        known.silence = 0
        known.round = max(known.round, answered)
        // Reads and urgent commits cause heartbeats too. Their answers don't show that a message is overdue.
        if known.ticksSinceBeat >= options.heartbeatTicks / 2 { countBeat(peer, &known, &effects) }
        progress[peer] = known
        replicate(to: peer, &effects)
        confirmReads(&effects)
    }

    /// Messages get lost: without progress for several heartbeats, replication starts over.
    private func countBeat(_ peer: NodeID, _ known: inout Progress, _ effects: inout [Effect]) {
        known.ticksSinceBeat = 0
        known.beatsWithoutProgress += 1
        // Making a snapshot takes time. An early retry would make it twice.
        let patience = if case .snapshot(nil, _) = known.mode { 40 } else { 4 }
        let isStuck = known.beatsWithoutProgress >= patience
        if isStuck { known.beatsWithoutProgress = 0 }
        switch known.mode {
        case .probe: known.isWaiting = false
        case .replicate: if isStuck, known.match < known.next - 1 { known.becomeProbe(leaks: has(.leaksInflight)) }
        case .snapshot(nil, _): if isStuck { effects.append(.openSnapshot(to: peer)) }
        case .snapshot: if isStuck { known.isWaiting = false }
        }
    }

    // MARK: - Replication

    /// Starts and ends replication, so that it covers exactly the members in force.
    mutating func followMembers() {
        let all = Set(members.all).subtracting([id])
        for peer in progress.keys where !all.contains(peer) { progress[peer] = nil }
        for peer in all where progress[peer] == nil {
            var new = Progress(next: log.lastIndex + 1)
            // The member wasn't heard in this term, so it counts as down.
            new.silence = 2 * options.electionTicks
            progress[peer] = new
        }
    }

    /// Sends a member the entries that it lacks, within the limits for data in flight.
    mutating func replicate(to peer: NodeID, _ effects: inout [Effect]) {
        guard var known = progress[peer] else { return }
        defer { progress[peer] = known }
        if case .snapshot = known.mode { return continueSnapshot(peer, &known, &effects) }
        while true {
            let isProbe = known.mode == .probe
            if isProbe {
                if known.isWaiting { return }
            } else {
                guard known.next <= log.lastIndex, known.inflight.count < options.inflightMessages,
                    known.inflightBytes < options.inflightBytes
                else { return }
            }
            guard let previous = log.term(at: known.next - 1) else {
                if has(.neverSendsSnapshot) { return }
                known.mode = .snapshot(nil, next: 0)
                known.isWaiting = true
                effects.append(.openSnapshot(to: peer))
                return
            }
            let entries = log.slice(from: known.next, bytes: options.appendBytes)
            effects.append(
                .send(
                    Message(
                        from: id, to: peer, term: term,
                        body: .append(
                            previous: LogPosition(term: previous, index: known.next - 1), entries: entries,
                            commit: commit))))
            if isProbe {
                known.isWaiting = true
                return
            }
            known.sent(last: known.next + UInt64(entries.count) - 1, bytes: entries.reduce(0) { $0 + $1.size })
            known.carriedCommit = min(commit, known.next - 1)
        }
    }

    mutating func appended(_ peer: NodeID, _ index: LogIndex, _ effects: inout [Effect]) {
        guard var known = progress[peer], index <= log.lastIndex else { return }
        known.isActive = true
        known.silence = 0
        if index > known.match {
            known.match = index
            known.beatsWithoutProgress = 0
        }
        known.next = max(known.next, known.match + 1)
        known.acknowledged(index, leaks: has(.leaksInflight))
        switch known.mode {
        case .probe: known.becomeReplicate(leaks: has(.leaksInflight))
        case .replicate: break
        case .snapshot(let info, _):
            // The snapshot is installed or not needed. If the log was compacted past it, `replicate` opens another one.
            if known.match + 1 >= log.first || known.match >= info?.position.index ?? .max {
                effects.append(.closeSnapshot(to: peer))
                known.becomeReplicate(leaks: has(.leaksInflight))
            }
        }
        progress[peer] = known
        advanceCommit(&effects)
        // The commit may have ended this member's leadership.
        guard role == .leader else { return }
        replicate(to: peer, &effects)
        tellCommit(peer, &effects)
        if let transfer, transfer.to == peer, progress[peer]?.match == log.lastIndex { sendCampaign(peer, &effects) }
    }

    mutating func refused(_ peer: NodeID, _ previous: LogIndex, _ hint: LogPosition, _ effects: inout [Effect]) {
        if previous == 0 { return forgetMatch(of: peer, last: hint, &effects) }
        guard var known = progress[peer] else { return }
        known.isActive = true
        known.silence = 0
        // The refusal is outdated, or the member was restored and has yet to say so. It would refuse the next probe, too.
        if previous <= known.match { return }
        switch known.mode {
        case .snapshot: return
        case .replicate: known.becomeProbe(leaks: has(.leaksInflight))
        case .probe:
            if previous != known.next - 1 { return }
            let agreed = log.lastPlace(upTo: hint.index, term: hint.term)
            known.next = max(known.match + 1, min(previous, agreed.index + 1))
            known.isWaiting = false
        }
        progress[peer] = known
        replicate(to: peer, &effects)
    }

    // MARK: - Commit

    /// The last index up to which a member's log is durable and matches this leader's.
    private func match(_ member: NodeID) -> LogIndex { member == id ? written : progress[member]?.match ?? 0 }

    mutating func advanceCommit(_ effects: inout [Effect]) {
        guard role == .leader else { return }
        var quorum = members
        if has(.forgetsOldMajority) { quorum.outgoing = [] }
        if has(.countsItselfWhenRemoved), quorum.role(of: id) != .voter { quorum.set(id, .voter) }
        let index = min(quorum.committedIndex(match), log.lastIndex)
        // Only entries of the own term are committed by counting. Earlier ones are committed with them (section 5.4.2).
        if index > commit, log.term(at: index) == term || has(.commitsOldTerms) {
            commit = index
            addWaitingReads(&effects)
            for peer in progress.keys.sorted() { tellCommit(peer, &effects) }
        }
        finishChange(&effects)
    }

    /// Makes commits up to an index urgent, and announces those that have happened.
    mutating func announce(upTo index: LogIndex, _ effects: inout [Effect]) {
        guard role == .leader, index > urgent else { return }
        urgent = index
        for peer in progress.keys.sorted() { tellCommit(peer, &effects) }
    }

    /// Notifies a member of urgent commits at once, instead of with the next heartbeat. Skipped if there are entries left to send,
    /// since those messages contain the commit index, too.
    private mutating func tellCommit(_ peer: NodeID, _ effects: inout [Effect]) {
        guard let known = progress[peer], known.next > log.lastIndex, known.notifiedCommit < urgent else { return }
        if min(commit, known.match) > known.notifiedCommit { sendCommit(to: peer, &effects) }
    }

    /// Whether a member has committed entries, but no message has told it so.
    func lacksCommit(_ peer: NodeID) -> Bool {
        progress[peer].map { min(commit, $0.match) > max($0.notifiedCommit, $0.carriedCommit) } ?? false
    }

    private mutating func sendCommit(to peer: NodeID, _ effects: inout [Effect]) {
        let news = min(commit, progress[peer]?.match ?? 0)
        progress[peer]?.notifiedCommit = news
        effects.append(.send(heartbeat(to: peer)))
    }

    // MARK: - Proposals

    mutating func propose(_ commands: [[UInt8]], _ number: UInt64, _ effects: inout [Effect]) {
        guard role == .leader else { return effects.append(.refused(number: number, .notLeader(leader))) }
        guard transfer == nil else { return effects.append(.refused(number: number, .transferring)) }
        let size = commands.reduce(0) { $0 + $1.count + 32 }
        guard uncommittedBytes == 0 || uncommittedBytes + size <= options.uncommittedBytes else {
            return effects.append(.refused(number: number, .busy))
        }
        let first = log.lastIndex + 1
        appendToLog(
            commands.enumerated().map {
                Entry(term: term, index: first + UInt64($0.offset), content: .command($0.element))
            })
        // In a series, each message with entries announces the commit of those before.
        if proposalElapsed >= Raft.quietProposalTicks { urgent = log.lastIndex }
        proposalElapsed = 0
        effects.append(.accepted(number: number, first: LogPosition(term: term, index: first)))
        for peer in progress.keys.sorted() { replicate(to: peer, &effects) }
    }

    private var uncommittedBytes: Int {
        commit < log.lastIndex ? log.slice(max(commit + 1, log.first)...log.lastIndex).reduce(0) { $0 + $1.size } : 0
    }

    // MARK: - Transfer

    mutating func beginTransfer(_ to: NodeID, _ number: UInt64, _ effects: inout [Effect]) {
        guard role == .leader else { return effects.append(.refused(number: number, .notLeader(leader))) }
        guard transfer == nil else { return effects.append(.refused(number: number, .transferring)) }
        guard to != id, members.role(of: to) == .voter, progress[to] != nil else {
            return effects.append(.refused(number: number, .notVoter))
        }
        transfer = (to, number, 0)
        if progress[to]?.match == log.lastIndex {
            sendCampaign(to, &effects)
        } else {
            replicate(to: to, &effects)
        }
    }

    func sendCampaign(_ to: NodeID, _ effects: inout [Effect]) {
        effects.append(.send(Message(from: id, to: to, term: term, body: .campaign)))
    }
}
