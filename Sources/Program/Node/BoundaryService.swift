// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Consensus
import Datapath
import FoundationEssentials
import Founding
import Gossip
import Linux
import Store
import Synchronization
import Topology
import Wire

/// Gives the agent the facts about other nodes that the host's boundary depends on: see ``ClusterView``.
final class BoundaryService: NodeService {
    private let context: NodeContext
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
    private let isScheduled = Atomic<Bool>(false)
    /// The latest end of learning, monotonic nanoseconds. The time runs from when other nodes can connect.
    private let learningEnd = Atomic<UInt64>(.max)
    private let isStopped = Mutex(false)
    /// Time of the latest change of the topology, monotonic nanoseconds.
    let topologyChanged = Atomic<UInt64>(0)

    /// The longest time for which a node without a file waits for the other nodes to connect. It accepts all sources meanwhile,
    /// because an earlier version has left no record of hosts behind NAT.
    private static let learningNanoseconds: UInt64 = 10_000_000_000

    private var file: String { context.configuration.directory.translatedSourcesFile }

    init(_ context: NodeContext) throws {
        self.context = context
        worker = try SerialThread("sel-boundary")
    }

    func restore() {
        let text = shortText(of: file, atMost: 1 << 20)
        let stored = text.flatMap { text in
            DroppedErrors.attempt("the addresses of hosts behind NAT are learned again") {
                try JSONDecoder().decode([String: String].self, from: Data(text.utf8))
            }
        }?
        .compactMapValues { IPv4Address($0) }
        progress.withLock { $0 = Progress(sources: TranslatedSources(stored ?? [:]), stored: stored) }
        update()
    }

    func connect() { learningEnd.store(monotonicNanoseconds() + Self.learningNanoseconds, ordering: .relaxed) }

    /// Follows the state of tunnels, and has nodes connect that haven't: a node answers by a connection of its own.
    func run() async {
        repeat {
            updateSoon()
            let sources = context.replica.sources
            await withDiscardingTaskGroup { group in
                for node in forwardingNodes(context.replica.state) where sources[node.id] == nil {
                    group.addTask { [context] in _ = try? await context.ask(node.id, .hasStateSecret, seconds: 1) }
                }
            }
        } while await Beat.next(.seconds(1))
    }

    func handle(_ event: NodeEvent) {
        switch event {
        case .clusterChanged: updateSoon()
        case .topologyChanged: topologyChanged.store(monotonicNanoseconds(), ordering: .relaxed)
        default: break
        }
    }

    func stop() {
        isStopped.withLock { $0 = true }
        worker.finish()
    }

    /// Gives a closed interface back to the host. Returns false if it wasn't closed.
    func release(_ interface: String) async throws -> Bool {
        try await withCheckedThrowingContinuation { continuation in
            isStopped.withLock { isStopped in
                if isStopped { return continuation.resume(throwing: StoreRefusal.stopped("it is shutting down")) }
                worker.add { [context] in
                    let result = Result { try context.agent.release(interface: interface) }
                    if case .success(true) = result { context.say("\(interface) was released to the host") }
                    continuation.resume(with: result)
                }
            }
        }
    }

    private func updateSoon() {
        if isScheduled.exchange(true, ordering: .acquiringAndReleasing) { return }
        worker.add { [self] in
            isScheduled.store(false, ordering: .releasing)
            update()
        }
    }

    /// The other nodes whose hosts have tunnels.
    private func forwardingNodes(_ state: ClusterState) -> [NodeRecord] {
        state.nodes.values.filter {
            $0.id != context.replica.id && state.topology.hosts[$0.name]?.tunnelAddresses.isEmpty == false
        }
    }

    private func update() {
        let state = context.replica.state
        let nodes = forwardingNodes(state)
        let sources = context.replica.sources.compactMapValues(Self.address)
        let tunnels = Dictionary(grouping: context.agent.tunnels(), by: \.host)
        let sightings = nodes.map { node in
            TranslatedSources.Sighting(
                node: node.id.description, source: sources[node.id],
                tunnelAddresses: Array((state.topology.hosts[node.name]?.tunnelAddresses ?? [:]).values),
                tunnelsWork: tunnels[node.name]?.allSatisfy { $0.state == .up } ?? false)
        }
        var view = addresses(state)
        // Nodes that are listed by a host name have no other address here.
        view.peers.formUnion(nodes.compactMap { sources[$0.id] })
        view.removed = Set(state.removed.values.map(\.name)).subtracting(state.nodes.values.map(\.name))
        progress.withLock { progress in
            progress.sources.update(sightings)
            for node in nodes { view.translated[node.name] = progress.sources.addresses[node.id.description] }
            view.isLearning =
                progress.stored == nil && sightings.contains { $0.source == nil }
                && monotonicNanoseconds() < learningEnd.load(ordering: .relaxed)
            if view != progress.view {
                context.agent.setCluster(view)
                progress.view = view
            }
            if !view.isLearning, progress.stored != progress.sources.addresses { store(&progress) }
        }
    }

    /// A view with the addresses that this node has and needs by its configuration.
    private func addresses(_ state: ClusterState) -> ClusterView {
        func address(_ text: String) -> IPAddress? { splitAddress(text).flatMap { IPAddress($0.host) } }
        let identity = context.identity
        let others = state.nodes.values.filter { $0.id != context.replica.id }.map(\.peerAddress)
        var view = ClusterView()
        view.own = Set([identity.peerAddress, identity.apiAddress].compactMap(address))
        view.peers = Set(others.compactMap(address) + (context.configuration.underlay?.peers.map(\.address) ?? []))
        return view
    }

    /// Reads the source of a connection. A socket for both families reports IPv4 addresses as mapped ones (RFC 4291 section 2.5.5.2).
    private static func address(_ text: String) -> IPAddress? {
        let mapped = "::ffff:"
        return IPAddress(text.hasPrefix(mapped) && text.contains(".") ? String(text.dropFirst(mapped.count)) : text)
    }

    private func store(_ progress: inout Progress) {
        do {
            let addresses = progress.sources.addresses
            try Files.replace(file, Array(try JSONEncoder().encode(addresses.mapValues(\.description))))
            progress.stored = addresses
            context.alarms.clear(.translatedSources)
        } catch {
            context.alarms.raise(
                Alarm(
                    .translatedSources, "the addresses of hosts behind NAT can't be kept: \(error)",
                    remedy: "check the disk"))
        }
    }
}
