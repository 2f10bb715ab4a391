// SPDX-License-Identifier: Apache-2.0

/// Raft follows any sender, because a member that is behind may not know that its leader has become a voter. With
/// ``Raft/trustedVoters`` it accepts only a follower's messages from all other members, the *workers*. Dropping a message is
/// always safe. To keep the cluster live, the driver must learn of new voters in some other way than by the log.
extension Raft {
    /// Bounds the harm of a worker's term, which could otherwise use up all terms.
    private static let mostTermsAhead: Term = 1000

    package func isWorker(_ node: NodeID) -> Bool {
        guard let trustedVoters else { return false }
        return !trustedVoters.contains(node) && !log.mayVote(node, since: commit) && members.role(of: node) != .joining
    }

    mutating func admits(_ message: Message) -> Bool {
        guard isWorker(message.from), !has(.followsWorkers) else {
            if !raisedTerm.isEmpty { raisedTerm.remove(message.from) }
            return true
        }
        // A leader that has demoted itself still hands over.
        if message.from == leader, message.term == term { return true }
        guard message.body.isOfFollower else { return false }
        if message.term <= term { return true }
        // A voter may have been demoted during an election that it lost. It follows again only after another election, so each
        // worker may cause one in a leader's run.
        guard case .heartbeatAnswer = message.body, role == .leader, message.term - term <= Self.mostTermsAhead
        else { return false }
        return raisedTerm.insert(message.from).inserted || has(.adoptsWorkersTerms)
    }
}

extension Message.Body {
    /// Whether a member that neither leads nor votes has reason to send it.
    package var isOfFollower: Bool {
        switch self {
        case .appended, .refused, .received, .heartbeatAnswer, .chunkAnswer, .read: true
        case .preVote, .preVoteAnswer, .vote, .voteAnswer, .append, .heartbeat, .chunk, .readAnswer, .campaign: false
        }
    }
}
