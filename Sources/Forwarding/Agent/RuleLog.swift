// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Simulation
import Topology
import Wire

/// A log line that a rule requested for the first packet of a flow.
package struct RuleLog: Sendable {
    /// The chain, and with it the tenant.
    package var chain: DevicePath
    package var rule: String
    /// The ingress port.
    package var port: PortPath
    /// The packet's addresses: `tcp 10.0.0.1:1025 > 10.0.0.2:80`, or the frame's EtherType and MACs.
    package var packet: String
    /// `forward`, or the reason why the packet was dropped.
    package var verdict: String
}

extension PacketThread {
    private static func describe(_ key: FlowKey) -> String {
        switch key.etherType {
        case EtherType.ipv4, EtherType.ipv6:
            let hasPorts = [IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp].contains(key.ipProtocol)
            return ConnectionTuple(
                source: key.ipSource, destination: key.ipDestination, sourcePort: hasPorts ? key.sourcePort : 0,
                destinationPort: hasPorts ? key.destinationPort : 0, ipProtocol: key.ipProtocol
            ).description
        case EtherType.arp: return "arp \(key.ipSource) > \(key.ipDestination)"
        default: return "\(EtherType.name(of: key.etherType)) \(key.etherSource) > \(key.etherDestination)"
        }
    }

    /// Writes the log lines of matched rules, within the rate limits of each rule and of its tenant.
    func log(_ verdict: borrowing Verdict, _ key: FlowKey, at port: PortIndex) {
        for reference in verdict.logs {
            guard
                budgets.logLines[reference, default: EventBudget(perSecond: AgentLimits.logsPerRule)].take(now: now),
                let place = epoch.fabric.rule(reference)
            else {
                counters.unlogged &+= 1
                continue
            }
            guard mayLog(for: place.chain.tenant) else {
                counters.overLogShare &+= 1
                continue
            }
            counters.logged &+= 1
            logRule(
                RuleLog(
                    chain: place.chain, rule: place.id, port: epoch.fabric.path(port),
                    packet: Self.describe(key),
                    verdict: verdict.drop?.rawValue ?? "forward"))
        }
    }
}
