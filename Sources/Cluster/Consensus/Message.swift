// SPDX-License-Identifier: Apache-2.0

/// A message from one member to another.
package struct Message: Hashable, Sendable {
    package var from: NodeID
    package var to: NodeID
    /// The sender's term. In a pre-vote and its positive answer: the term that the election would have.
    package var term: Term
    package var body: Body

    package init(from: NodeID, to: NodeID, term: Term, body: Body) {
        self.from = from
        self.to = to
        self.term = term
        self.body = body
    }

    /// The content of a message.
    package enum Body: Hashable, Sendable {
        /// Asks whether the receiver would vote for the sender. The receiver stores nothing.
        case preVote(last: LogPosition)
        case preVoteAnswer(granted: Bool)
        /// Requests a vote. `isForced` if the leader itself asked for the election, in order to transfer leadership.
        case vote(last: LogPosition, isForced: Bool)
        case voteAnswer(granted: Bool)
        /// Entries that follow `previous`.
        case append(previous: LogPosition, entries: [Entry], commit: LogIndex)
        /// The receiver's log is durable and matches the leader's up to this index.
        case appended(LogIndex)
        /// The receiver's log doesn't contain `previous`. `hint` is the last position that may match. If `previous` is 0,
        /// which every log contains, the receiver takes back all that it has acknowledged.
        case refused(previous: LogIndex, hint: LogPosition)
        /// Announces the leader and its commit index. `round` numbers heartbeats for reads.
        case heartbeat(commit: LogIndex, round: UInt64)
        case heartbeatAnswer(round: UInt64)
        /// A chunk of a snapshot, from byte `offset` on. An empty chunk only asks for the receiver's offset.
        case chunk(SnapshotInfo, offset: UInt64, data: [UInt8], isLast: Bool)
        /// The byte offset that the receiver needs next.
        case chunkAnswer(LogPosition, next: UInt64)
        /// Asks the leader for the index that a read must wait for.
        case read(UInt64)
        /// The answer to a read; `nil` if the sender doesn't lead.
        case readAnswer(UInt64, LogIndex?)
        /// Tells the receiver to start an election at once and take over leadership.
        case campaign
        /// The sender's disk is stalled. Its log matches the leader's up to this index, but only in memory.
        case received(LogIndex, commit: LogIndex)
    }
}
