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

    /// Wakes the loop once `count` changes wait.
    mutating func ring(at count: Int) { (isWatched, wanted) = (false, count) }
}

/// The size that a round should have: half of the changes that were under way at once. Then half of the clients get their
/// answers while the changes of the others are stored. Smaller rounds cost more messages and disk writes for each change.
struct RoundSize {
    /// With fewer changes under way, none waits for others.
    static let crowd = 8
    /// The most changes that were in a round or waited at its end, since a round last began with too few.
    private var mostAtOnce = 0
    /// Changes in the current round; 0 after its end.
    private var last = 0

    var wanted: Int { mostAtOnce < Self.crowd ? 0 : mostAtOnce / 2 }

    /// A round that had to begin with too few changes shows that clients have left.
    mutating func began(with count: Int) {
        if count < wanted { mostAtOnce = count }
        last = count
    }

    /// The round is counted once: at later calls, its clients may be among those that wait.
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
        guard let bytes = loggable(bytes) else { return refused([origin], .unsupportedCommand) }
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
            let wanted = stopReason == nil && raft.status.role == .leader ? roundSize.wanted - batch.count : 0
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
        if let full = alarms.first(.disk) {
            return submission.answer.fail(.refused(full.cause, "free some space, then try again"))
        }
        // This node would forget the change in a restart, and may be unable to apply it.
        if let trouble = diskTrouble { return submission.answer.fail(.refused(trouble.cause, trouble.remedy)) }
        // The cluster must not record a start that the disk lacks: the next start would pass for a restore.
        guard logWriter.isStartStored else {
            return submission.answer.fail(.refused("this node's disk is stalled", "try again, or use another node"))
        }
        submissions[submission.serial] = submission
        sendToLeader(submission.serial)
    }
}
