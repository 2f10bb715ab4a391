// SPDX-License-Identifier: Apache-2.0

/// An installed flow.
package struct FlowAnswer: Codable, Sendable {
    /// Pairs of field and value.
    package var match: [[String]]
    /// The ingress port, or `tunnel`.
    package var ingress: String
    /// Description of the flow's actions.
    package var actions: String
    /// The reason why packets are dropped. `nil` if they aren't.
    package var reason: String?
    package var packets: UInt64
    package var bytes: UInt64
    /// Seconds since the flow was installed.
    package var ageSeconds: Double
    /// Seconds since the last packet. `nil`: none yet.
    package var idleSeconds: Double?
    /// Whether the flow was installed in advance, for packets from tunnels.
    package var isStanding: Bool

    package init(
        match: [[String]], ingress: String, actions: String, reason: String? = nil, packets: UInt64, bytes: UInt64,
        ageSeconds: Double, idleSeconds: Double? = nil, isStanding: Bool
    ) {
        self.match = match
        self.ingress = ingress
        self.actions = actions
        self.reason = reason
        self.packets = packets
        self.bytes = bytes
        self.ageSeconds = ageSeconds
        self.idleSeconds = idleSeconds
        self.isStanding = isStanding
    }
}
