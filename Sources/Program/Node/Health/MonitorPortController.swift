// SPDX-License-Identifier: Apache-2.0
import Agent
import Consensus
import Controllers
import Endpoints
import Gossip
import HashTreeCollections
import Log
import Store
import Synchronization
import Topology

/// On the leader, gives each router that balances a monitored pool a port for health checks, on a host that answers.
struct MonitorPortController: NodeService, Reconciler {
    let replica: Replica
    /// The hosts that can run health checks; `nil` while that is unknown.
    let candidates: @Sendable (ClusterState) -> Set<String>?
    var plan = MonitorPortPlan()

    var controllers: [Controller] {
        [Controller("monitor-ports", scope: .leader(clearing: .monitorPorts), reconciler: self)]
    }

    mutating func reconcile(_ pass: inout Pass) async throws {
        let state = replica.state
        pass.period = state.topology.pools.isEmpty ? .seconds(1) : .milliseconds(200)
        guard let present = candidates(state) else { return }
        let basis = MonitorPortPlan.Basis(revision: state.topology.revision, present: present)
        guard plan.isDue(basis, now: pass.now) else { return }
        let due = plan.begin(state.topology.monitorChanges(present: basis.present), now: pass.now)
        var isWhole = await submit(due.map { $0 }) == nil
        // One refused change fails the whole transaction. Submit each by itself, so that other routers are still checked.
        if !isWhole, due.count > 0 {
            isWhole = true
            for change in due {
                guard let reason = await submit([change]) else { continue }
                if reason.isFinal {
                    plan.refuse(change.key, reason.text, now: pass.now)
                } else {
                    isWhole = false
                }
            }
        }
        plan.end(due.keys, settled: isWhole ? basis : nil)
        let first = plan.refused.min { $0.key < $1.key }
        replica.alarms.set(
            .monitorPorts,
            first.map {
                Alarm(
                    .monitorPorts, "members behind router \($0.key.device) are not checked: \($0.value.reason)",
                    remedy: "fix the cause; the leader keeps retrying")
            })
    }

    /// Submits port changes. Returns `nil` on success, otherwise the reason and whether it is final: a retry would fail, too.
    private func submit(_ changes: [(key: PortPath, value: Port?)]) async -> (text: String, isFinal: Bool)? {
        if changes.isEmpty { return nil }
        let outcome = await replica.write(from: .local) { draft in
            try Task.checkCancellation()
            for (path, port) in changes.sorted(by: { $0.key < $1.key }) {
                if let port { draft.put(TopologyObject(port)) } else { draft.delete(.port(path)) }
            }
        }
        switch outcome {
        case .done:
            for case (let path, .exterior(let host, _)?) in changes.map({ ($0.key, $0.value?.attachment) }) {
                Log.health.info(
                    "health checks assigned",
                    metadata: ["tenant": "\(path.device.tenant)", "router": "\(path.device)", "host": "\(host)"])
            }
            return nil
        case .refused(.rejected(_, let problems)):
            return (problems.first.map { "\($0.object) \($0.reason)" } ?? "it was refused", true)
        case .refused(let refusal): return ("\(refusal.error)", false)
        case .unknown: return ("\(StoreRefusal.unknownOutcome)", false)
        }
    }

}

extension PeerMonitor {
    /// Hosts that can run checks: their node runs, and their tunnels haven't failed. Drained hosts come last.
    ///
    /// A suspected host keeps its monitor ports, because the other hosts stand in for it meanwhile (``CheckScope``).
    func healthCheckHosts(_ state: ClusterState, _ flowState: FlowStateService) -> Set<String>? {
        let view = view
        if view.isUndecided, !state.topology.pools.isEmpty { return nil }
        let down = agent.reach().dead
        let suspected = down.filter { agent.isSuspected(host: $0) && view.peers[$0]?.contact != .stopped }
        // If only the leader's own tunnels are broken, the others know better.
        let connected = view.names { $0.standing?.hasTunnel == true }
        if view.isIsolated, suspected.isEmpty, !connected.isEmpty { return connected }
        var present = suspected.union([agent.host])
        for record in state.nodes.values where record.id != replica.id && !down.contains(record.name) {
            // After a pause, the tunnel is up before membership has revived the node.
            let heard = flowState.membership.withLock { $0.state(of: PeerID(record.id.value))?.state } ?? .dead
            if view.peers[record.name]?.tunnel == .up || heard <= .suspect { present.insert(record.name) }
        }
        // A node without tunnels reaches no member on another host.
        let forwarding = present.filter { state.topology.hosts[$0]?.tunnelAddresses.isEmpty == false }
        return [forwarding.filter { !state.topology.isDrained($0) }, forwarding].first { !$0.isEmpty } ?? present
    }
}
