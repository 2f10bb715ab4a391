// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Encryption
import Gossip
import Linux
import Topology
import Wire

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
