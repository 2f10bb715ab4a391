// SPDX-License-Identifier: Apache-2.0

/// Finds the hosts whose nodes were stopped and haven't come back.
///
/// Their tunnels aren't down for half a minute, because a stopped node's flows go on. But new connections need the node.
package struct StoppedHosts: Sendable {
    /// By host; monotonic nanoseconds.
    private var since: [String: UInt64] = [:]

    /// Time that a restart may take without moving clients to other members.
    private static let grace: UInt64 = 1_500_000_000

    package init() {}

    package mutating func update(_ view: PeerView, now: UInt64) -> Set<String> {
        let away = view.names { $0.tunnel == .unknown && $0.isLost }
        since = Dictionary(uniqueKeysWithValues: away.map { ($0, since[$0] ?? now) })
        return Set(since.filter { now - $0.value >= Self.grace }.keys)
    }
}
