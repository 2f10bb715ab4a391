// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Consensus
import Datapath
import FlowState
import FlowTables
import Founding
import Gossip
import Linux
import Store
import Synchronization
import TLS
import Topology
import Wire

/// Replicates flow state with the other nodes: it configures their addresses and secrets, and compares tables to repair what
/// datagrams missed.
final class StateService: NodeService, ReplicationSource {
    let context: NodeContext
    let port: StatePort
    let stream: StateStream
    let keys: StateKeys
    let replication: FlowReplication
    /// Liveness of the other nodes, by gossip. Consensus doesn't depend on it.
    let membership: Mutex<Membership>
    private let comparing: AsyncStream<(peer: PeerID, isFull: Bool)>
    private let toCompare: AsyncStream<(peer: PeerID, isFull: Bool)>.Continuation
    private struct Progress {
        var peers: [PeerID: StatePort.Peer] = [:]
        /// Starts that only greetings have told, each with the start that TLS or the log had told by then. They count until
        /// these tell another one.
        var greeted: [PeerID: (epoch: UInt64, after: UInt64)] = [:]
        var secrets: [UInt8: StateKeyRecord] = [:]
        /// Whether a round of ``keepSecrets()`` is in progress.
        var isKeeping = false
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
    /// Timeout of a request, seconds. It is short, so that a node that was cut off is soon queried again.
    private static let patience: Int64 = 1
    /// Interval of the comparisons with random nodes.
    private static let rounds = Duration.seconds(1)
    /// Time after the start when the node stops waiting for its first full comparison.
    private static let alone = Duration.seconds(10)

    init(_ context: NodeContext) throws {
        self.context = context
        let (identity, agent) = (context.identity, context.agent)
        let address = try listeningAddress(for: identity.peerAddress)
        let own = PeerID(identity.id.value)
        port = try StatePort(
            own: own, epoch: context.replica.epoch, cluster: identity.cluster, port: UInt16(address.port))
        stream = StateStream(beside: port, epoch: context.replica.epoch) { peer, batch in
            do {
                let answer = try await context.ask(NodeID(peer.value), .streamState, batch, seconds: Self.patience)
                return .taken(hasSecret: answer.first == 1)
            } catch StoreRefusal.remote {
                return .refused
            } catch {
                return .unreachable
            }
        }
        keys = try StateKeys(context.configuration.directory)
        worker = try SerialThread("sel-peers")
        membership = Mutex(
            Membership(
                own: own, epoch: context.replica.epoch,
                metadata: Array(Founding.version.utf8.prefix(MembershipMessage.metadataBytes)),
                seed: Cryptography.randomID()))
        (comparing, toCompare) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(64))
        let now = monotonicNanoseconds()
        // Read the wall clock only once, so that stamps don't depend on later changes of it.
        agent.state.set(
            RowStamps(
                origin: StateService.number(of: own), offset: UInt64(max(0, wallSeconds())) * 1_000_000_000 &- now))
        replication = FlowReplication(
            agent.state, over: stream, onNews: { agent.stateChanged($0) },
            onUnknown: { agent.stateUnknown($0) },
            onCompare: { [toCompare] in toCompare.yield(($0, true)) },
            onPending: { [port] in port.wake() })
    }

    /// Number of a node in stamps. If two nodes share one, reports count their rows together, and the order of rows that both create in
    /// the same millisecond is undefined.
    private static func number(of peer: PeerID) -> UInt16 {
        UInt16(truncatingIfNeeded: mix(peer.value, 0x9e37_79b9_7f4a_7c15))
    }

