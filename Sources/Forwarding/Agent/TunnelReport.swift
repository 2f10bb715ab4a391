// SPDX-License-Identifier: Apache-2.0
import Gossip
import Topology
import Wire

/// State of a tunnel to a host.
package struct TunnelReport: Sendable {
    package var host: String
    /// `gre` or `vxlan`.
    package var encapsulation: String
    package var local: IPAddress
    package var remote: IPAddress
    package var state: PathState
    /// Seconds since the state last changed.
    package var seconds: Double
    /// Number of times that it went down.
    package var failures: UInt64
    /// Seconds without an answer after which it counts as down; 0: it never answered.
    package var detectionSeconds: Double
    package var sent: UInt64
    package var received: UInt64
    package var underlayMTU: Int
    /// Seconds since a probe arrived; `nil`: none ever did.
    package var silenceSeconds: Double?
    /// Seconds for which small probes have arrived, but no full-size one; `nil` if the other end sends none.
    package var fullSizeSilenceSeconds: Double?
    package var isEncrypted = false
    /// Whether machines' packets use it. While encryption is switched, a second tunnel is only probed.
    package var carries = true
    /// Seconds for which this node has run since the tunnel was last up, or was created; 0 while it is up.
    package var outageSeconds = 0.0

    /// Whether the outage is long enough for an alarm. That comes before the confirmation of a failure, because
    /// `selvage status` has to report one within ten seconds.
    package var warrantsAlarm: Bool { outageSeconds >= 5 }
}

extension TunnelReport {
    init(
        host: String, _ status: PathMonitor<TunnelPath>.Status, underlayMTU: Int, received lastReceived: UInt64?,
        fullSize: FullSizeWatch?, now: UInt64
    ) {
        func age(_ time: UInt64) -> Double { now > time ? Double(now - time) / 1e9 : 0 }
        self.host = host
        isEncrypted = status.path.end.encapsulation == .esp
        encapsulation = (isEncrypted ? .vxlan : status.path.end.encapsulation).rawValue
        local = status.path.end.local
        remote = status.path.remote
        state = status.state
        seconds = age(status.since)
        outageSeconds = Double(status.outage) / 1e9
        failures = status.failures
        detectionSeconds = Double(status.detectionTime) / 1e9
        sent = status.sent
        received = status.received
        self.underlayMTU = underlayMTU
        silenceSeconds = lastReceived.map(age)
        fullSizeSilenceSeconds = fullSize.map { Double($0.silence) / 1e9 }
    }
}
