// SPDX-License-Identifier: Apache-2.0
import Agent
import Consensus
import Controllers
import FlowState
import Founding
import Gossip
import Linux
import Store
import Synchronization
import Topology
import Wire

/// Raises and ends the alarms about tunnels and datagrams, see ``PathAlarms``.
struct TunnelAlarmController: NodeService {
    let replica: Replica
    let agent: Agent
    let flowState: FlowStateService
    let keys: TunnelKeyService
    let peerAddress: String

    private static let recoveryNanoseconds: UInt64 = 2_000_000_000

    var controllers: [Controller] {
        [Controller("tunnel-alarms", every: .seconds(1), reconcile).with(initialDelay: .seconds(1))]
    }

    private func reconcile(_: inout Pass) async throws {
        // A node that has just stalled hasn't read what the others have sent meanwhile.
        let stalled = agent.stalls.duration(within: Self.recoveryNanoseconds, now: monotonicNanoseconds())
        guard stalled < Self.recoveryNanoseconds else { return }
        let state = replica.state
        let tunnels = Dictionary(grouping: agent.tunnels(), by: \.host)
        let streams = flowState.stream.statuses(now: monotonicNanoseconds())
        let nodes = Dictionary(state.nodes.values.map { ($0.name, $0) }) { first, _ in first }
        let raised = Set(replica.alarms.all.filter { $0.kind == .tunnels }.map(\.subject))
        // Their own alarm names the cause.
        let keyless = Set(replica.alarms.all.filter { $0.kind == .keys }.map(\.subject))
        let hasMoved = replica.alarms.all.contains { $0.kind == .address }
        let ownPort = splitAddress(peerAddress)?.port ?? 0
        let hasSecret = flowState.hasActiveSecret
        let callers =
            tunnels.values.joined().allSatisfy { $0.state == .up } ? [:] : try await replica.unreachableCallers()
        var ofTunnels = [PathAlarms.alarm(for: agent.narrowRoutes.withLock { $0 })]
        var ofDatagrams: [Alarm?] = []
        for host in Set(tunnels.keys).union(nodes.keys).sorted() where host != agent.host {
            let node = nodes[host]
            // A host may be declared long before it joins.
            if node == nil, state.topology.ports.bound(to: host).isEmpty { continue }
            var alarms = PathAlarms(
                host: host, tunnels: tunnels[host] ?? [], stream: node.flatMap { streams[PeerID($0.id.value)] })
            for (index, tunnel) in alarms.tunnels.enumerated() where tunnel.isEncrypted {
                alarms.tunnels[index].remote = keys.destination(for: tunnel.remote)
            }
            alarms.vxlanPort = agent.topology.tunnelPort
            alarms.encryptedPorts = Set([agent.encryptedPort, node?.encryptedPort].compactMap(\.self))
            if let node, let new = callers[node.id],
                let old = splitAddress(node.peerAddress).flatMap({ IPAddress($0.host) }), old != new
            {
                alarms.moved = (old, new)
            }
            if alarms.moved != nil || !keyless.contains(host) && !hasMoved || alarms.stream?.isAnswering != true {
                ofTunnels.append(alarms.tunnelAlarm(isRaised: raised.contains(host)))
            }
            guard let address = node.flatMap({ splitAddress($0.peerAddress) }) else { continue }
            ofDatagrams.append(alarms.datagramAlarm(ports: (ownPort, address.port), hasSecret: hasSecret))
        }
        replica.alarms.set(.tunnels, ofTunnels.compactMap(\.self))
        replica.alarms.set(.datagrams, ofDatagrams.compactMap(\.self))
    }
}
