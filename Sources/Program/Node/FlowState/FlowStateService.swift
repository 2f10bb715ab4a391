// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Consensus
import Controllers
import Datapath
import FlowState
import FlowTables
import Founding
import Gossip
import Linux
import Log
import Store
import Synchronization
import TLS
import Topology
import Wire

/// Replicates flow state with the other nodes: it configures their addresses and secrets, and compares tables to repair what
/// datagrams missed.
final class FlowStateService: NodeService, ReplicationSource {
    private let replica: Replica
    private let agent: Agent
    private let rpc: PeerClient
    private let runtime: ControllerRuntime
    private let directory: NodeDirectory
    let port: StatePort
    let stream: StateStream
    let keys: StateKeys
    let replication: FlowReplication
    /// Liveness of the other nodes, by gossip. Consensus doesn't depend on it.
    let membership: Mutex<Membership>
    private let onGap = Hook<@Sendable (PeerID) -> Void>()
    private struct Progress {
        var peers: [PeerID: StatePort.Peer] = [:]
        /// Starts that only greetings have told, each with the start that TLS or the log had told by then. They count until
        /// these tell another one.
        var greeted: [PeerID: (epoch: UInt64, after: UInt64)] = [:]
        var secrets: [UInt8: StateKeyRecord] = [:]
        /// Nodes with which a full comparison is due.
        var owed: Set<PeerID> = []
        /// Nodes with which a comparison is in progress.
        var comparing: Set<PeerID> = []
        var compared: UInt64 = 0
        var differed: UInt64 = 0
        /// Durations of complete comparisons.
        var took = DurationCounts()
    }
    private let progress = Mutex(Progress())
    private let worker: SerialThread
    private let journal = Mutex<JournalWriter?>(nil)
    private static let greeted = Trigger("flow state greeting")
    /// Time after the start when the node stops waiting for its first full comparison.
    private static let alone = Duration.seconds(10)

    init(
        replica: Replica, agent: Agent, rpc: PeerClient, runtime: ControllerRuntime, directory: NodeDirectory,
        identity: NodeDirectory.Identity
    ) throws {
        (self.replica, self.agent, self.rpc) = (replica, agent, rpc)
        (self.runtime, self.directory) = (runtime, directory)
        let address = try listeningAddress(for: identity.peerAddress)
        let own = PeerID(identity.id.value)
        port = try StatePort(
            own: own, epoch: replica.epoch, cluster: identity.cluster, port: UInt16(address.port))
        stream = StateStream(beside: port, epoch: replica.epoch) { peer, batch in
            do {
                return .taken(hasSecret: try await rpc.call(NodeID(peer.value), PeerCalls.streamState, batch))
            } catch {
                return .unreachable
            }
        }
        keys = try StateKeys(directory)
        worker = try SerialThread("sel-peers")
        membership = Mutex(
            Membership(
                own: own, epoch: replica.epoch,
                metadata: Array(Founding.version.utf8.prefix(MembershipMessage.metadataBytes)),
                seed: Cryptography.randomID()))
        let now = monotonicNanoseconds()
        // Read the wall clock only once, so that stamps don't depend on later changes of it.
        agent.state.set(
            RowStamps(
                origin: own.stampOrigin, offset: UInt64(max(0, wallSeconds())) * 1_000_000_000 &- now))
        replication = FlowReplication(
            agent.state, over: stream, onNews: { agent.stateChanged($0) },
            onUnknown: { agent.stateUnknown($0) },
            onCompare: { [onGap] in onGap.closure?($0) },
            onPending: { [port] in port.wake() })
    }

