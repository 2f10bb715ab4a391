// SPDX-License-Identifier: Apache-2.0

/// An event that ``Raft`` reacts to. It has no other source of information.
package enum Input: Sendable {
    /// One tick of time passed.
    case tick
    case receive(Message)
    /// The connection to a member broke, for example because its process ended. If that member led, an election may start soon.
    case lost(NodeID)
    /// Append commands to the log. Effects refer to the request by `number`.
    case propose([[UInt8]], number: UInt64)
    /// Somebody waits until other members have applied the entries so far: a leader announces their commit at once.
    case announce
    /// Change the members.
    case change([Members.Member], number: UInt64)
    /// Determine the index that a linearizable read must wait for.
    case read(number: UInt64)
    /// Transfer leadership to another voter.
    case transfer(to: NodeID, number: UInt64)
    /// The write with this number is durable, and so are all earlier ones.
    case written(UInt64)
    /// The state machine opened a snapshot for a member.
    case opened(SnapshotInfo, to: NodeID)
    /// A chunk of that snapshot.
    case chunk(to: NodeID, LogPosition, offset: UInt64, data: [UInt8], isLast: Bool)
    /// That snapshot can't be read; another one must be opened.
    case closed(to: NodeID)
    /// The received snapshot is installed durably.
    case installed(SnapshotInfo)
    /// Abandon the other members. The driver then installs its own snapshot at this ``Raft/recoveryPoint(after:)``, and answers
    /// with ``installed(_:)``.
    case recover(SnapshotInfo)
    /// The state machine is durable up to this index. Earlier entries may be removed, except those kept for members that lag.
    case compact(LogIndex)
    /// The disk failed. Unacknowledged data may be lost, and acknowledged data must not be claimed again.
    case diskFailed
    /// The member must stop for this reason, for example because its state machine doesn't understand an entry.
    case halt(String)
}

/// An action that the driver must carry out, in order. Messages may be sent while a write is in progress: ``Raft`` holds back
/// those that depend on it.
package enum Effect: Sendable {
    /// Make a write durable, in order of number, then answer with ``Input/written(_:)``.
    case write(Write)
    /// Send a message. It may get lost.
    case send(Message)
    /// Apply entries, which are committed. Each entry comes once and in order. The state must not be stored beyond
    /// ``Raft/written``.
    case apply([Entry])
    /// The log contains the proposals or the change of members from this position on. They are committed if the entry applied
    /// at this index has this term. Another term means that they were replaced.
    case accepted(number: UInt64, first: LogPosition)
    case refused(number: UInt64, Refusal)
    /// The read may be served once this index is applied.
    case readable(number: UInt64, LogIndex)
    /// A transfer of leadership ended. The role tells whether it succeeded.
    case transferred(number: UInt64)
    /// The role, the term or the leader changed.
    case changed(Status)
    /// Open a snapshot for a member.
    case openSnapshot(to: NodeID)
    /// Read a chunk of that snapshot.
    case readChunk(to: NodeID, LogPosition, offset: UInt64, limit: Int)
    /// The member no longer needs the snapshot.
    case closeSnapshot(to: NodeID)
    /// Store a chunk of a received snapshot. Chunks of any other snapshot are worthless.
    case storeChunk(SnapshotInfo, offset: UInt64, data: [UInt8])
    /// The received snapshot is complete: replace the state and empty the log, durably.
    case install(SnapshotInfo)
    /// The disk may drop entries up to the snapshot's position. A delay is harmless.
    case discard(SnapshotInfo)
    /// The member must stop: it received something impossible, or its disk failed.
    case stop(String)
}

/// Changes to make durable atomically.
package struct Write: Hashable, Sendable {
    package var number: UInt64
    /// The hard state, if it changed.
    package var hard: HardState?
    /// New entries. They replace all stored entries from the index of the first one on.
    package var entries: [Entry]

    package init(number: UInt64, hard: HardState? = nil, entries: [Entry] = []) {
        self.number = number
        self.hard = hard
        self.entries = entries
    }
}

/// The reason for a refused request.
package enum Refusal: Hashable, Sendable {
    /// Another member leads, or no leader is known.
    case notLeader(NodeID?)
    /// Too many bytes of entries are uncommitted.
    case busy
    /// A transfer of leadership is in progress.
    case transferring
    /// Another change of members is in progress, or the leader hasn't committed in its term yet.
    case changing
    /// The change would leave no voters.
    case noVoters
    /// The target of the transfer doesn't vote, or leads already.
    case notVoter
    case stopped
    /// The leader's version doesn't understand the command.
    case unsupportedCommand
    /// Only a voter may propose the command.
    case forbidden
}

/// A member's role, term and known leader.
package struct Status: Hashable, Sendable {
    /// A member's role in leader elections.
    package enum Role: String, Hashable, Sendable {
        /// Follows a leader, or waits for one.
        case follower
        /// Checks by a pre-vote whether it could be elected.
        case preCandidate
        case candidate
        case leader
        /// Takes no part in the consensus.
        case stopped
    }
    package var role: Role
    package var term: Term
    /// The leader, as far as this member knows.
    package var leader: NodeID?

    package init(role: Role, term: Term, leader: NodeID?) {
        self.role = role
        self.term = term
        self.leader = leader
    }
}
