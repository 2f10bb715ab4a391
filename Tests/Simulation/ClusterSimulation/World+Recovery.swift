// SPDX-License-Identifier: Apache-2.0
import Consensus
import TestSupport

/// An operator recovers the cluster on any member, at any time. The survivors may be ahead of it, behind it or off. The members
/// that were declared lost keep running, and may be a majority.
extension World {
    struct Recovery {
        var id: NodeID
        var lost: Set<NodeID>
    }

    /// Clients use other registers after a recovery, because it may lose writes of before.
    var firstKey: UInt64 { recovery == nil ? 0 : SimulatedClient.keys }

    func beginRecovery(on node: SimulatedNode) {
        guard recovery == nil, now > 1_000_000, node.applied > 0 else { return }
        let lost = nodes.keys.sorted().filter { $0 != node.id && Bool.random(using: &faultRandom) }
        recovery = Recovery(id: node.id, lost: Set(lost))
        count("recovery")
        note("\(node.id) is to recover without \(lost)")
        for survivor in nodes.values where survivor.id != node.id && !lost.contains(survivor.id) {
            let kind = survivor.raft == nil ? "off" : survivor.applied > node.disk.lastIndex ? "ahead" : "not ahead"
            count("survivor that is \(kind)")
        }
        for client in clients.indices { clients[client].giveUp(self) }
        continueRecovery()
    }

    /// Repeats a recovery that a crash has undone. After it, adds the survivors again, as a node does.
    func continueRecovery() {
        guard let recovery, let first = nodes[recovery.id] else { return }
        guard first.disk.base.position.term >= Raft.generationTerms else { return first.recover(self) }
        for node in nodes.values.sorted(by: { $0.id < $1.id }) where node.isRecovered && node.pausedUntil <= now {
            guard var members = node.raft?.members, node.raft?.status.role == .leader else { continue }
            let missing = survivors.filter { members.role(of: $0) == nil }
            for id in missing { members.set(id, .joining) }
            if !missing.isEmpty { node.step(.change(members.list, number: node.nextNumber()), self) }
        }
    }

    var survivors: [NodeID] { recovery.map { Set(nodes.keys).subtracting($0.lost).sorted() } ?? [] }

    /// A node refuses the connections of lost members once its state says that they were removed.
    func isRefused(_ message: Message, by node: SimulatedNode) -> Bool {
        recovery?.lost.contains(message.from) == true && node.isRecovered
    }
}
