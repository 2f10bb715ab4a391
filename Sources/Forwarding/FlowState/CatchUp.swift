// SPDX-License-Identifier: Apache-2.0
import Gossip

/// The comparisons of tables after a host's start. Until then, other hosts may know state that it lacks. Times are monotonic
/// nanoseconds.
struct CatchUp {
    /// Time after the first comparison for which the others are awaited. Their hosts may be down.
    static let patience: UInt64 = 1_000_000_000
    private var uncompared: Set<PeerID> = []
    /// The end of the wait for `uncompared`; `nil` before the first comparison.
    private var end: UInt64?

    /// Whether the host has compared its tables with one other. Before that it leases no addresses, and calls no state unknown.
    var isCaughtUp: Bool { end != nil }

    /// Whether the host may translate an unknown connection from its middle on. A connection that began just before its restart
    /// may be known to a single other host, and would break with another port.
    func mayPickUp(now: UInt64) -> Bool { end.map { uncompared.isEmpty || now >= $0 } ?? false }

    func hasCompared(_ peer: PeerID) -> Bool { !uncompared.contains(peer) }

    mutating func setPeers(_ peers: Set<PeerID>) { uncompared = isCaughtUp ? uncompared.intersection(peers) : peers }

    mutating func compared(_ peer: PeerID, now: UInt64) {
        uncompared.remove(peer)
        if end == nil { end = now + Self.patience }
    }

    mutating func giveUp() { end = 0 }
}
