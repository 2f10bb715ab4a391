// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Consensus
import Controllers
import Datapath
import FoundationEssentials
import Founding
import Gossip
import Linux
import Log
import Store
import Synchronization
import Topology
import Wire

/// Gives the agent the facts about other nodes that the host's boundary depends on: see ``ClusterView``.
final class BoundaryService: NodeService {
    private let replica: Replica
    private let agent: Agent
    private let rpc: PeerClient
    private let identity: NodeDirectory.Identity
    private let configuration: NodeConfiguration
    private let worker: SerialThread
    private struct Progress {
        var sources = TranslatedSources()
        /// The addresses in the file; `nil` while there is none.
        var stored: [String: IPv4Address]?
        /// The view that the agent has.
        var view: ClusterView?
    }
    /// Only ``restore()`` and jobs of `worker` lock it.
    private let progress = Mutex(Progress())

    private var file: String { configuration.directory.translatedSourcesFile }

    init(
        replica: Replica, agent: Agent, rpc: PeerClient, identity: NodeDirectory.Identity,
        configuration: NodeConfiguration
    ) throws {
        (self.replica, self.agent, self.rpc) = (replica, agent, rpc)
        (self.identity, self.configuration) = (identity, configuration)
        worker = try SerialThread("sel-boundary")
    }

    func restore() {
        let text = Files.text(of: file, limit: 1 << 20)
        let stored = text.flatMap { text in
            DroppedErrors.attempt("can't load the saved addresses of hosts behind NAT") {
                try JSONDecoder().decode([String: String].self, from: Data(text.utf8))
            }
        }?
        .compactMapValues { IPv4Address($0) }
        progress.withLock { $0 = Progress(sources: TranslatedSources(stored ?? [:]), stored: stored) }
        update()
    }

    var controllers: [Controller] {
        [
            Controller("boundary", on: [.clusterChanged], every: .seconds(1), thread: worker) { [self] _ in update() },
            // A node replies over a connection of its own, which reveals its source address.
            Controller("peer-sources", every: .seconds(1)) { [self] _ in
                let sources = replica.sources
                let unknown = forwardingNodes(replica.state).filter { sources[$0.id] == nil }
                _ = await unknown.concurrentMap { [rpc] in await rpc.ping($0.id) }
            },
        ]
    }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.vitalInterfaces) { [agent] _, _ in agent.vitalInterfaces }
        router.handle(PeerCalls.releaseInterface) { [self] interface, _ in try await release(interface) }
    }

    func stop() { worker.finish() }

    /// Gives a closed interface back to the host.
    func release(_ interface: String) async throws -> ReleaseOutcome {
        do {
            let wasClosed = try await worker.run { [agent] in try agent.release(interface: interface) }
            if wasClosed { Log.ports.info("interface released to the host", metadata: ["interface": "\(interface)"]) }
            return .done(wasClosed: wasClosed)
        } catch let problem as Problem {
            return .refused(reason: "\(problem.object) \(problem.reason)", remedy: problem.remedy)
        }
    }

    /// The other nodes whose hosts have tunnels.
    private func forwardingNodes(_ state: ClusterState) -> [NodeRecord] {
        state.nodes.values.filter {
            $0.id != replica.id && state.topology.hosts[$0.name]?.tunnelAddresses.isEmpty == false
        }
    }

    private func update() {
        let state = replica.state
        let nodes = forwardingNodes(state)
        let sources = replica.sources.compactMapValues(IPAddress.init(source:))
        let tunnels = Dictionary(grouping: agent.tunnels(), by: \.host)
        let sightings = nodes.map { node in
            TranslatedSources.Sighting(
                node: node.id.description, source: sources[node.id],
                tunnelAddresses: Array((state.topology.hosts[node.name]?.tunnelAddresses ?? [:]).values),
                tunnelsWork: tunnels[node.name]?.allSatisfy { $0.state == .up } ?? false)
        }
        var view = addresses(state)
        // Nodes that are listed by a host name have no other address here.
        view.peers.formUnion(nodes.compactMap { sources[$0.id] })
        view.removed = state.removedHosts
        progress.withLock { progress in
            progress.sources.update(sightings)
            for node in nodes { view.translated[node.name] = progress.sources.addresses[node.id.description] }
            if view != progress.view {
                agent.setCluster(view)
                progress.view = view
            }
            if progress.stored != progress.sources.addresses { store(&progress) }
        }
    }

    /// A view with the addresses that this node has and needs by its configuration.
    private func addresses(_ state: ClusterState) -> ClusterView {
        func address(_ text: String) -> IPAddress? { splitAddress(text).flatMap { IPAddress($0.host) } }
        let others = state.nodes.values.filter { $0.id != replica.id }.map(\.peerAddress)
        var view = ClusterView()
        view.own = Set([identity.peerAddress, identity.apiAddress].compactMap(address))
        view.peers = Set(others.compactMap(address) + (configuration.underlay?.peers.map(\.address) ?? []))
        return view
    }

    private func store(_ progress: inout Progress) {
        do {
            let addresses = progress.sources.addresses
            try Files.replace(file, Array(try JSONEncoder().encode(addresses.mapValues(\.description))))
            progress.stored = addresses
            replica.alarms.clear(.translatedSources)
        } catch {
            replica.alarms.raise(
                Alarm(
                    .translatedSources, "the addresses of hosts behind NAT can't be saved: \(error)",
                    remedy: "check the disk"))
        }
    }
}
