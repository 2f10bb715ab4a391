// SPDX-License-Identifier: Apache-2.0
import Consensus
import NIOCore

/// Keeps a restricted learner from acting as a leader. See ``ClusterState/isRestricted(_:)``.
///
/// Raft itself follows any member, because a node that is behind may not know that its leader has become a voter. So the
/// guard only drops messages, which is always safe, and stops doing so when the node has long been without a leader.
package struct LearnerGuard: Sendable {
    package static let patience = TimeAmount.seconds(10)
    /// A former voter may be a few terms ahead. It follows again only after an election, which it may cause this often.
    private static let timeBetweenElections = TimeAmount.minutes(1)
    private static let mostTermsAhead: Term = 16
    private var nextElection = NIODeadline.distantPast

    package init() {}

    package mutating func admits(
        _ message: Message, at status: Status, leaderSeen: NIODeadline, now: NIODeadline,
        isRestricted: (NodeID) -> Bool
    ) -> Bool {
        let actsAsVoter =
            switch message.body {
            case .append, .heartbeat, .chunk, .campaign, .vote, .readAnswer: true
            default: false
            }
        guard message.from != status.leader, actsAsVoter || message.term > status.term,
            now < leaderSeen + Self.patience, isRestricted(message.from)
        else { return true }
        guard case .heartbeatAnswer = message.body, status.role == .leader, now >= nextElection,
            message.term - status.term <= Self.mostTermsAhead
        else { return false }
        nextElection = now + Self.timeBetweenElections
        return true
    }
}
