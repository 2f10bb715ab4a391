// SPDX-License-Identifier: Apache-2.0
import Agent
import Consensus
import Controllers
import Gossip
import HashTreeCollections
import Store
import Synchronization
import Topology

/// Keeps the node's ``PeerView`` current, for uplinks and health checks. Other nodes are asked only while a tunnel
/// isn't up, there is no leader, or this host is drained.
final class PeerMonitor: NodeService {
    let replica: Replica
    let agent: Agent
    private let rpc: PeerClient
    private let runtime: ControllerRuntime
    private struct Inquiry {
        var contact = PeerView.Contact.pending
        var task: Task<Void, Never>
    }
    private struct Watched {
        var view = PeerView()
        var inquiries: [NodeID: Inquiry] = [:]
        var hasStopped = false
    }
    private let watched = Mutex(Watched())

    /// Pauses between two looks at tunnels and leader: with uplinks, with pools only, and with neither.
    private static let uplinkInterval = Duration.milliseconds(50)
    private static let poolInterval = Duration.milliseconds(200)
    private static let idleInterval = Duration.seconds(1)
    /// Time for a node's first answer. A host that is cut off draws traffic that long.
    private static let firstTimeout = Duration.milliseconds(400)
    /// The same if the node's tunnel is down, which says already that it has been silent for a while.
    private static let firstTimeoutWithoutTunnel = Duration.milliseconds(100)
    /// Time for later answers. It is long, so that a busy node doesn't seem to come and go.
    private static let timeout = Duration.milliseconds(1500)
    /// Pause between two questions to a node.
    private static let pause = Duration.milliseconds(500)
    /// Pause before a question is repeated because its connection broke.
    private static let retryPause = Duration.milliseconds(20)

    init(replica: Replica, agent: Agent, rpc: PeerClient, runtime: ControllerRuntime) {
        (self.replica, self.agent, self.rpc, self.runtime) = (replica, agent, rpc, runtime)
    }

    var view: PeerView { watched.withLock { $0.view } }

    func start() { look() }

    var controllers: [Controller] {
        [
            Controller("peer-view", on: [.reachChanged]) { [self] pass in
                look()
                pass.period = replica.withState { state in
                    if !state.topology.ports.uplinks.isEmpty { return Self.uplinkInterval }
                    return state.topology.pools.isEmpty ? Self.idleInterval : Self.poolInterval
                }
            }
        ]
    }

    func withdraw() {
        let tasks = watched.withLock { watched in
            watched.hasStopped = true
            return watched.inquiries.values.map(\.task)
        }
        for task in tasks { task.cancel() }
    }

    private func look() {
        let hasChanged = watched.withLock { watched in
            guard !watched.hasStopped else { return false }
            let state = replica.state
            var now = survey(state)
            let asked = due(now, state)
            for id in watched.inquiries.keys where asked[id] == nil {
                watched.inquiries.removeValue(forKey: id)?.task.cancel()
            }
            for (id, name) in asked {
                if let inquiry = watched.inquiries[id] {
                    now.peers[name]?.contact = inquiry.contact
                    continue
                }
                let timeout = now.peers[name]?.tunnel == .down ? Self.firstTimeoutWithoutTunnel : Self.firstTimeout
                watched.inquiries[id] = Inquiry(task: Task { await inquire(id, firstTimeout: timeout) })
            }
            defer { watched.view = now }
            return watched.view != now
        }
        if hasChanged { runtime.fire(.peerViewChanged) }
    }

    /// The view as far as it is known without asking.
    private func survey(_ state: ClusterState) -> PeerView {
        var now = PeerView(
            isVoter: state.nodes[replica.id]?.role == .voter,
            hasLeader: replica.agreement.leader != nil)
        for node in state.nodes.values where node.id != replica.id {
            now.peers[node.name] = .init(isVoter: node.role == .voter, tunnel: .absent, contact: .pending)
        }
        for report in agent.tunnels() {
            // A host stays in the topology when its node is removed.
            var peer = now.peers[report.host] ?? .init(isVoter: false, tunnel: .absent, contact: .stopped)
            peer.tunnel = max(peer.tunnel, PeerView.Tunnel(report.state))
            now.peers[report.host] = peer
        }
        return now
    }

    /// The nodes to ask, with their names.
    private func due(_ now: PeerView, _ state: ClusterState) -> [NodeID: String] {
        if state.topology.ports.uplinks.isEmpty, state.topology.pools.isEmpty { return [:] }
        let asksAll = now.isIsolated || !now.hasLeader || state.topology.isDrained(agent.host)
        var asked: [NodeID: String] = [:]
        for node in state.nodes.values {
            guard let tunnel = now.peers[node.name]?.tunnel else { continue }
            if asksAll || tunnel == .down || tunnel == .unknown { asked[node.id] = node.name }
        }
        return asked
    }

    /// Asks a node again and again, until the task is cancelled.
    private func inquire(_ id: NodeID, firstTimeout: Duration) async {
        var last = PeerView.Contact.pending
        while !Task.isCancelled {
            let isFirst = last == .pending
            let contact = await ask(id, until: .now + (isFirst ? firstTimeout : Self.timeout), last: last)
            watched.withLock { watched in
                // Tasks are cancelled under this lock, so the inquiry is still this task's.
                if !Task.isCancelled { watched.inquiries[id]?.contact = contact }
            }
            look()
            // The transport spaces the attempts to reach a stopped node, and none may be missed.
            if contact != .stopped, !isFirst || contact != .silent { try? await Task.sleep(for: Self.pause) }
            last = contact
        }
    }

    private func ask(_ id: NodeID, until deadline: ContinuousClock.Instant, last: PeerView.Contact) async
        -> PeerView.Contact
    {
        while case let left = deadline - .now, left > .zero, !Task.isCancelled {
            do {
                return .answers(try await rpc.call(id, PeerCalls.standing, (), timeout: left))
            } catch StoreRefusal.unreachable(_, let failure) where failure.kind == .notListening {
                return .stopped
            } catch StoreRefusal.unreachable(_, let failure) where failure.kind == .hostSilent && last == .stopped {
                // A kernel refuses connections however busy its host is.
                return .silent
            } catch {
                try? await Task.sleep(for: Self.retryPause)
            }
        }
        return .silent
    }
}

extension PeerView.Tunnel {
    fileprivate init(_ state: PathState) {
        switch state {
        case .up: self = .up
        case .unknown: self = .unknown
        case .down: self = .down
        }
    }
}
