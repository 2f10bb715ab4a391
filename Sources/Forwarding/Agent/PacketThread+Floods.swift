// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import Simulation
import Wire

/// Tells a flood or scan from the few connections that rules refuse in any network. Pure: callers pass the time.
struct RefusalWatch {
    private var usual = EventBudget(perSecond: AgentLimits.refusalsPerSecond)
    private var inFlood = EventBudget(perSecond: AgentLimits.floodFlowsPerSecond)
    private var floodEnds: UInt64 = 0

    /// Notes a refused packet. Returns whether its connection gets a flow of its own.
    mutating func grantsFlow(now: UInt64) -> Bool {
        if !usual.take(now: now) { floodEnds = now &+ 1_000_000_000 }
        return now >= floodEnds || inFlood.take(now: now)
    }
}

/// Floods at closed ports. A flow that drops one connection is wasted if each packet has other ports.
///
/// SYNs then get a flow that matches only what the rules read. It isn't used otherwise, because it also drops the second SYN
/// of a simultaneous open. Other packets may be answers, so they are still decided one by one, but leave no flow.
extension PacketThread {
    /// Whether the last simulated packet is refused as part of a flood.
    func isOfFlood(at port: PortIndex) -> Bool {
        simulator.verdict.drop == .filtered && !simulator.verdict.connectionTags.isEmpty
            && !budgets.refusals[port, default: RefusalWatch()].grantsFlow(now: now)
    }

    /// Simulates a SYN for all that the same rules refuse; `nil` if there is no such flow.
    func generalRefusal(of key: FlowKey) -> Decision? {
        guard case .exterior(let port)? = epoch.ingress(key.inPort), !isArrival(key) else { return nil }
        let packet = SimulatedPacket(key)
        return simulator.simulateRefused(packet, at: port) ? decision(for: key) : nil
    }
}
