// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Fabric
import Reachability
import Topology
import Wire

/// Adds origins and DNS names to observed packets. It uses today's topology, so deleted pods have only their ports' names.
struct SightingOrigins {
    private struct Listener: Hashable {
        var tenant: String
        /// `nil` for an entry address.
        var address: IPAddress?
        var ipProtocol: UInt8?
        var port: UInt16?
    }

    private let topology: Topology
    private let viewer: String?
    private let names: (IPAddress, PortPath) -> [String]
    private var vips: [Listener: DevicePath] = [:]

    init(_ agent: Agent, for viewer: String?) {
        (topology, names, self.viewer) = (agent.topology, agent.nameLookup(), viewer)
        for vip in topology.vips.values where viewer ?? vip.path.tenant == vip.path.tenant {
            let (tenant, number) = (vip.path.tenant, vip.transport.number)
            for address in vip.addresses {
                vips[Listener(tenant: tenant, address: address, ipProtocol: number, port: vip.port)] = vip.path
            }
            if vip.isPublished { vips[Listener(tenant: tenant, ipProtocol: number, port: vip.entryPort)] = vip.path }
        }
    }

    /// - Parameter packets: without what the viewer mustn't see.
    func adding(to packets: Sighting.Packets, _ entry: TrafficLog.Entry) -> Sighting.Packets {
        var what = packets
        let (fate, pattern) = (entry.fate, entry.pattern)
        if what.from != nil { what.fromOrigin = fate.from.flatMap { topology.ports[$0] }?.ownership.origin }
        if what.to != nil { what.toOrigin = fate.to.flatMap { topology.ports[$0] }?.ownership.origin }
        if !vips.isEmpty, let from = fate.from, let address = pattern.destination {
            let isEntry = topology.routers[from.device]?.translation.vipEntries.contains(address) == true
            let listener = Listener(
                tenant: from.device.tenant, address: isEntry ? nil : address, ipProtocol: pattern.ipProtocol,
                port: pattern.port)
            // The client knows nothing of the entry port.
            if let vip = vips[listener].flatMap({ topology.vips[$0] }) {
                (what.vipOrigin, what.port) = (vip.ownership.origin, vip.port)
            }
        }
        let stop = fate.drop == nil ? nil : fate.to.flatMap { topology.ports[$0] }
        let deciding = fate.drop == nil ? fate.rules : fate.decidingRule.map { [$0] } ?? []
        var policies: [String] = []
        for rule in deciding where viewer ?? rule.tenant == rule.tenant {
            guard let chain = topology.generatedChain(of: rule) else { continue }
            let own = chain.policies(behind: rule.rule, droppedAt: stop)
            policies += own
            if chain.isPolicyTier, let policy = own.first {
                let name = chain.displayName(ofRule: rule.rule)
                what.policyRules = (what.policyRules ?? [:]).merging([policy: name]) { first, _ in first }
            }
        }
        if what.from != nil, let from = fate.from {
            what.query = pattern.blockedName
            what.domain = pattern.destination.flatMap { names($0, from).first }
        }
        if !policies.isEmpty { what.policies = Set(policies).sorted() }
        if what.rule != nil, let list = fate.decidingRule?.listName {
            if list.kind == .chain { what.ruleOwner = topology.chains[list.path]?.manager }
            if list.kind == .securityGroup { what.ruleOwner = topology.securityGroups[list.path]?.manager }
        }
        return what
    }
}