    /// Restores the flow state of an earlier run from the journal, and starts to write the journal.
    func restore() throws {
        onGap.set { [self] in startComparison(with: $0, isFull: true) }
        let writer = try JournalWriter(
            agent.state, path: directory.journalFile
        ) { [alarms = replica.alarms, name = agent.host] problem in
            guard let problem else { return alarms.clear(.unwritable, about: "journal") }
            alarms.raise(
                Alarm(
                    .unwritable, about: "journal", "\(name) would lose its connection state in a restart: \(problem)",
                    remedy: "free space or inodes there, or mount it writable; the node then resumes automatically"))
        }
        journal.withLock { $0 = writer }
    }

    func connect() throws {
        _ = try NamedThread("sel-state") { [self] in
            port.run(
                receive: { [self] datagram, peer, now in
                    stream.noteDatagram(from: peer, now: now)
                    replication.receive(datagram, from: peer, now: now, onMembership: heard)
                },
                step: { now in
                    stream.check(now: now, channel: replication.status(of:))
                    let (effects, due) = membership.withLock { ($0.tick(now: now), $0.nextDue) }
                    perform(effects)
                    return min(replication.step(now: now), due)
                }, greeted: greeted(by:epoch:))
        }
    }

    /// Greets the silent peers that TLS doesn't reach. Where it does, the peer has judged whether this node is a clone, and a
    /// greeting would get past that.
    private func greetSilentPeers() async {
        let silent = stream.statuses(now: monotonicNanoseconds()).filter { !$0.value.isAnswering }
        guard !silent.isEmpty, let links = try? await replica.status().peers else { return }
        if links.contains(where: { $0.failure?.refusal != nil }) { return }
        for link in links where !link.isConnected && silent[PeerID(link.id.value)] != nil {
            port.greet(PeerID(link.id.value))
        }
    }

    /// Adopts the start of a peer that has restarted while TLS fails. A peer that still answers hasn't restarted: the greeting is
    /// a clone's.
    private func greeted(by peer: PeerID, epoch: UInt64) {
        guard stream.statuses(now: monotonicNanoseconds())[peer]?.isAnswering == false else { return }
        let isNews = progress.withLock { progress in
            guard let known = progress.peers[peer]?.epoch, epoch > max(known, progress.greeted[peer]?.epoch ?? 0) else {
                return false
            }
            progress.greeted[peer] = (epoch, progress.greeted[peer]?.after ?? known)
            return true
        }
        if isNews { runtime.fire(Self.greeted) }
    }

    /// Drops the start of a greeting if the peer answers by TLS after all. TLS tells a clone from the original, greetings don't.
    private func verifyGreeting(of peer: PeerID) async {
        guard await rpc.ping(NodeID(peer.value)) else { return }
        progress.withLock { $0.greeted[peer] = nil }
        runtime.fire(Self.greeted)
    }

    /// The start at which a peer runs, given the one that TLS or the log has told.
    private func epoch(of peer: PeerID, told: UInt64) -> UInt64 {
        progress.withLock { progress in
            if progress.greeted[peer]?.after != told { progress.greeted[peer] = nil }
            return progress.greeted[peer]?.epoch ?? told
        }
    }

    /// Takes datagrams that another node sent over TLS.
    private func take(streamed bytes: [UInt8], from node: NodeID) throws {
        let peer = PeerID(node.value)
        let now = monotonicNanoseconds()
        for datagram in stream.receive(try StreamBatch(reading: bytes), from: peer, now: now) {
            replication.receive(datagram, from: peer, now: now, onMembership: heard)
        }
        // Acknowledgements are due now.
        port.wake()
    }

    /// Uses those of the cluster's secrets that this node has.
    func useSecrets(_ state: ClusterState) {
        var secrets: [UInt8: [UInt8]] = [:]
        var active: UInt8?
        for record in state.stateKeys.values {
            guard let secret = keys[record.fingerprint] else { continue }
            secrets[record.number] = secret
            if record.state == .active { active = record.number }
        }
        // Until the active secret arrives, encrypt with its predecessor, which the others still accept.
        if active == nil {
            active = state.stateKeys.values.first { $0.state == .retiring && secrets[$0.number] != nil }?.number
        }
        do { try port.setSecrets(secrets, active: active) } catch { Log.flowState.warning("\(error)") }
        // Delete no secrets during a replacement: a new one may not be in the state yet.
        let named = Set(state.stateKeys.values.map(\.fingerprint))
        if !named.isEmpty, state.stateKeys.values.allSatisfy({ $0.state != .installed }), secrets.count == named.count {
            keys.forget(except: named)
        }
    }

