// SPDX-License-Identifier: Apache-2.0
import Answers
import Gateway
import Store

/// Follows the BGP sessions of a host's routing daemons. Times are monotonic nanoseconds.
package struct SessionWatch: Sendable {
    /// The daemons without any established session. The sessions of a snippet aren't known.
    package private(set) var sessionless: Set<String> = []
    /// By alarm subject.
    private var downSince: [String: UInt64] = [:]

    /// Covers a daemon's start and a peer's usual connect delay.
    package static let grace: UInt64 = 7_000_000_000

    package init() {}

    /// Returns an alarm for each session that has been down for ``grace``.
    ///
    /// - Parameter statuses: by uplink.
    package mutating func update(_ statuses: [String: DaemonStatus], now: UInt64) -> [Alarm] {
        sessionless = Set(
            statuses.filter { _, status in
                !status.isRunning || !status.peers.isEmpty && !status.peers.contains { $0.state == "established" }
            }.keys)
        let before = exchange(&downSince, with: [:])
        var alarms: [Alarm] = []
        for (name, status) in statuses {
            for peer in status.peers where peer.state != "established" {
                let subject = "\(name) \(peer.address)"
                let since = before[subject] ?? now
                downSince[subject] = since
                guard now - since >= Self.grace else { continue }
                let owner = name == UplinkAnswer.underlay ? "the routed underlay" : "uplink \(name)"
                alarms.append(
                    Alarm(
                        .bgp, about: subject, "the BGP session of \(owner) with \(peer.address) is down",
                        remedy: "see selvage bgp status, and check the link and the peer"))
            }
        }
        return alarms
    }
}