    /// Restores the flow state of an earlier run from the journal, and starts to write the journal.
    func restore() throws {
        let writer = try JournalWriter(
            context.agent.state, path: context.configuration.directory.journalFile, say: context.say
        ) { [alarms = context.alarms, name = context.name] problem in
            guard let problem else { return alarms.clear(.unwritable, about: "journal") }
            alarms.raise(
                Alarm(
                    .unwritable, about: "journal", "\(name) would forget its connections in a restart: \(problem)",
                    remedy: "free space or inodes there, or mount it writable; the node then goes on by itself"))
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
        followSoon()
    }

    /// Greets the silent peers that TLS doesn't reach. Where it does, the peer has judged whether this node is a clone, and a
    /// greeting would get past that.
    private func greetSilentPeers() async {
        let silent = stream.statuses(now: monotonicNanoseconds()).filter { !$0.value.isAnswering }
        guard !silent.isEmpty, let links = try? await context.replica.status().peers else { return }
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
        if isNews { followSoon() }
    }

    /// Drops the start of a greeting if the peer answers by TLS after all. TLS tells a clone from the original, greetings don't.
    private func verifyGreeting(of peer: PeerID) async {
        guard (try? await context.ask(NodeID(peer.value), .hasStateSecret, seconds: Self.patience)) != nil else {
            return
        }
        progress.withLock { $0.greeted[peer] = nil }
        followSoon()
    }

    /// The start at which a peer runs, given the one that TLS or the log has told.
    private func epoch(of peer: PeerID, told: UInt64) -> UInt64 {
        progress.withLock { progress in
            if progress.greeted[peer]?.after != told { progress.greeted[peer] = nil }
            return progress.greeted[peer]?.epoch ?? told
        }
    }

    /// Takes datagrams that another node sent over TLS.
    func take(streamed bytes: [UInt8], from node: NodeID) throws {
        let peer = PeerID(node.value)
        let now = monotonicNanoseconds()
        for datagram in stream.receive(try StreamBatch(reading: bytes), from: peer, now: now) {
            replication.receive(datagram, from: peer, now: now, onMembership: heard)
        }
        // Acknowledgements are due now.
        port.wake()
    }

    /// Whether this node can decrypt what the others send.
    var hasActiveSecret: Bool {
        context.replica.withState { $0.stateKeys.values.first { $0.state == .active } }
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
                    guard (try? await context.ask(NodeID(peer.value), .hasStateSecret, seconds: 1)) != nil else {
                        return
                    }
                    membership.withLock { $0.streamAnswered(peer, now: monotonicNanoseconds()) }
                }
            case .changed(let peer, let state):
                let name = context.replica.state.nodes[NodeID(peer.value)]?.name ?? "node \(peer)"
                context.say("\(state == .dead ? "warning: " : "")\(name) is \(state.word)")
            }
        }
    }

    func stop() {
        perform(membership.withLock { $0.leave() })
        port.stop()
        journal.withLock { $0 }?.stop()
    }

    func startRound() -> Bool {
        progress.withLock { progress in
            if progress.isKeeping { return false }
            progress.isKeeping = true
            return true
        }
    }

    func endRound() { progress.withLock { $0.isKeeping = false } }

    func handle(_ event: NodeEvent) {
        switch event {
        case .clusterChanged: followSoon()
        case .detoursChanged: followDetours()
        default: break
        }
    }

    /// Schedules an update of peers and secrets to the cluster's state. It has its own thread, because host names may be resolved.
    func followSoon() { worker.add { [self] in follow(context.replica.state) } }

    /// Switches replication and consensus to working addresses, when some addresses of a host fail or recover.
    private func followDetours() {
        worker.add { [self] in
            context.replica.setDetours(context.agent.reach().detours)
            follow(context.replica.state)
        }
    }

    private func follow(_ state: ClusterState) {
        let detours = context.agent.reach().detours
        let starts = context.replica.starts
        var peers: [PeerID: StatePort.Peer] = [:]
        var names: [String: PeerID] = [:]
        for record in state.nodes.values where record.id != context.replica.id {
            guard let address = context.replica.address(of: record) else { continue }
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
            Task { [self] in try? await keepSecrets() }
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
        context.agent.setReplication(replication, peers: names)
    }

    /// Replicates rows that a service added to the table: to all peers at once if `isUrgent`, otherwise in the background.
    func replicate(_ entries: NewLogEntries, isUrgent: Bool, now: UInt64) {
        replication.replicate(entries, first: isUrgent ? progress.withLock { Array($0.peers.keys) } : [], now: now)
    }

    // MARK: - Comparing

    /// Compares tables on request, and with a random node each second.
    func run() async {
        await withDiscardingTaskGroup { group in
            group.addTask { [self] in
                try? await Task.sleep(for: StateService.alone)
                replication.setCaughtUp()
            }
            group.addTask { [self] in
                while !Task.isCancelled {
                    await Beat.next(StateService.rounds)
                    await greetSilentPeers()
                    for peer in progress.withLock({ $0.greeted.keys }) { Task { await verifyGreeting(of: peer) } }
                    // First retry full comparisons that failed.
                    let owed = progress.withLock { $0.owed.filter($0.peers.keys.contains) }
                    for peer in owed { toCompare.yield((peer, true)) }
                    guard let peer = progress.withLock({ $0.peers.keys.randomElement() }), !owed.contains(peer) else {
                        continue
                    }
                    toCompare.yield((peer, false))
                }
            }
            for await (peer, isFull) in comparing {
                if Task.isCancelled { break }
                if isFull { progress.withLock { _ = $0.owed.insert(peer) } }
                // Compare concurrently, so that an unreachable node doesn't delay the others.
                group.addTask { [self] in
                    guard await compareAlone(with: peer, isFull: isFull), isFull else { return }
                    progress.withLock { _ = $0.owed.remove(peer) }
                }
            }
            group.cancelAll()
        }
    }

    /// Compares tables with a node, unless a comparison is in progress. Returns whether it was completed.
    private func compareAlone(with peer: PeerID, isFull: Bool) async -> Bool {
        guard progress.withLock({ $0.comparing.insert(peer).inserted }) else { return false }
        defer { progress.withLock { _ = $0.comparing.remove(peer) } }
        return await compare(with: peer, isFull: isFull)
    }

    /// Compares tables with a node. Returns whether that was completed.
    private func compare(with peer: PeerID, isFull: Bool) async -> Bool {
        let id = NodeID(peer.value)
        let table = context.agent.state
        var cursor: UInt64 = 0
        var differs = false
        let began = monotonicNanoseconds()
        // Send the same digests with each request. The first answer changes buckets, and new digests would leave these out.
        let sums = table.question(isFull: isFull, now: monotonicNanoseconds())
        repeat {
            var question = ByteWriter()
            question.number(cursor)
            question.data(sums)
            guard let bytes = try? await context.ask(id, .compareState, question.bytes, seconds: StateService.patience),
                let answer = DroppedErrors.attempt("flow state isn't compared", { try StateTable.read(answer: bytes) })
            else { return false }
            if cursor == 0 {
                // Offer own rows before received ones are merged, which would be offered back.
                for rows in table.offers(for: answer, now: monotonicNanoseconds()) {
                    _ = try? await context.ask(id, .offerState, rows, seconds: StateService.patience)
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
    func take(_ rows: [UInt8]) {
        var news: Set<Wire.Tag> = []
        DroppedErrors.attempt("flow state of another node is lost") {
            try context.agent.state.merge(rows, now: monotonicNanoseconds(), &news)
        }
        if !news.isEmpty { context.agent.stateChanged(news) }
    }

    /// Answers another node's comparison request.
    func answer(_ bytes: [UInt8]) throws -> [UInt8] {
        var reader = ByteReader(bytes)
        let cursor: UInt64 = try reader.number()
        return try context.agent.state.answer(try reader.data(), from: cursor, now: monotonicNanoseconds())
    }

    // MARK: - Reports

    var comparisons: (compared: UInt64, differed: UInt64, took: DurationCounts) {
        progress.withLock { ($0.compared, $0.differed, $0.took) }
    }
    var journalStatus: JournalStatus? { journal.withLock { $0 }?.status }
    func hasSecret(_ fingerprint: String) -> Bool { keys[fingerprint] != nil }
    func origin(of peer: PeerID) -> UInt16 { Self.number(of: peer) }
}
