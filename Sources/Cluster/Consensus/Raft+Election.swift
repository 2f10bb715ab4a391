// SPDX-License-Identifier: Apache-2.0

extension Raft {
    // MARK: - Roles

    mutating func becomeFollower(_ newTerm: Term, _ newLeader: NodeID?, _ effects: inout [Effect]) {
        if newTerm > term { setHard(term: newTerm, vote: nil) }
        if role == .leader {
            failReads(&effects)
            for peer in progress.keys.sorted() {
                if case .snapshot = progress[peer]?.mode { effects.append(.closeSnapshot(to: peer)) }
            }
            progress.removeAll()
            if let number = transfer?.number { effects.append(.transferred(number: number)) }
            // A pending transfer blocks proposals. If it stayed set, this member would refuse them forever when it leads again.
            if !has(.neverEndsTransfer) { transfer = nil }
        }
        role = .follower
        leader = newLeader
        votes.removeAll()
        if newLeader != nil { shortTimeoutsLeft = 0 }
        drawTimeout()
    }

    /// Starts an election. A pre-vote first checks whether it could succeed, so that a member that was cut off doesn't depose a
    /// leader that all others hear (Raft dissertation, section 9.6).
    mutating func campaign(isPre: Bool, isForced: Bool = false, _ effects: inout [Effect]) {
        leader = nil
        drawTimeout()
        if isPre {
            role = .preCandidate
        } else {
            role = .candidate
            setHard(term: term + 1, vote: id)
        }
        // The own vote counts only once it is durable. A member that forgot it could stand again in the same term.
        votes = isPre || has(.countsOwnVoteBeforeWriting) ? [id: true] : [:]
        ownVote = isPre ? nil : nextWrite
        let asked = isPre ? term + 1 : term
        let body: Message.Body = isPre ? .preVote(last: log.last) : .vote(last: log.last, isForced: isForced)
        for peer in members.all where peer != id && members.isVoter(peer) {
            let message = Message(from: id, to: peer, term: asked, body: body)
            // Term and log must be durable before any other member sees them. That holds for pre-votes too: a restored
            // member remembers them, and would wait forever for a term or an entry that a crash has taken.
            sendDurable(message, &effects)
        }
        countVotes(&effects)
    }

    /// Counts this member's own vote if the finished write contained it.
    mutating func voteIsWritten(_ number: UInt64, _ effects: inout [Effect]) {
        guard role == .candidate, let ownVote, number >= ownVote else { return }
        self.ownVote = nil
        votes[id] = true
        countVotes(&effects)
    }

    private mutating func countVotes(_ effects: inout [Effect]) {
        let quorum = has(.forgetsOldMajority) ? Members(members.list) : members
        if quorum.hasQuorum({ votes[$0] == true }) {
            if role == .candidate {
                becomeLeader(&effects)
            } else if mayElect(log.last, in: term + 1) {
                campaign(isPre: false, &effects)
            }
        } else if quorum.isLost({ votes[$0] == false }) {
            becomeFollower(term, nil, &effects)
        }
    }

    private mutating func becomeLeader(_ effects: inout [Effect]) {
        role = .leader
        endRestore()
        shortTimeoutsLeft = 0
        leader = id
        elapsed = 0
        heartbeatElapsed = 0
        votes.removeAll()
        enteredJoint = false
        progress.removeAll()
        followMembers()
        // Only an entry of its own term tells a leader what is committed (section 5.4.2).
        appendToLog([Entry(term: term, index: log.lastIndex + 1, content: .nothing)])
        urgent = log.lastIndex
        for peer in progress.keys.sorted() { replicate(to: peer, &effects) }
        advanceCommit(&effects)
    }

    // MARK: - Messages

