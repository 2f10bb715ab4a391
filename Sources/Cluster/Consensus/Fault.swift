// SPDX-License-Identifier: Apache-2.0

/// Known bugs of real implementations. The simulation must find each one when it is switched on, which shows that it would also
/// find such a bug in our code. No node runs with a fault.
package enum Fault: String, Hashable, Sendable, CaseIterable {
    /// Faults that random runs trigger too rarely. Each has a test that plays its scenario.
    package static let seldom: Set<Fault> = [
        .commitsOldTerms, .countsOwnVoteBeforeWriting, .keepsTakenBackMembers, .resignsTooSoon,
    ]

    /// Commits entries of earlier terms by counting replicas (figure 8 of the Raft paper).
    case commitsOldTerms
    /// Grants votes without comparing logs.
    case votesForShorterLogs
    /// Sends a vote before writing it, so that a restart forgets the vote.
    case votesBeforeWriting
    /// Counts its own vote before it is durable: a single voter leads a term, forgets it, and leads it again.
    case countsOwnVoteBeforeWriting
    /// Acknowledges entries before they are durable.
    case acknowledgesBeforeWriting
    /// Counts itself towards a quorum after it was removed.
    case countsItselfWhenRemoved
    /// Takes a finished write as proof for entries of a later term at the same indexes.
    case mistakesOldWrites
    /// Answers reads before the leader has committed in its own term.
    case readsBeforeFirstCommit
    /// Answers reads without confirming that it still leads.
    case readsWithoutAsking
    /// Needs only the new majority in a joint configuration.
    case forgetsOldMajority
    /// Deletes the entries after those of a late, shorter message, although they match.
    case truncatesWhatAgrees
    /// Keeps a configuration whose entry was truncated.
    case keepsTakenBackMembers
    /// Counts a granted pre-vote as a vote.
    case countsPreVotes
    /// Refuses proposals forever after a transfer of leadership.
    case neverEndsTransfer
    /// Never sends a snapshot to a member whose next entry was compacted away.
    case neverSendsSnapshot
    /// Never resets the count of bytes in flight to a member that restarted.
    case leaksInflight
    /// A member doesn't stand for election because an uncommitted entry removes it.
    case resignsTooSoon
    /// Never leaves a joint configuration that an earlier leader entered.
    case staysJoint
    /// Heartbeats announce commits beyond the part of a member's log that is known to match.
    case commitsPastMatch
    /// A member whose disk was restored votes as if it had forgotten nothing.
    case votesAfterRestore
    /// A leader never sends entries again that a member has acknowledged and then lost.
    case keepsMatchAfterRestore
    /// Counts entries toward a quorum that a member has only in memory.
    case countsReceivedEntries
    /// A recovery continues right after the member's own log, although survivors may have longer ones.
    case recoversWithoutGap
    /// A survivor stands for election among the former members, in a term that it has from the recovery.
    case campaignsInOldGeneration
    /// Lets a worker lead and vote.
    case followsWorkers
    /// Adopts a worker's term however often it is raised.
    case adoptsWorkersTerms
}
