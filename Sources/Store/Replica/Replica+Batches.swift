// SPDX-License-Identifier: Apache-2.0
import Consensus
import NIOCore
import Synchronization

/// Changes on their way from any thread to the loop.
struct Inbox {
    private var waiting: [Submission] = []
    /// Whether the loop will look here without being woken.
    private var isWatched = false

    /// Returns whether the caller has to ``ring()``.
    mutating func add(_ submission: Submission) -> Bool {
        waiting.append(submission)
        return !isWatched
    }

    /// Returns whether the caller has to wake the loop.
    mutating func ring() -> Bool {
        if isWatched || waiting.isEmpty { return false }
        isWatched = true
        return true
    }

    mutating func take() -> [Submission] {
        defer { (waiting, isWatched) = ([], false) }
        return waiting
    }

    mutating func watch() { isWatched = true }
}

/// A leader replicates in rounds. Changes that arrive during a round form the next one, and share its messages and its writes to
/// all disks. They wait for a tick at most, so that a slow disk or network doesn't limit the rate.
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

    /// Begins a round now, or after the current one.
    func gather() {
        guard isInRound else { return proposeBatch() }
        isGathering = true
        wakeAtNextTick()
    }

    func proposeAfterRound() { if isGathering, !isInRound { proposeBatch() } }

    func proposeBatch() {
        isGathering = true
        for submission in inbox.withLock({ $0.take() }) { accept(submission) }
        isGathering = false
        guard !batch.isEmpty else { return }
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
