// SPDX-License-Identifier: Apache-2.0

/// A leader's view of the log of another member.
struct Progress: Sendable {
    enum Mode: Sendable, Equatable {
        /// The matching part of the log is unknown: send one message at a time.
        case probe
        /// The logs match: send messages without waiting for answers.
        case replicate
        /// The member receives a snapshot, from byte `next` on. The info is `nil` until the state machine has opened one.
        case snapshot(SnapshotInfo?, next: UInt64)
    }
    var mode = Mode.probe
    /// The member's log is durable and matches the leader's up to this index.
    var match: LogIndex = 0
    /// The next entry to send. Always greater than `match`.
    var next: LogIndex
    /// The last commit index that was announced ahead of the regular heartbeats.
    var notifiedCommit: LogIndex = 0
    /// The last commit index that went with entries.
    var carriedCommit: LogIndex = 0
    /// Last index and size in bytes of each message in flight.
    var inflight: [(last: LogIndex, bytes: Int)] = []
    var inflightBytes = 0
    /// Whether a probe or a snapshot chunk is unanswered. Answers to heartbeats end the wait, in case a message was lost.
    var isWaiting = false
    /// Whether the member was heard since the last quorum check.
    var isActive = true
    /// Ticks since the member was heard.
    var silence = 0
    /// The latest heartbeat round that the member answered.
    var round: UInt64 = 0
    /// Heartbeats that the member answered since `match` last grew.
    var beatsWithoutProgress = 0
    /// Ticks since an answer last counted in `beatsWithoutProgress`.
    var ticksSinceBeat = 0
    /// Consecutive ticks for which the member was close enough to become a voter.
    var closeTicks = 0

    init(next: LogIndex) { self.next = next }

    mutating func tick() {
        silence += 1
        ticksSinceBeat += 1
    }

    mutating func becomeProbe(leaks: Bool) { become(.probe, leaks) }

    mutating func becomeReplicate(leaks: Bool) { become(.replicate, leaks) }

    private mutating func become(_ mode: Mode, _ leaks: Bool) {
        self.mode = mode
        next = match + 1
        isWaiting = false
        inflight.removeAll()
        if !leaks { inflightBytes = 0 }
    }

    mutating func sent(last: LogIndex, bytes: Int) {
        inflight.append((last, bytes))
        inflightBytes += bytes
        next = last + 1
    }

    /// Removes messages from those in flight, up to the acknowledged index.
    mutating func acknowledged(_ index: LogIndex, leaks: Bool) {
        while let first = inflight.first, first.last <= index {
            if !leaks { inflightBytes -= first.bytes }
            inflight.removeFirst()
        }
    }
}
