// SPDX-License-Identifier: Apache-2.0
import Consensus
import NIOCore
import Synchronization

/// Changes on their way from any thread to the loop.
struct Inbox {
    private var waiting: [Submission] = []
    /// Whether the loop will look here without being woken.
    private var isWatched = false
    /// The number of changes that are worth waking the loop.
    private var wanted = 0

    /// Returns whether the caller has to ``ring()``.
    mutating func add(_ submission: Submission) -> Bool {
        waiting.append(submission)
        return !isWatched && waiting.count >= wanted
    }

    /// Returns whether the caller has to wake the loop.
    mutating func ring() -> Bool {
        if isWatched || waiting.count < max(1, wanted) { return false }
        isWatched = true
        return true
    }

    mutating func take() -> [Submission] {
        defer { (waiting, isWatched, wanted) = ([], false, 0) }
        return waiting
    }

    mutating func watch() { isWatched = true }

    var count: Int { waiting.count }

    /// Has the loop woken when so many changes wait.
    mutating func ring(at count: Int) { (isWatched, wanted) = (false, count) }
}

/// The size that a round should have: half of the changes that were under way at once. Then one half of the clients is being
/// served while the other's changes are stored. Smaller rounds only add messages and writes, for which busy processors have no time.
struct RoundSize {
    /// With fewer changes under way, none waits for others.
    static let crowd = 8
    private var mostAtOnce = 0
    private var last = 0

    var wanted: Int { mostAtOnce < Self.crowd ? 0 : mostAtOnce / 2 }

    /// A round that had to begin with too few changes shows that clients have left.
    mutating func began(with count: Int) {
        if count < wanted { mostAtOnce = count }
        last = count
    }

    /// Only the first call for a round counts: later ones may see its clients again.
    mutating func ended(waiting: Int) {
        mostAtOnce = max(mostAtOnce, last + waiting)
        last = 0
    }
}

/// A leader replicates in rounds. Changes that arrive during a round form the next one, and share its messages and its writes to
/// all disks. They wait for two ticks at most, so that a slow disk or network doesn't limit the rate.
extension Replica {
    private var isInRound: Bool { stopReason == nil && raft.isReplicating }

    /// Adds a command to the next round.
    func enqueue(_ bytes: [UInt8], _ origin: Origin) {
        guard mayLog(bytes) else { return refused([origin], .unsupportedCommand) }
        batch.append((bytes, origin))
        guard !isGathering else { return }
        isGathering = true
        loop.execute { [self] in gather() }
    }

    /// Begins a round now, or as soon as it is due.
    func gather() {
        isGathering = true
        proposeAfterRound()
        if isGathering { wakeAtNextTick() }
    }

    /// Begins the next round, if the last one has ended and enough changes wait.
    func proposeAfterRound() {
        guard isGathering, !isInRound else { return }
        let isEnough = inbox.withLock { inbox in
            roundSize.ended(waiting: batch.count + inbox.count)
            let wanted = raft.status.role == .leader ? roundSize.wanted - batch.count : 0
            if inbox.count < wanted { inbox.ring(at: wanted) }
            return inbox.count >= wanted
        }
        if isEnough { proposeBatch() }
    }

    /// Begins a round, unless one has begun since the last tick.
    func proposeAtTick() {
        if !hasRoundInTick { proposeBatch() }
        hasRoundInTick = false
    }

    private func proposeBatch() {
        isGathering = true
        for submission in inbox.withLock({ $0.take() }) { accept(submission) }
        isGathering = false
        roundSize.began(with: batch.count)
        guard !batch.isEmpty else { return }
        hasRoundInTick = true
        let all = batch
        batch = []
        let number = nextNumber
        nextNumber += 1
        proposed[number] = all.map { $0.origin }
        step(.propose(all.map { $0.bytes }, number: number))
        if raft.status.role == .leader, all.contains(where: { if case .remote = $0.origin { true } else { false } }) {
            acknowledgedElsewhere.store(raft.last.index, ordering: .releasing)
            // The other node answers its client only when it learns of the commit.
            step(.announce)
        }
        guard isInRound else { return }
        isGathering = true
        inbox.withLock { $0.watch() }
    }

    private func accept(_ submission: Submission) {
        if let stopReason { return submission.answer.fail(.stopped(stopReason)) }
        if let full = alarms["disk"] {
            return submission.answer.fail(.refused(full, "free some space, then try again"))
        }
        submissions[submission.serial] = submission
        sendToLeader(submission.serial)
    }
}
