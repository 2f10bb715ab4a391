// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Consensus
import Datapath
import Diagnosis
import Doctor
import Endpoints
import Founding
import Gossip
import Linux
import Store
import Synchronization
import Topology
import Wire

/// Measures this host and its paths to all other nodes, for `selvage doctor`.
final class NodeExaminer: NodeService {
    private let replica: Replica
    private let agent: Agent
    private let rpc: PeerClient
    private let keys: TunnelKeyService
    private let identity: NodeDirectory.Identity
    private let configuration: NodeConfiguration
    /// Whether the node uses the userspace datapath because a tunnel module is missing. That has its own alarm.
    private let isFallback: Bool
    private let listener = ProbeListener()
    /// The examination in progress. Requests that come meanwhile share its result, which bounds probes and threads.
    private let current = Mutex<Task<HostFacts, Never>?>(nil)

    init(
        replica: Replica, agent: Agent, rpc: PeerClient, keys: TunnelKeyService, identity: NodeDirectory.Identity,
        configuration: NodeConfiguration, isFallback: Bool
    ) {
        self.isFallback = isFallback
        (self.replica, self.agent, self.rpc) = (replica, agent, rpc)
        (self.keys, self.identity, self.configuration) = (keys, identity, configuration)
    }

    /// Has a node of the cluster examine its host.
    func examine(_ node: NodeRecord) async throws -> HostFacts {
        if node.id == replica.id { return await examine() }
        do {
            // A short request first, so that a node that is down doesn't cost the time of a whole examination.
            _ = try await rpc.call(node.id, PeerCalls.listenForProbes, ProbeWatch.greeting)
            return try await rpc.call(node.id, PeerCalls.examine, ())
        } catch let error as StoreRefusal {
            throw APIError(502, "unreachable", "A node can't be reached", briefly(error))
        }
    }

    func examine() async -> HostFacts {
        let task = current.withLock { current in
            let task =
                current
                ?? Task {
                    defer { self.current.withLock { $0 = nil } }
                    return await measure()
                }
            current = task
            return task
        }
        return await task.value
    }

    func exchangeProbes(_ nonce: UInt64, with node: NodeRecord) throws -> ProbeAnswer {
        guard
            let tunnel = replica.state.topology.tunnels(from: agent.host, to: node.name).first(where: {
                $0.zone.name == "default"
            }),
            let theirs = splitAddress(node.peerAddress), let own = splitAddress(identity.peerAddress)
        else { throw APIError.notFound("a tunnel to \(node.name)") }
        let result = EncryptedPortCheck.exchange(nonce, with: tunnel.remote, peerPort: theirs.port, listener)
        return ProbeAnswer(
            host: agent.host, address: "\(tunnel.local)", peerPort: own.port, hasHeard: result.hasHeard,
            hasSent: result.hasSent)
    }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.examine) { [self] _, _ in await examine() }
        router.handle(PeerCalls.listenForProbes) { [listener] watch, _ in listener.hear(watch) }
    }

    private func measure() async -> HostFacts {
        let state = replica.state
        let port = splitAddress(identity.peerAddress)?.port ?? 0
        async let host = survey(state).measure()
        let paths = await destinations(state)
            .concurrentMap { [self] destination in
                await destination.examine(from: port, listener) { [self] watch in
                    guard let node = destination.node else {
                        throw StoreRefusal.unreachable(destination.name, LinkFailure("no ID"))
                    }
                    return try await rpc.call(node, PeerCalls.listenForProbes, watch)
                }
            }
        var facts = await host
        facts.paths = paths
        return facts
    }

    /// The other nodes, with what only a running node knows of the tunnels to them.
    private func destinations(_ state: ClusterState) -> [Destination] {
        let down = Set(agent.tunnels().filter { $0.state == .down }.map(\.remote))
        return Destination.others(than: agent.host, in: state, first: identity.peers).map { destination in
            var destination = destination
            for (index, tunnel) in destination.tunnels.enumerated() {
                guard let remote = IPAddress(tunnel.remote) else { continue }
                destination.tunnels[index].isDown = down.contains(remote)
                if tunnel.encryptedPort != nil {
                    destination.tunnels[index].remote = "\(keys.destination(for: remote))"
                }
            }
            return destination
        }
    }

    private func survey(_ state: ClusterState) async -> HostSurvey {
        let directory = configuration.directory
        var survey = HostSurvey(name: agent.host, stage: .running, directory: directory.path)
        survey.include(state.topology, peerAddress: identity.peerAddress)
        survey.hasRoutedUnderlay = configuration.underlay != nil
        survey.credentials = { (try directory.credential().certificate, try directory.authorities()) }
        survey.kernel = KernelFacts(
            hasOpenVSwitch: configuration.datapath == .userspace ? nil : isFallback || agent.datapath.kind == .kernel)
        survey.kernel?.hasConntrackZones = agent.datapath.tracker?.hasZones
        // A node that runs has its other ports.
        let lacksTunnel = await Blocking.run(seconds: 1) { [self] in agent.tunnelProblem != nil } ?? false
        survey.ports = HostSurvey.ports(
            peer: nil, api: nil, hasVXLAN: lacksTunnel && HostSurvey.hasVXLAN(agent.host, in: state.topology),
            vxlanPort: state.topology.tunnelPort)
        return survey
    }
}