    /// Whether this node can decrypt what the others send.
    var hasActiveSecret: Bool {
        replica.withState { $0.stateKeys.values.first { $0.state == .active } }
            .map { keys[$0.fingerprint] != nil } ?? false
    }

    private func heard(from peer: PeerID, _ message: MembershipMessage) {
        perform(membership.withLock { $0.receive(message, from: peer, now: monotonicNanoseconds()) })
    }

    private func perform(_ effects: [Membership.Effect]) {
        for effect in effects {
            switch effect {
            case .send(let peer, let message): replication.send(message, to: peer)
            case .askByStream(let peer):
                Task { [self] in
                    guard await rpc.ping(NodeID(peer.value)) else { return }
                    membership.withLock { $0.streamAnswered(peer, now: monotonicNanoseconds()) }
                }
            case .changed(let peer, let state):
                let name = replica.state.nodes[NodeID(peer.value)]?.name ?? "node \(peer)"
                Log.cluster.log(
                    level: state == .dead ? .warning : .info, "\(name) is \(state.word)", metadata: ["peer": "\(name)"])
            }
        }
    }

    func stop() {
        perform(membership.withLock { $0.leave() })
        port.stop()
        journal.withLock { $0 }?.stop()
    }

    var controllers: [Controller] {
        [
            // On a thread, because host names may be resolved.
            Controller("peers", on: [.clusterChanged, .reachChanged, Self.greeted], thread: worker) { [self] pass in
                pass.pollCluster()
                follow(replica.state)
            },
            Controller("anti-entropy", every: .seconds(1), compareWithPeers).with(initialDelay: .seconds(1)),
            Controller("initial-sync") { [replication] _ in replication.setCaughtUp() }.with(initialDelay: Self.alone),
        ]
    }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.offerState) { [self] rows, _ in take(rows) }
        router.handle(PeerCalls.compareState) { [agent] request, _ in
            try agent.state.answer(request.digests, from: request.cursor, now: monotonicNanoseconds())
        }
        router.handle(PeerCalls.streamState) { [self] batch, node in
            try take(streamed: batch, from: node)
            return hasActiveSecret
        }
    }

    private func follow(_ state: ClusterState) {
        let detours = agent.reach().detours
        // Raft switches to the working addresses of a host too.
        replica.setDetours(detours)
        let starts = replica.starts
        var peers: [PeerID: StatePort.Peer] = [:]
        var names: [String: PeerID] = [:]
        for record in state.nodes.values where record.id != replica.id {
            guard let address = replica.address(of: record) else { continue }
            let id = PeerID(record.id.value)
            peers[id] = StatePort.Peer(
                host: detours[record.name]?.replacing(address.host) ?? address.host, port: address.port,
                epoch: epoch(of: id, told: max(record.epoch, starts[record.id] ?? 0)))
            names[record.name] = id
        }
        let (before, isOther) = progress.withLock { progress in
            let before = progress.peers
            progress.peers = peers
            let isOther = progress.secrets != state.stateKeys
            progress.secrets = state.stateKeys
            return (before, isOther)
        }
        if isOther {
            useSecrets(state)
            runtime.fire(.stateKeysChanged)
        }
        port.setPeers(peers)
        if peers.isEmpty { replication.setCaughtUp() }
        guard before != peers else { return }
        membership.withLock { $0.setMembers(peers.mapValues(\.epoch), now: monotonicNanoseconds()) }
        if Set(before.keys) != Set(peers.keys) { replication.setPeers(Set(peers.keys)) }
        for (id, peer) in peers {
            if let old = before[id], old.epoch != peer.epoch { replication.began(id) }
        }
        stream.setPeers(peers.mapValues(\.epoch), now: monotonicNanoseconds())
        agent.setReplication(replication, peers: names)
    }

    /// Replicates rows that a service added to the table: to all peers at once if `isUrgent`, otherwise in the background.
    func replicate(_ entries: NewLogEntries, isUrgent: Bool, now: UInt64) {
        replication.replicate(entries, first: isUrgent ? progress.withLock { Array($0.peers.keys) } : [], now: now)
    }

    // MARK: - Comparing

    /// Retries the full comparisons that failed, and compares with one random node.
    private func compareWithPeers(_: inout Pass) async {
        await greetSilentPeers()
        let current = progress.withLock { $0 }
        for peer in current.greeted.keys { Task { await verifyGreeting(of: peer) } }
        for peer in current.owed where current.peers[peer] != nil { startComparison(with: peer, isFull: true) }
        if let peer = current.peers.keys.randomElement() { startComparison(with: peer, isFull: false) }
    }

    /// Each node has one comparison at a time, in its own task, so that an unreachable node doesn't delay the others.
    private func startComparison(with peer: PeerID, isFull: Bool) {
        let isFree = progress.withLock { progress in
            if isFull { progress.owed.insert(peer) }
            return progress.comparing.insert(peer).inserted
        }
        guard isFree else { return }
        Task {
            let isComplete = await compare(with: peer, isFull: isFull)
            progress.withLock { progress in
                progress.comparing.remove(peer)
                if isComplete, isFull { progress.owed.remove(peer) }
            }
        }
    }

    /// Compares tables with a node. Returns whether that was completed.
    private func compare(with peer: PeerID, isFull: Bool) async -> Bool {
        let id = NodeID(peer.value)
        let table = agent.state
        var cursor: UInt64 = 0
        var differs = false
        let began = monotonicNanoseconds()
        // Send the same digests with each request. The first answer changes buckets, and new digests would leave these out.
        let sums = table.question(
            isFull: isFull, isFirst: isFull && !replication.hasCompared(with: peer), now: monotonicNanoseconds())
        repeat {
            guard let bytes = try? await rpc.call(id, PeerCalls.compareState, (cursor, sums)),
                let answer = DroppedErrors.attempt("can't compare flow state", { try StateTable.read(answer: bytes) })
            else { return false }
            if cursor == 0 {
                // Offer own rows before received ones are merged, which would be offered back.
                for rows in table.offers(for: answer, now: monotonicNanoseconds()) {
                    try? await rpc.call(id, PeerCalls.offerState, rows)
                }
            }
            take(answer.rows)
            differs = differs || !answer.isEqual
            cursor = answer.next
        } while cursor != 0
        progress.withLock { progress in
            progress.compared &+= 1
            if differs { progress.differed &+= 1 }
            progress.took.add(monotonicNanoseconds() - began)
        }
        if isFull { replication.comparedInFull(with: peer, now: monotonicNanoseconds()) }
        return true
    }

    /// Merges rows of another node.
    private func take(_ rows: [UInt8]) {
        var news: Set<Wire.Tag> = []
        DroppedErrors.attempt("can't merge flow state from a peer") {
            try agent.state.merge(rows, now: monotonicNanoseconds(), &news)
        }
        if !news.isEmpty { agent.stateChanged(news) }
    }

    // MARK: - Reports

    var comparisons: (compared: UInt64, differed: UInt64, took: DurationCounts) {
        progress.withLock { ($0.compared, $0.differed, $0.took) }
    }
    var journalStatus: JournalStatus? { journal.withLock { $0 }?.status }
    func hasSecret(_ fingerprint: String) -> Bool { keys[fingerprint] != nil }
    func origin(of peer: PeerID) -> UInt16 { peer.stampOrigin }
}
