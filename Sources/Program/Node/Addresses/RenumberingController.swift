// SPDX-License-Identifier: Apache-2.0
import Consensus
import Controllers
import Datapath
import Endpoints
import Founding
import Log
import Store
import Synchronization
import Topology
import Wire

/// Has the cluster store the new addresses of hosts, see `Renumbering`.
///
/// Nodes find each other first, by the addresses in their files and in each other's hellos. Once there is a leader, a
/// node with new addresses asks all others for theirs, and stores all in one change. Voters do the same for nodes that
/// moved, because such a node may not know the leader, or may be a learner that needs another node's address.
struct RenumberingController: NodeService {
    let name: String
    let replica: Replica
    let rpc: PeerClient
    let file: IdentityFile
    let runtime: ControllerRuntime

    private static let interval = Duration.seconds(1)
    /// The interval while this node's new addresses aren't stored.
    private static let pendingInterval = Duration.milliseconds(250)
    /// The pause after a refusal. Each one may add an entry to the log.
    private static let refusalPause = Duration.seconds(5)
    /// The time after which new addresses that aren't stored raise an alarm. An election takes less.
    private static let timeout = Duration.seconds(8)
    private static let subject = "renumbering"

    /// Whether the cluster lacks addresses of this node.
    private var isPending: Bool {
        let identity = file.current
        let record = replica.withState { $0.nodes[identity.id] }
        return identity.renumbering != nil
            || record.map { $0.peerAddress != identity.peerAddress || $0.apiAddress != identity.apiAddress } ?? false
    }

    /// Whether the node's file has other addresses of nodes than the state.
    private var hasOutdatedPeers: Bool {
        let peers = file.current.peers
        return replica.withState { state in
            state.nodes.values.contains { (peers[$0.id.description] ?? $0.peerAddress) != $0.peerAddress }
        }
    }

    var controllers: [Controller] {
        [
            Controller("renumbering") { pass in
                await reconcile(&pass)
                pass.period = isPending ? Self.pendingInterval : Self.interval
            },
            Controller("renumbering-timeout") { _ in alarmIfLate() }.with(initialDelay: Self.timeout),
        ]
    }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.addresses) { _, _ in file.current.changes }
    }

    private func alarmIfLate() {
        guard isPending, !replica.alarms.all.contains(where: { $0.kind == .address && $0.subject == Self.subject })
        else { return }
        raise(
            "no leader can reach it at \(file.current.peerAddress)",
            remedy:
                "start the other nodes; if an address is wrong, stop the node and run selvage cluster renumber again")
    }

    private func reconcile(_ pass: inout Pass) async {
        guard isPending else {
            replica.alarms.clear(.address, about: Self.subject)
            let isVoter = replica.withState { $0.nodes[replica.id]?.role == .voter }
            if isVoter, replica.agreement.leader != nil, await !ask(replica.movedNodes).isEmpty {
                await store(await askAll(), &pass)
            } else if hasOutdatedPeers, replica.agreement.leader != nil {
                await store([:], &pass)
            }
            return
        }
        // Asking also opens connections, which tell the others where this node is.
        let hadLeader = replica.agreement.leader != nil
        let lists = await askAll()
        if hadLeader { await store(lists, &pass) }
    }

    private func askAll() async -> [String: [String: HostAddresses]] {
        var lists = await ask(replica.withState { Set($0.nodes.keys) }.subtracting([replica.id]))
        lists[name] = file.current.changes
        return lists
    }

    /// The changes that nodes know of, by the name of each node that answers.
    private func ask(_ ids: Set<NodeID>) async -> [String: [String: HostAddresses]] {
        let nodes = replica.withState { state in ids.compactMap { state.nodes[$0] } }
        return await withTaskGroup(of: (String, [String: HostAddresses]?).self) { group in
            for node in nodes {
                group.addTask { [self] in
                    // A worker speaks only for itself.
                    let isWorker = replica.role(of: node.id) == .worker
                    return (node.name, await changes(knownTo: node.id)?.filter { !isWorker || $0.key == node.name })
                }
            }
            return await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
    }

    /// `nil` if the node doesn't answer.
    private func changes(knownTo node: NodeID) async -> [String: HostAddresses]? {
        do {
            return try await rpc.call(node, PeerCalls.addresses, ()).filter(\.value.isValid)
        } catch {
            return error is StoreRefusal ? nil : [:]
        }
    }

    /// Stores the nodes' addresses in one change, then brings this node's file up to date.
    private func store(_ lists: [String: [String: HostAddresses]], _ pass: inout Pass) async {
        let outcome = await replica.write(from: .confirmed) { draft in self.draft(lists, into: &draft) }
        switch outcome {
        case .done(let plan, _):
            guard let plan else { return }
            if !plan.moved.isEmpty {
                Log.cluster.info("stored the new addresses of \(plan.moved.joined(separator: ", "))")
            }
            if file.endForwardingAhead() { runtime.fire(.topologyChanged) }
            if let collision = plan.blocked[name] {
                raise(
                    "\(collision.address) is the address of \(collision.holder)",
                    remedy: "stop the node on either host, and run selvage cluster renumber with both hosts' addresses")
            } else if lists[name].map({ $0 == file.current.changes }) ?? !isPending {
                // Otherwise the ``AddressFollower`` has moved the node meanwhile.
                settle()
            }
            if plan.blocked.isEmpty { return }
        case .refused(.rejected(_, let problems)):
            guard isPending, let problem = problems.first else { break }
            raise(
                "\(problem.object) \(problem.reason)",
                remedy: "\(problem.remedy); or stop the node and run selvage cluster renumber again")
        // The next round finds out whether it is still needed.
        case .refused, .unknown: return
        }
        pass.cooldown = .fixed(Self.refusalPause)
    }

    /// Returns the hosts that get new addresses and those that can't; `nil` if the change is left to a voter.
    private func draft(
        _ lists: [String: [String: HostAddresses]], into draft: inout Draft
    ) -> (moved: [String], blocked: [String: AddressBook.Collision])? {
        let recorded = AddressBook(draft.state)
        let (book, blocked) = recorded.plan(lists)
        let operations = book.nodeOperations(from: draft.state)
        if draft.state.nodes[replica.id]?.role != .voter {
            // A learner may change no record but its own.
            for case .putNode(let node) in operations where node.id != replica.id { return nil }
        }
        let hosts = book.changedHosts(of: draft.topology)
        if draft.state.isWorker(replica.id), hosts.contains(where: { $0.name != name }) { return nil }
        for operation in operations { draft.add(operation) }
        for host in hosts { draft.put(TopologyObject(host)) }
        return (book.hosts.filter { $0.value != recorded.hosts[$0.key] }.keys.sorted(), blocked)
    }

    /// Ends the renumbering. The file keeps the nodes' addresses, because a power cut may take the state back to
    /// older ones.
    private func settle() {
        let nodes = replica.withState { Array($0.nodes.values) }.filter { $0.id != replica.id }
        file.edit { identity in
            identity.renumbering = nil
            identity.peers = Dictionary(uniqueKeysWithValues: nodes.map { ($0.id.description, $0.peerAddress) })
        }
        replica.alarms.clear(.address, about: Self.subject)
    }

    private func raise(_ reason: String, remedy: String) {
        let cause = "the cluster hasn't stored the new addresses of \(name): \(reason)"
        replica.alarms.raise(Alarm(.address, about: Self.subject, cause, remedy: remedy))
    }
}
