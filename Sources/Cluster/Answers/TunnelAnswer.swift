// SPDX-License-Identifier: Apache-2.0

/// Status of a tunnel to another host.
package struct TunnelAnswer: Codable, Sendable {
    /// The remote host.
    package var host: String
    /// `gre` or `vxlan`.
    package var encapsulation: String
    /// This host's address.
    package var local: String
    package var remote: String
    /// `up`, `down`, or `unknown` before the first result.
    package var state: String
    /// Seconds since the last state change.
    package var seconds: Double
    /// Time of the last state change by the node's clock, in milliseconds since the Unix epoch.
    package var sinceMilliseconds: UInt64
    /// Number of times that the tunnel went down.
    package var failures: UInt64
    /// Seconds without a probe after which the tunnel counts as down. 0: the remote host never answered.
    package var detectionSeconds: Double
    /// Number of probes.
    package var sent: UInt64
    /// Number of probes.
    package var received: UInt64
    /// Whether it neither sends nor accepts clear packets.
    package var encrypted: Bool
    /// `on` or `off`, while its zone is being switched to that.
    package var switching: String?
    /// Ages of the keys in use; `nil` without one.
    package var sendingKeySeconds: Double?
    package var receivingKeySeconds: Double?
    /// Sending keys that the node has got since its start.
    package var keyChanges: UInt64?

    package init(
        host: String, encapsulation: String, local: String, remote: String, state: String, seconds: Double,
        sinceMilliseconds: UInt64, failures: UInt64, detectionSeconds: Double, sent: UInt64, received: UInt64,
        encrypted: Bool, switching: String? = nil, sendingKeySeconds: Double? = nil,
        receivingKeySeconds: Double? = nil, keyChanges: UInt64? = nil
    ) {
        self.host = host
        self.encapsulation = encapsulation
        self.local = local
        self.remote = remote
        self.state = state
        self.seconds = seconds
        self.sinceMilliseconds = sinceMilliseconds
        self.failures = failures
        self.detectionSeconds = detectionSeconds
        self.sent = sent
        self.received = received
        self.encrypted = encrypted
        self.switching = switching
        self.sendingKeySeconds = sendingKeySeconds
        self.receivingKeySeconds = receivingKeySeconds
        self.keyChanges = keyChanges
    }
}
