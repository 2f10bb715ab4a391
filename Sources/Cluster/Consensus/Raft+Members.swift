// SPDX-License-Identifier: Apache-2.0

/// Changes of members (section 6). The last configuration in the log is in force, committed or not. Voters change through a
/// joint configuration, so that consecutive majorities always overlap.
extension Raft {
    /// Whether a change of members may start: the previous one is finished, and this leader has committed in its term. Without
    /// the second condition, two leaders could each start from a configuration that the other never had.
    package var canChange: Bool {
        role == .leader && transfer == nil && !members.isJoint && log.membersIndex <= commit && hasCommittedInTerm
    }

    var hasCommittedInTerm: Bool { log.term(at: commit) == term }

    mutating func change(_ list: [Members.Member], _ number: UInt64, _ effects: inout [Effect]) {
        guard role == .leader else { return effects.append(.refused(number: number, .notLeader(leader))) }
        guard canChange else { return effects.append(.refused(number: number, .changing)) }
        let target = Members(list)
        guard !target.voters.isEmpty else { return effects.append(.refused(number: number, .noVoters)) }
        effects.append(
            .accepted(number: number, first: LogPosition(term: term, index: log.lastIndex + 1)))
        enter(target, &effects)
    }

    private mutating func enter(_ target: Members, _ effects: inout [Effect]) {
        var next = target
        // Voters change through both majorities. Learners decide nothing, so they need no joint configuration.
        if target.voters != members.voters { next.outgoing = members.voters }
        enteredJoint = next.isJoint
        appendMembers(next, &effects)
    }

    private mutating func appendMembers(_ members: Members, _ effects: inout [Effect]) {
        appendToLog([Entry(term: term, index: log.lastIndex + 1, content: .members(members))])
        urgent = log.lastIndex
        let before = progress.keys.sorted()
        followMembers()
        for peer in before where progress[peer] == nil { effects.append(.closeSnapshot(to: peer)) }
        for peer in progress.keys.sorted() { replicate(to: peer, &effects) }
    }

    /// Continues a change of members once its entry is committed. Leaves the joint configuration, even if an earlier leader
    /// entered it. Steps down if this member no longer votes.
    mutating func finishChange(_ effects: inout [Effect]) {
        guard role == .leader, log.membersIndex <= commit else { return }
        if members.isJoint {
            if has(.staysJoint), !enteredJoint { return }
            // Until an entry of its own term is committed, a leader doesn't know what is.
            guard hasCommittedInTerm else { return }
            appendMembers(Members(members.list), &effects)
            return advanceCommit(&effects)
        }
        if members.role(of: id) != .voter, !has(.countsItselfWhenRemoved), hasCommittedInTerm {
            // Let the most up-to-date voter take over, without waiting for an election timeout.
            let best = members.voters.max {
                (progress[$0]?.match ?? 0, $1) < (progress[$1]?.match ?? 0, $0)
            }
            for peer in progress.keys.sorted() { effects.append(.send(heartbeat(to: peer))) }
            if let best { sendCampaign(best, &effects) }
            becomeFollower(term, nil, &effects)
        }
    }

    /// Promotes joining members that have caught up and stayed close for long enough.
    mutating func promote(_ effects: inout [Effect]) {
        var ready: [NodeID] = []
        for member in members.list where member.role == .joining {
            guard var known = progress[member.id] else { continue }
            let isClose =
                known.mode == .replicate && known.silence <= 2 * options.heartbeatTicks
                && known.match + options.promotionLag >= log.lastIndex
            known.closeTicks = isClose ? known.closeTicks + 1 : 0
            if known.closeTicks >= options.promotionTicks { ready.append(member.id) }
            progress[member.id] = known
        }
        guard !ready.isEmpty, canChange else { return }
        var target = members
        for member in ready { target.set(member, .voter) }
        enter(target, &effects)
    }
}
