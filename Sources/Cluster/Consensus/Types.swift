// SPDX-License-Identifier: Apache-2.0

/// Identifies a member for its whole life: 64 random bits, never reused. A node with a wiped disk is a new member.
package struct NodeID: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The bits; 0 means no member.
    package let value: UInt64

    package init(_ value: UInt64) { self.value = value }

    /// Numeric order. Loops over members use it wherever their order has effects, so that each run can be repeated.
    package static func < (a: NodeID, b: NodeID) -> Bool { a.value < b.value }

    /// Hexadecimal.
    package var description: String { String(value, radix: 16) }
}

/// The number of an election; 0 before the first one.
package typealias Term = UInt64
/// A position in the log; the first entry has index 1.
package typealias LogIndex = UInt64

/// The term and index of a log entry.
package struct LogPosition: Hashable, Sendable, Comparable {
    package var term: Term
    package var index: LogIndex

    package init(term: Term, index: LogIndex) {
        self.term = term
        self.index = index
    }

    /// Whether a log that ends at `a` is less up to date than one that ends at `b` (Raft, section 5.4.1).
    package static func < (a: LogPosition, b: LogPosition) -> Bool { (a.term, a.index) < (b.term, b.index) }

    /// The position before the first entry.
    package static let zero = LogPosition(term: 0, index: 0)
}

/// One entry of the log.
package struct Entry: Hashable, Sendable {
    /// The content of an entry.
    package enum Content: Hashable, Sendable {
        /// Empty. A new leader starts its term with such an entry.
        case nothing
        /// A command of the state machine, opaque here.
        case command([UInt8])
        /// The members from this entry on.
        case members(Members)
    }
    /// The term of the leader that created the entry.
    package var term: Term
    package var index: LogIndex
    package var content: Content

    package init(term: Term, index: LogIndex, content: Content) {
        self.term = term
        self.index = index
        self.content = content
    }

    /// Approximate size on the wire and on disk, in bytes.
    package var size: Int {
        switch content {
        case .nothing: 32
        case .command(let bytes): 32 + bytes.count
        case .members(let members): 32 + 16 * (members.list.count + members.outgoing.count)
        }
    }

    package var position: LogPosition { LogPosition(term: term, index: index) }
}

/// State that a member must never lose, besides its log.
package struct HardState: Hashable, Sendable {
    /// The latest term that the member knows.
    package var term: Term
    /// The candidate that the member voted for in that term.
    package var vote: NodeID?
    /// Whether the disk is known to have lost votes or entries, and the member hasn't caught up with a leader since.
    package var isRestored: Bool

    /// Defaults to the state of a new member.
    package init(term: Term = 0, vote: NodeID? = nil, isRestored: Bool = false) {
        self.term = term
        self.vote = vote
        self.isRestored = isRestored
    }
}

/// The position and members of a snapshot. Its content belongs to the state machine.
package struct SnapshotInfo: Hashable, Sendable {
    /// The last entry that the snapshot contains.
    package var position: LogPosition
    /// The members as of that entry.
    package var members: Members

    package init(position: LogPosition, members: Members) {
        self.position = position
        self.members = members
    }
}

/// Limits and timeouts. The driver defines the length of a tick; the defaults assume 10 ms.
package struct RaftOptions: Sendable {
    /// Shortest election timeout, in ticks. Each timeout is random, between one and two times this value.
    package var electionTicks = 100
    package var heartbeatTicks = 10
    /// Bytes of entries in one message. A larger single entry is still sent.
    package var appendBytes = 256 << 10
    /// Messages with entries in flight to one member.
    package var inflightMessages = 64
    /// Bytes of entries in flight to one member.
    package var inflightBytes = 4 << 20
    /// Bytes of uncommitted entries on a leader. It refuses proposals beyond that.
    package var uncommittedBytes = 64 << 20
    /// Bytes of entries that a member with a stalled disk accepts. It falls behind after that.
    package var unwrittenBytes = 64 << 20
    /// Bytes of a snapshot in one message.
    package var chunkBytes = 256 << 10
    /// Applied entries kept in the log, for members that lag a little.
    package var trailingEntries: UInt64 = 5000
    /// Bytes of these entries. Large entries reduce their number.
    package var trailingBytes = 8 << 20
    /// Largest lag at which a joining member may become a voter, in entries.
    package var promotionLag: UInt64 = 64
    /// Ticks for which the lag must stay within that limit.
    package var promotionTicks = 50
    /// Bugs to switch on, so that tests can prove that they find them.
    package var faults: Set<Fault> = []

    package init() {}
}
