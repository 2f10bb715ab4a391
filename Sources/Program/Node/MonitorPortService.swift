// SPDX-License-Identifier: Apache-2.0
import Agent
import Consensus
import Endpoints
import Gossip
import HashTreeCollections
import Store
import Synchronization
import Topology

/// On the leader, gives each router that balances a monitored pool a port for health checks, on a host that answers.
///
/// Its changes wait for seconds when the majority is lost. So nothing that packets depend on may share its loop.
final class MonitorPortService: NodeService {
    private let context: NodeContext
    private let flowState: StateService
    private let peers: PeerWatch

    /// Interval at which the hosts of monitor ports are looked at.
    private static let interval = Duration.milliseconds(200)
    private static let pauseWithoutPools = Duration.seconds(1)

    init(_ context: NodeContext, _ flowState: StateService, _ peers: PeerWatch) {
        self.context = context
        self.flowState = flowState
        self.peers = peers
    }

    func run() async {
        var plan = MonitorPortPlan()
        while !Task.isCancelled {
            let isIdle = context.replica.state.topology.pools.isEmpty
            await Beat.next(isIdle ? Self.pauseWithoutPools : Self.interval)
            guard context.replica.agreement.role == .leader else {
                if plan.settled != nil || !plan.refused.isEmpty { context.alarms.clear(.monitorPorts) }
                plan = MonitorPortPlan()
                continue
            }
            if peers.view.isUndecided, !isIdle { continue }
            let state = context.replica.state
            let basis = MonitorPortPlan.Basis(revision: state.topology.revision, present: present(state))
            guard plan.isDue(basis, now: .now) else { continue }
            let due = plan.begin(state.topology.monitorChanges(present: basis.present), now: .now)
            var isWhole = await submit(due.map { $0 }) == nil
            // One refused change fails the whole transaction. Submit each by itself, so that other routers are still checked.
            if !isWhole, due.count > 0 {
                isWhole = true
                for change in due {
                    guard let reason = await submit([change]) else { continue }
                    if reason.isFinal {
                        plan.refuse(change.key, reason.text, now: .now)
                    } else {
                        isWhole = false
                    }
                }
            }
            plan.end(due.keys, settled: isWhole ? basis : nil)
            let first = plan.refused.min { $0.key < $1.key }
            context.alarms.set(
                .monitorPorts,
                first.map {
                    Alarm(
                        .monitorPorts, "members behind router \($0.key.device) are not checked: \($0.value.reason)",
                        remedy: "mend that; the leader keeps trying")
                })
        }
    }

    /// Submits port changes. Returns `nil` on success, otherwise the reason and whether it is final: a retry would fail, too.
    private func submit(_ changes: [(key: PortPath, value: Port?)]) async -> (text: String, isFinal: Bool)? {
        if changes.isEmpty { return nil }
        let outcome = await context.replica.write(from: .local) { draft in
            for (path, port) in changes.sorted(by: { $0.key < $1.key }) {
                if let port { draft.put(TopologyObject(port)) } else { draft.delete(.port(path)) }
            }
        }
        switch outcome {
        case .done:
            for case (let path, .exterior(let host, _)?) in changes.map({ ($0.key, $0.value?.attachment) }) {
                context.say("members behind router \(path.device) are checked from \(host)")
            }
            return nil
        case .refused(.rejected(_, let problems)):
            return (problems.first.map { "\($0.object) \($0.reason)" } ?? "it was refused", true)
        case .refused(let refusal): return ("\(refusal.error)", false)
        case .unknown: return ("\(StoreRefusal.unknownOutcome)", false)
        }
    }

    /// Hosts that can run checks: membership doesn't consider them dead, and their tunnels work.
    private func present(_ state: ClusterState) -> Set<String> {
        let view = peers.view
        // If only the leader's own tunnels are broken, the others know better.
        let connected = view.names { $0.standing?.hasTunnel == true }
        if view.isIsolated, !connected.isEmpty { return connected }
        let down = context.agent.reach().dead
        var present: Set<String> = [context.name]
        for record in state.nodes.values where record.id != context.replica.id && !down.contains(record.name) {
            let heard = flowState.membership.withLock { $0.state(of: PeerID(record.id.value))?.state }
            if let heard, heard <= .suspect { present.insert(record.name) }
        }
        // A node without tunnels reaches no member on another host.
        let forwarding = present.filter { state.topology.hosts[$0]?.tunnelAddresses.isEmpty == false }
        return forwarding.isEmpty ? present : forwarding
    }
}
