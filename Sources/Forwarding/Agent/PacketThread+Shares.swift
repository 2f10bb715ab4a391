// SPDX-License-Identifier: Apache-2.0
import Fabric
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

    /// Whether a tenant's rules may log one more line.
    func mayLog(for tenant: String) -> Bool {
        guard let limit = epoch.fabric.topology.limit(.logLines, of: tenant) else { return true }
        return shares[tenant].mayLog(perSecond: Int(limit), now: now)
    }
}
