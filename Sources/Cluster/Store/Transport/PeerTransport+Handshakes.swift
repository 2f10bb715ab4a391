// SPDX-License-Identifier: Apache-2.0
import Consensus
import NIOCore

/// The order in which connections are opened: voters first.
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

    func enqueue(_ lane: LaneID, isRetry: Bool) {
        handshakes.add(lane, isUrgent: !isRetry && (isVoter || voters.contains(lane.node)))
        startHandshakes()
    }

    func handshakeEnded(_ lane: LaneID) {
        handshakes.ended(lane)
        startHandshakes()
    }

    private func startHandshakes() {
        while let lane = handshakes.next(now: NIODeadline.now().uptimeNanoseconds) {
            links[lane.node]?.openQueued(lane.index)
        }
        handshakeTimer?.cancel()
        handshakeTimer = handshakes.deadline.map { deadline in
            loop.assumeIsolated().scheduleTask(deadline: .uptimeNanoseconds(deadline)) { [weak self] in
                self?.startHandshakes()
            }
        }
    }
}
