// SPDX-License-Identifier: Apache-2.0
import Consensus
import NIOCore

/// The order in which connections are opened: among voters first, then to and from the leader, then all others.
extension PeerTransport {
    struct LaneID: Hashable {
        let node: NodeID
        let index: Int
    }

    /// Smaller clusters open all their connections at once.
    private static let minNodesForQueue = 9

    /// Elections and commits need the connections among voters, so those neither queue nor back off for long.
    func isQueued(_ node: NodeID) -> Bool {
        names.count >= Self.minNodesForQueue && !(isVoter && voters.contains(node))
    }

    func enqueue(_ lane: LaneID) {
        handshakes.add(lane)
        startHandshakes()
    }

    func handshakeEnded(_ lane: LaneID, isComplete: Bool) {
        if isComplete {
            handshakes.completed(lane, now: NIODeadline.now().uptimeNanoseconds)
        } else {
            handshakes.failed(lane)
        }
        startHandshakes()
    }

    /// Makes the connections to a Raft message's receiver urgent.
    func prioritize(_ message: Message) {
        var isNews = raftPeers.insert(message.to).inserted
        switch message.body {
        case .heartbeat, .heartbeatAnswer: isNews = handshakes.noteLeader() || isNews
        default: break
        }
        if isNews { startHandshakes() }
    }

    private func startHandshakes() {
        let now = NIODeadline.now().uptimeNanoseconds
        while let lane = handshakes.next(now: now, isUrgent: { [raftPeers] in raftPeers.contains($0.node) }) {
            links[lane.node]?.openQueued(lane.index)
        }
        handshakeTimer?.cancel()
        handshakeTimer = handshakes.deadline(now: now).map { deadline in
            loop.assumeIsolated().scheduleTask(deadline: .uptimeNanoseconds(deadline)) { [weak self] in
                self?.startHandshakes()
            }
        }
    }
}
