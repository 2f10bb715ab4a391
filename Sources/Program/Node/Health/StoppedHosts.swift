// SPDX-License-Identifier: Apache-2.0
import Gossip

/// Finds the hosts whose nodes were stopped and haven't come back.
///
/// Their tunnels aren't down for half a minute, because a stopped node's flows go on. But new connections need the node.
package struct StoppedHosts: Sendable {
    /// The hosts that get no new connections, and those among them that also lose their clients' affinity.
    package typealias Finding = (all: Set<String>, forLong: Set<String>)

    /// By host; monotonic nanoseconds.
    private var since: [String: UInt64] = [:]

    /// Time that a restart may take without sending new clients to other members.
    private static let grace: UInt64 = 1_500_000_000

    package init() {}

    package mutating func update(_ view: PeerView, now: UInt64) -> Finding {
        let away = view.names { $0.tunnel == .unknown && $0.isLost }
        since = Dictionary(uniqueKeysWithValues: away.map { ($0, since[$0] ?? now) })
        func hosts(awayFor time: UInt64) -> Set<String> { Set(since.filter { now - $0.value >= time }.keys) }
        return (hosts(awayFor: Self.grace), hosts(awayFor: PathMonitor<Int>.confirmationTime))
    }
}
