// SPDX-License-Identifier: Apache-2.0
import Wire

/// Like packets that hosts have seen.
package struct Sighting: Codable, Sendable {
    /// The fields that the packets share. Absent fields differ, or aren't the caller's to see.
    package struct Packets: Codable, Sendable, Hashable {
        /// The host where they came in.
        package var host: String?
        package var from: String?
        /// The port that they left by, or were dropped at.
        package var to: String?
        package var source: String?
        package var destination: String?
        package var `protocol`: String?
        package var port: UInt16?
        /// `passed` or `dropped`.
        package var verdict: String
        package var reason: String?
        package var rule: String?
        /// Whether a flood left no room for their addresses.
        package var isSummary: Bool
        /// The origins of the two ports, and of the VIP that the sender addressed.
        package var fromOrigin: String?
        package var toOrigin: String?
        package var vipOrigin: String?
        /// The origins of the policies that allowed the packets, or that didn't.
        package var policies: [String]?
        /// The rules of ClusterNetworkPolicies among them, by the policy's origin.
        package var policyRules: [String: String]?
        /// A DNS name for which the sender has resolved the destination.
        package var domain: String?
        /// The name in a DNS query that the sender's security groups have blocked.
        package var query: String?
        /// The program that manages the rule.
        package var ruleOwner: String?
        /// In the view `map`: the nodes that the two ports belong to, such as `group:shop/web`.
        package var fromRole: String?
        package var toRole: String?

        package init(
            host: String? = nil, from: String? = nil, to: String? = nil, source: String? = nil,
            destination: String? = nil, protocol: String? = nil, port: UInt16? = nil, verdict: String,
            reason: String? = nil, rule: String? = nil, isSummary: Bool
        ) {
            self.host = host
            self.from = from
            self.to = to
            self.source = source
            self.destination = destination
            self.protocol = `protocol`
            self.port = port
            self.verdict = verdict
            self.reason = reason
            self.rule = rule
            self.isSummary = isSummary
        }
    }

    /// In the view `live`: the same for as long as the sums grow.
    package var id: String?
    package var what: Packets
    /// Milliseconds since the Unix epoch.
    package var first: UInt64
    package var last: UInt64
    package var amount: Amount

    package init(id: String? = nil, what: Packets, first: UInt64, last: UInt64, amount: Amount) {
        self.id = id
        self.what = what
        self.first = first
        self.last = last
        self.amount = amount
    }
}

/// The traffic of the last minutes.
package struct ObserveAnswer: Codable, Sendable {
    /// Oldest first; in the view `top`, those with the most bytes first.
    package var items: [Sighting]
    /// Packets for which the hosts or this answer had no room.
    package var leftOut: UInt64
    /// Hosts that didn't answer.
    package var silent: [String]

    package init(items: [Sighting], leftOut: UInt64, silent: [String] = []) {
        self.items = items
        self.leftOut = leftOut
        self.silent = silent
    }
}
