// SPDX-License-Identifier: Apache-2.0

/// Decides when a host loses its announced addresses. Times are monotonic nanoseconds.
struct VIPLiveness {
    /// The time that a node may take to restart. Its host keeps forwarding open connections meanwhile.
    static let restartGrace: UInt64 = 10_000_000_000
    private static let silenceGrace: UInt64 = 1_000_000_000

    private(set) var lost: Set<String> = []
    /// Whether this host has no working tunnel, although others have.
    private(set) var lacksTunnels = false
    private var absences: [String: (since: UInt64, isRestart: Bool)] = [:]
    private var isolatedSince: UInt64?

    mutating func update(_ view: PeerView, now: UInt64) {
        let before = exchange(&absences, with: [:])
        for (name, peer) in view.peers where peer.isLost && (peer.contact == .stopped || peer.contact == .silent) {
            let isRestart = before[name]?.isRestart == true || peer.contact == .stopped || peer.tunnel == .unknown
            absences[name] = (before[name]?.since ?? now, isRestart)
        }
        lost = Set(
            absences.filter {
                lost.contains($0) || now - $1.since >= ($1.isRestart ? Self.restartGrace : Self.silenceGrace)
            }.keys)
        let isAlone = view.isIsolated && view.peers.values.contains { $0.standing?.hasTunnel == true }
        isolatedSince = isAlone ? isolatedSince ?? now : nil
        lacksTunnels = now - (isolatedSince ?? now) >= Self.restartGrace
    }

    /// A learner holds no elections, so it remembers a leader that is gone.
    func mayLackMajority(_ view: PeerView, leader: String?) -> Bool {
        guard let leader, !lost.contains(leader) else { return true }
        let voters = view.names(where: \.isVoter)
        return 2 * voters.intersection(lost).count >= voters.count + (view.isVoter ? 1 : 0)
    }
}
