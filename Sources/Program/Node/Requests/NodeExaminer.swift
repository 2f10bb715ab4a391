// SPDX-License-Identifier: Apache-2.0
import Agent
import Consensus
import Datapath
import Diagnosis
import Doctor
import Endpoints
import FoundationEssentials
import Founding
import Gossip
import Linux
import Store
import Synchronization
import Wire

/// Measures this host and its paths to all other nodes, for `selvage doctor`.
final class NodeExaminer: Sendable {
    private let context: NodeContext
    private let keys: KeyService
    private let listener = ProbeListener()
    /// The examination in progress. Requests that come meanwhile share its result, which bounds probes and threads.
    private let current = Mutex<Task<HostFacts, Never>?>(nil)

    init(_ context: NodeContext, _ keys: KeyService) {
        self.context = context
        self.keys = keys
    }

    /// Has a node of the cluster examine its host.
    func examine(_ node: NodeRecord) async throws -> HostFacts {
        if node.id == context.replica.id { return await examine() }
        do {
            // A short request first, so that a node that is down doesn't cost the time of a whole examination.
            _ = try await ask(node.id, toHear: ProbeWatch.greeting)
            let seconds = DoctorLimits.examinationSeconds
            return try JSONDecoder().decode(
                HostFacts.self, from: Data(try await context.ask(node.id, .examine, seconds: seconds)))
        } catch let error as StoreRefusal {
            guard case .remote = error else {
                throw APIError(502, "unreachable", "A node can't be reached", briefly(error))
            }
            throw APIError(
                502, "version", "The node can't answer that", "\(node.name) is of an older version: upgrade it")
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

    /// Answers `PeerMethod.examine`.
    func answerExamine() async throws -> [UInt8] { Array(try JSONEncoder().encode(await examine())) }

    /// Answers `PeerMethod.hearProbes`.
    func answerHear(_ request: [UInt8]) throws -> [UInt8] {
        Array(try JSONEncoder().encode(listener.hear(try JSONDecoder().decode(ProbeWatch.self, from: Data(request)))))
    }

    private func ask(_ node: NodeID, toHear watch: ProbeWatch) async throws -> Hearing {
        let request = Array(try JSONEncoder().encode(watch))
        let answer = try await context.ask(node, .hearProbes, request, seconds: DoctorLimits.answerSeconds)
        return try JSONDecoder().decode(Hearing.self, from: Data(answer))
    }

    private func measure() async -> HostFacts {
        let state = context.replica.state
        let port = splitAddress(context.identity.peerAddress)?.port ?? 0
        async let host = survey(state).measure()
        let paths = await destinations(state)
            .concurrentMap { [self] destination in
                await destination.examine(from: port, listener) { [self] watch in
                    guard let node = destination.node else {
                        throw StoreRefusal.unreachable(destination.name, LinkFailure("no ID"))
                    }
                    return try await ask(node, toHear: watch)
                }
            }
        var facts = await host
        facts.paths = paths
        return facts
    }

    /// The other nodes, with what only a running node knows of the tunnels to them.
    private func destinations(_ state: ClusterState) -> [Destination] {
        let down = Set(context.agent.tunnels().filter { $0.state == .down }.map(\.remote))
        return Destination.others(than: context.name, in: state, first: context.identity.peers).map { destination in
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
        let directory = context.configuration.directory
        var survey = HostSurvey(name: context.name, stage: .running, directory: directory.path)
        survey.include(state.topology, peerAddress: context.identity.peerAddress)
        survey.credentials = { (try directory.credential().certificate, try directory.authorities()) }
        survey.kernel = KernelFacts(
            hasOpenVSwitch: context.configuration.datapath == .userspace ? nil : context.agent.datapath.kind == .kernel)
        // A node that runs has its other ports.
        let lacksTunnel = await Blocking.run(seconds: 1) { [context] in context.agent.tunnelProblem != nil } ?? false
        survey.ports = HostSurvey.ports(
            peer: nil, api: nil, hasVXLAN: lacksTunnel && HostSurvey.hasVXLAN(context.name, in: state.topology))
        return survey
    }
}
