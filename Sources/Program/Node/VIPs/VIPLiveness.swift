// SPDX-License-Identifier: Apache-2.0

/// Decides when a host loses its announced addresses. Times are monotonic nanoseconds.
package struct VIPLiveness {
    /// The time that a node may take to restart. Its host keeps forwarding open connections meanwhile.
    static let restartGrace: UInt64 = 10_000_000_000
    /// With the detection before it and the election after it, a VIP moves within two seconds.
    private static let silenceGrace: UInt64 = 600_000_000

    package private(set) var lost: Set<String> = []
    /// Whether this host has no working tunnel, although others have.
    private(set) var lacksTunnels = false
    private var absences: [String: (since: UInt64, isRestart: Bool)] = [:]
    private var isolatedSince: UInt64?

    package init() {}

    package mutating func update(_ view: PeerView, now: UInt64) {
        let before = exchange(&absences, with: [:])
        for (name, peer) in view.peers where peer.isLost && (peer.contact == .stopped || peer.contact == .silent) {
            // Only a running host refuses connections, so the grace for a restart ends when the host goes silent.
            absences[name] = (before[name]?.since ?? now, isRestart: peer.contact == .stopped)
        }
        lost = Set(
            absences.filter {
                lost.contains($0) || now - $1.since >= ($1.isRestart ? Self.restartGrace : Self.silenceGrace)
            }.keys)
        let isAlone = view.isIsolated && view.peers.values.contains { $0.standing?.hasTunnel == true }
        isolatedSince = isAlone ? isolatedSince ?? now : nil
        lacksTunnels = now - (isolatedSince ?? now) >= Self.restartGrace
    }

    /// Raft takes a while to forget a leader that is gone.
    func mayLackMajority(_ view: PeerView, leader: String?) -> Bool {
        guard let leader, !lost.contains(leader) else { return true }
        let voters = view.names(where: \.isVoter)
        return 2 * voters.intersection(lost).count >= voters.count + (view.isVoter ? 1 : 0)
    }
}
