// SPDX-License-Identifier: Apache-2.0
import Consensus
import NIOCore
import Store
import Testing

struct LearnerGuardTests {
    private let leader = NodeID(1)
    private let voter = NodeID(2)
    private let learner = NodeID(3)
    private let heartbeat = Message.Body.heartbeat(commit: 1, round: 1)

    /// The receiver is in term 5, and last had a leader at second 0.
    private func admits(
        _ filter: inout LearnerGuard, _ body: Message.Body, from: NodeID, term: Term, role: Status.Role = .follower,
        second: Int64 = 0
    ) -> Bool {
        filter.admits(
            Message(from: from, to: NodeID(9), term: term, body: body), at: Status(role: role, term: 5, leader: leader),
            leaderSeen: .uptimeNanoseconds(0), now: .uptimeNanoseconds(0) + .seconds(second),
            isRestricted: { $0 == learner })
    }

    @Test func `a restricted learner leads only a node that has long had no leader`() {
        var filter = LearnerGuard()
        #expect(admits(&filter, heartbeat, from: voter, term: 6))
        #expect(admits(&filter, .appended(1), from: learner, term: 5, role: .leader))
        for term: Term in [5, 6] { #expect(!admits(&filter, heartbeat, from: learner, term: term)) }
        #expect(!admits(&filter, .campaign, from: learner, term: 5))
        #expect(admits(&filter, heartbeat, from: learner, term: 6, second: 10))
    }

    @Test func `a restricted learner seldom causes an election`() {
        var filter = LearnerGuard()
        let answers = [Term.max, 6, 6].map {
            admits(&filter, .heartbeatAnswer(round: 0), from: learner, term: $0, role: .leader)
        }
        #expect(answers == [false, true, false])
    }
}
