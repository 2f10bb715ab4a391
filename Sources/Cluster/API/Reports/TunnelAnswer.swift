// SPDX-License-Identifier: Apache-2.0
import Agent
import Encryption
import Gossip
import Linux
import Topology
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
    /// Whether it neither sends nor accepts clear packets. Nodes before 0.4.0 have no such field.
    package var encrypted: Bool?
    /// `on` or `off`, while its zone is being switched to that.
    package var switching: String?
    /// Ages of the keys in use; `nil` without one.
    package var sendingKeySeconds: Double?
    package var receivingKeySeconds: Double?
    /// Sending keys that the node has got since its start.
    package var keyChanges: UInt64?
}

extension TunnelAnswer {
    package static func all(_ node: any ReportSource) -> [TunnelAnswer] {
        let statuses = node.tunnelKeys
        let topology = node.agent.topology
        return node.agent.tunnels().map { report in
            let keys = report.isEncrypted ? statuses[report.innerAddresses] : nil
            let switching = topology.tunnels(from: node.agent.host, to: report.host).first {
                $0.local == report.local && $0.remote == report.remote && $0.zone.afterNextStep != nil
            }
            return TunnelAnswer(
                host: report.host, encapsulation: report.encapsulation, local: "\(report.local)",
                remote: "\(report.remote)", state: report.state.rawValue, seconds: report.seconds,
                sinceMilliseconds: wallMilliseconds() &- UInt64(report.seconds * 1000), failures: report.failures,
                detectionSeconds: report.detectionSeconds, sent: report.sent,
                received: report.received, encrypted: report.isEncrypted && switching == nil,
                switching: switching.map { $0.zone.encrypts ? "on" : "off" },
                sendingKeySeconds: keys?.sendingAge.map { Double($0) / 1e9 },
                receivingKeySeconds: keys?.receivingAge.map { Double($0) / 1e9 }, keyChanges: keys?.changes)
        }
    }
}

extension TunnelReport {
    package var innerAddresses: InnerAddresses {
        InnerAddresses(local: local.innerTunnelAddress, remote: remote.innerTunnelAddress)
    }
}
