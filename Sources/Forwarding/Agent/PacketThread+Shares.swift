// SPDX-License-Identifier: Apache-2.0
import Fabric
import Simulation
import Topology

extension PacketThread {
    /// The share that flows from a datapath port count against; `nil` for tunnels.
    func flowShare(of number: UInt32) -> FlowShare? {
        if let known = flowShares[number] { return known }
        guard case .exterior(let port)? = epoch.ingress(number) else { return nil }
        let tenant = epoch.fabric.path(port).device.tenant
        let limit = epoch.fabric.topology.limit(.flows, of: tenant).map(Int.init)
        flowShares[number] = FlowShare(tenant: shares[tenant], limit: limit)
        return flowShares[number]
    }

    /// Lets only cheap packets through while a port's tenant has used up its share of rule evaluation.
    @inline(never)
    func limitRuleSteps(at port: PortIndex) {
        if ruleDebts[epoch.fabric.path(port).device.tenant] ?? 0 > now + 100_000_000 {
            simulator.maxRuleSteps = AgentLimits.freeRuleSteps
        }
    }

    /// Charges the last simulation to that share.
    @inline(never)
    func chargeRuleSteps(at port: PortIndex) {
        guard simulator.maxRuleSteps == SimulationLimits.ruleSteps else { return }
        let tenant = epoch.fabric.path(port).device.tenant
        ruleDebts[tenant] =
            max(now, ruleDebts[tenant] ?? 0) + UInt64(simulator.lastRuleSteps) * 1_000_000_000
            / AgentLimits.ruleStepsPerSecond
    }

    /// Whether a tenant's rules may log one more line.
    func mayLog(for tenant: String) -> Bool {
        guard let limit = epoch.fabric.topology.limit(.logLines, of: tenant) else { return true }
        return shares[tenant].mayLog(perSecond: Int(limit), now: now)
    }
}