    mutating func receive(_ message: Message, _ effects: inout [Effect]) {
        // Ignore messages for an earlier node at this address, and messages from this member itself.
        guard message.to == id, message.from != id, admits(message) else { return }
        // The term of a recovery must stay unknown until its snapshot is durable.
        if isInstalling, installer == nil { return }
        if isRestored, case .preVote(let last) = message.body { notePreVote(message, last) }
        if message.term > term {
            switch message.body {
            case .preVote: break
            case .preVoteAnswer(granted: true): break
            case .vote(_, let isForced):
                if hasRecentLeader, !isForced { return }
                becomeFollower(message.term, nil, &effects)
            case .append, .heartbeat, .chunk: becomeFollower(message.term, message.from, &effects)
            default: becomeFollower(message.term, nil, &effects)
            }
        } else if message.term < term {
            switch message.body {
            case .preVote: reply(message, .preVoteAnswer(granted: false), &effects)
            // The answer tells a former leader the current term.
            case .append, .heartbeat, .chunk: reply(message, .heartbeatAnswer(round: 0), &effects)
            case .read(let number): reply(message, .readAnswer(number, nil), &effects)
            default: break
            }
            return
        }
        switch message.body {
        case .preVote(let last): answerPreVote(message, last, &effects)
        case .preVoteAnswer(let granted):
            if role == .preCandidate, message.term == term + 1 || !granted {
                votes[message.from] = granted
                countVotes(&effects)
            } else if role == .candidate, granted, has(.countsPreVotes) {
                votes[message.from] = true
                countVotes(&effects)
            }
        case .vote(let last, _): answerVote(message, last, &effects)
        case .voteAnswer(let granted):
            guard role == .candidate, votes[message.from] == nil else { return }
            votes[message.from] = granted
            countVotes(&effects)
        case .append(let previous, let entries, let commit):
            guard followSender(message, &effects) else { return }
            append(message, previous, entries, commit, &effects)
        case .heartbeat(let commit, let round):
            guard followSender(message, &effects) else { return }
            takeCommit(commit, of: message, &effects)
            reply(message, .heartbeatAnswer(round: round), &effects)
            checkForStall()
            reportReceived(to: message, &effects)
        case .chunk(let info, let offset, let data, let isLast):
            guard followSender(message, &effects) else { return }
            takeChunk(message, info, offset, data, isLast, &effects)
        case .appended(let index): if role == .leader { appended(message.from, index, &effects) }
        case .received(let index, let commit):
            if role == .leader { received(message.from, index, commit: commit, &effects) }
        case .refused(let previous, let hint):
            if role == .leader { refused(message.from, previous, hint, &effects) }
        case .heartbeatAnswer(let round): if role == .leader { heartbeatAnswered(message.from, round, &effects) }
        case .chunkAnswer(let position, let next):
            if role == .leader { chunkAnswered(message.from, position, next, &effects) }
        case .read(let number):
            if role == .leader {
                addRead(message.from, number, &effects)
            } else {
                reply(message, .readAnswer(number, nil), &effects)
            }
        case .readAnswer(let number, let index):
            if let index {
                effects.append(.readable(number: number, index))
            } else {
                effects.append(.refused(number: number, .notLeader(leader)))
            }
        case .campaign:
            if role != .leader, mayCampaign, mayElect(log.last, in: term + 1) {
                campaign(isPre: false, isForced: true, &effects)
            }
        }
    }

    func reply(_ message: Message, _ body: Message.Body, _ effects: inout [Effect]) {
        effects.append(.send(Message(from: id, to: message.from, term: term, body: body)))
    }

    /// Follows the sender as leader of this term. Returns false if the message must be ignored.
    private mutating func followSender(_ message: Message, _ effects: inout [Effect]) -> Bool {
        if role == .leader {
            stop("two leaders in term \(term): this member and \(message.from)", &effects)
            return false
        }
        if role != .follower { becomeFollower(term, message.from, &effects) }
        if leader != message.from || shortTimeoutsLeft > 0 {
            shortTimeoutsLeft = 0
            drawTimeout()
        }
        leader = message.from
        elapsed = 0
        preVotes.removeAll()
        return true
    }

    private mutating func answerPreVote(_ message: Message, _ last: LogPosition, _ effects: inout [Effect]) {
        let isGranted =
            message.term > term && !hasRecentLeader && (last >= log.last || has(.votesForShorterLogs))
            && mayElect(last, in: message.term)
        let answer = Message(
            from: id, to: message.from, term: isGranted ? message.term : term,
            body: .preVoteAnswer(granted: isGranted))
        effects.append(.send(answer))
    }

    private mutating func answerVote(_ message: Message, _ last: LogPosition, _ effects: inout [Effect]) {
        // The candidate knows who may vote. According to this member's own log, it may not be a voter yet.
        let isFree = vote == message.from || (vote == nil && leader == nil)
        let isGranted = isFree && (last >= log.last || has(.votesForShorterLogs)) && mayElect(last, in: term)
        if isGranted {
            if vote == nil { setHard(term: term, vote: message.from) }
            drawTimeout()
        }
        let answer = Message(from: id, to: message.from, term: term, body: .voteAnswer(granted: isGranted))
        if has(.votesBeforeWriting) { effects.append(.send(answer)) } else { sendDurable(answer, &effects) }
    }
}
