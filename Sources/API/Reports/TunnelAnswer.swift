// SPDX-License-Identifier: Apache-2.0
import Agent
import Gossip
import Linux
import Wire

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
}

extension TunnelAnswer {
    static func all(_ agent: Agent) -> [TunnelAnswer] {
        agent.tunnels().map { report in
            TunnelAnswer(
                host: report.host, encapsulation: report.encapsulation, local: "\(report.local)",
                remote: "\(report.remote)", state: report.state.rawValue, seconds: report.seconds,
                sinceMilliseconds: wallMilliseconds() &- UInt64(report.seconds * 1000), failures: report.failures,
                detectionSeconds: report.detectionSeconds, sent: report.sent,
                received: report.received)
        }
    }
}
