// SPDX-License-Identifier: Apache-2.0
import Consensus
import TestSupport

/// Disks that are restored from copies, within the assumptions that `Raft+Restore.swift` names.
extension World {
    struct Restore {
        var id: NodeID
        /// The disk that the copy has replaced.
        var lost: SimulatedDisk
        /// Whether the member is still down.
        var isUnderWay = true
        /// Whether the member may not know of its loss yet. It is kept from elections meanwhile.
        var isUntold: Bool
    }

    /// Copies a disk, or puts a copy back. Returns false if another fault is due.
    func copyOrRestore(_ victim: SimulatedNode) -> Bool {
        for node in nodes.values.sorted(by: { $0.id < $1.id }) {
            guard copies[node.id] == nil || Int.random(in: 0..<6, using: &faultRandom) == 0 else { continue }
            var copy = node.disk
            copy.losePower(survivors: 0)
            copies[node.id] = copy
        }
        // The only member, or two at once, could lose the last copies of an entry.
        guard nodes.count > 1, isRestoreOver, Int.random(in: 0..<3, using: &faultRandom) == 0,
            let copy = copies[victim.id]
        else { return false }
        count("restored disk")
        note("\(victim.id) gets its disk of entry \(copy.lastIndex) back")
        crash(victim)
        let isUntold = Bool.random(using: &faultRandom)
        restore = Restore(id: victim.id, lost: victim.disk, isUntold: isUntold)
        victim.disk = copy
        if !isUntold { victim.disk.markRestored() }
        invariants.restored(victim.id)
        // Longer than any message is under way.
        schedule(.endOfRestore, in: 350_000)
        return true
    }

    private var isRestoreOver: Bool {
        guard let restore else { return true }
        return !restore.isUnderWay && !restore.isUntold && nodes[restore.id]?.disk.hard.isRestored == false
    }

    func endRestore() {
        guard let id = restore?.id, let term = restore?.lost.hard.term, let node = nodes[id] else { return }
        // A term that only the lost disk had deposes no leader.
        let known = nodes.values.map { $0.raft?.status.term ?? $0.disk.hard.term }.max() ?? 0
        let isAnyLeft = nodes.values.compactMap { $0.raft?.status }.contains { status in
            status.role == .leader && status.term < min(term, known) || status.role == .candidate && status.term <= term
        }
        if isAnyLeft { return schedule(.endOfRestore, in: 50_000) }
        restore?.isUnderWay = false
        restart(id)
        if restore?.isUntold == true { schedule(.tellOfRestore(id, life: node.life), in: 300_000) }
    }

    /// Does what a node does when the others refuse its start number, unless it has caught up by itself.
    func tellOfRestore(_ id: NodeID, life: Int) {
        guard let node = nodes[id], let lost = restore?.lost else { return }
        restore?.isUntold = false
        let last = node.disk.entries.last?.position ?? node.disk.base.position
        let lostLast = lost.entries.last?.position ?? lost.base.position
        if node.life == life, last >= lostLast, last.term >= lost.hard.term { return count("restore without help") }
        crash(node)
        node.disk.markRestored()
        restart(id)
    }

    /// Whether a message belongs to an election, and concerns a member that may not know of its loss.
    func isWithheld(_ message: Message) -> Bool {
        guard let restore, restore.isUntold, message.from == restore.id || message.to == restore.id else {
            return false
        }
        switch message.body {
        case .preVote, .preVoteAnswer, .vote, .voteAnswer, .campaign: return true
        default: return false
        }
    }
}
