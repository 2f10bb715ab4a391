// SPDX-License-Identifier: Apache-2.0
import Consensus
import Linux
import Log
import NIOCore
import NIOPosix
import Synchronization
import TLS
import Topology
import Wire

/// A member of the cluster: ``Raft`` with disks, clock and network.
///
/// Consensus and connections run on one event loop, which never blocks. The log, the state and snapshots have a thread each for
/// long work. So heartbeats go out on time, however slow the disks are.
package final class Replica: @unchecked Sendable {  // mutable state is confined to `loop` or has a lock
    /// The configuration of a replica.
    package struct Configuration: Sendable {
        /// The directory of its files.
        package var directory: String
        package var identity: PeerIdentity
        /// The name of its host.
        package var name = ""
        /// The address on which it listens for other nodes.
        package var listen: (host: String, port: Int)
        /// The address at which other nodes reach it, as `address:port`.
        package var address: String
        /// The version of the program.
        package var program: String
        /// Initial certificates.
        package var credentials: PeerCredentials
        /// Addresses of nodes to try besides those that the state lists.
        package var peers: [NodeID: (host: String, port: Int)] = [:]
        /// The first operations of a new cluster. Only its founder has them.
        package var bootstrap: [Transaction.Operation] = []
        /// Limits and timeouts of the consensus. A tick is 10 ms.
        package var options = RaftOptions()
        /// The refusal that made the node start again, if it did.
        package var outdatedStart: OutdatedStart?
        /// The cluster's roster when this node joined.
        package var roster: Roster?

        package init(
            directory: String, identity: PeerIdentity, listen: (host: String, port: Int), address: String,
            program: String, credentials: PeerCredentials
        ) {
            self.directory = directory
            self.identity = identity
            self.listen = listen
            self.address = address
            self.program = program
            self.credentials = credentials
        }
    }

    let configuration: Configuration
    let group: MultiThreadedEventLoopGroup
    let loop: any EventLoop
    let transport: PeerTransport
    let logWriter: LogWriter
    let stateApplier: StateApplier
    let snapshots: SnapshotTransfers
    let log: Logger
    package let epoch: UInt64

    // Confined to `loop`.
    var raft: Raft
    /// Starts at a random number, so that an answer to an earlier run isn't taken for one to this run.
    var nextNumber = Cryptography.randomID() >> 16
    var batch: [(bytes: [UInt8], origin: Origin)] = []
    /// Whether ``inbox`` or ``batch`` may hold changes that wait for the end of a round of replication.
    var isGathering = false
    var roundSize = RoundSize()
    /// Whether a round began since the last tick.
    var hasRoundInTick = false
    /// Entries that wait to be applied together with later ones.
    var committed: [Entry] = []
    var lastHeartbeatAnswer: (message: Message, sent: NIODeadline)?
    var proposed: [UInt64: [Origin]] = [:]
    var submissions: [UInt64: Submission] = [:]
    var readRequest: ReadRequest?
    /// Barriers for the next request.
    var waitingBarriers: [Barrier] = []
    var transfers: [UInt64: EventLoopPromise<Void>] = [:]
    var readable: [(index: LogIndex, barrier: Barrier)] = []
    var stopReason: String?
    /// The remedy for a stop that the replica has asked of ``Raft``.
    private var haltRemedy: String?
    var watch = WatchState()
    var leaderSeen = NIODeadline.now()
    /// A roster that is newer than the state.
    var adoptedRoster: Roster?
    var isBootstrapping = false
    var clock = TickClock(now: .now())
    var timer: Scheduled<Void>?
    var isRetired = false
    var ticksSinceFlush = 0
    /// Entries that were applied since the state's file was last brought up to date.
    var unflushed = 0
    /// Nodes with the role of a voter, as of the last change of the cluster.
    var voters: Set<NodeID> = []
    /// The latest format of commands that the cluster accepts, as of its last change.
    var format = Transaction.baseFormat
    /// Unreachable addresses of hosts and their substitutes, by name of the host.
    private var detours: [String: Detour] = [:]
    private var announced: Status?

    // Accessible from all threads.
    package let alarms: AlarmBoard
    package let reattachments: ReattachmentFile
    let leaseDirectory = Mutex(LeaseDirectory())
    package var timeOfDay: ClusterClock { transport.clock }
    let serials: Mutex<Serials>
    let currentRoster = Mutex(Roster())
    let isRosterAdopted = Atomic(false)
    /// See ``takeClaimants()``.
    let claimants = Mutex<Set<NodeID>>([])
    let inbox = Mutex(Inbox())
    /// Whether ``readable`` may have barriers, so that the loop must learn of applied entries.
    let hasReaders = Atomic(false)
    /// The last entry that another node may acknowledge before this one has applied it. `.max` unless this node leads.
    let acknowledgedElsewhere = Atomic<LogIndex>(.max)
    /// An entry that this node should have applied long ago. See ``isLagging``.
    let overdue = Atomic<LogIndex>(0)
    let observers = Mutex<[@Sendable (StateChanges) -> Void]>([])
    /// Called on the event loop when role, term or leader change. It must not block.
    package let onLeadership = Hook<@Sendable (Status) -> Void>()
    private let leadership = Mutex<Status>(Status(role: .follower, term: 0, leader: nil))

    /// The node that made a proposal.
    enum Origin: Sendable {
        /// This node; the serial of its submission.
        case local(UInt64)
        /// Another node, and its number for the proposal.
        case remote(NodeID, UInt64)
    }

    /// Opens the files of a member.
    package init(_ configuration: Configuration, log: Logger = Log.raft) throws {
        self.configuration = configuration
        self.log = log
        alarms = AlarmBoard()
        serials = Mutex(Serials(of: configuration.identity.node))
        adoptedRoster = configuration.roster
        reattachments = ReattachmentFile(directory: configuration.directory, host: configuration.name)
        var files = try StoredFiles(
            directory: configuration.directory, owner: configuration.identity, after: configuration.outdatedStart)
        logWriter = try LogWriter(files)
        if files.isOnlyVoter, files.store == nil || !logWriter.isStartStored { files.applyLog() }
        if files.isOnlyVoter, files.isLogLost { watch.lostLog = (files.state.applied.index, WatchState.lostLogRounds) }
        let contents = files.contents
        epoch = contents.epoch
        let run = Cryptography.randomID()
        group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        loop = group.next()
        raft = Raft(
            id: configuration.identity.node, hard: contents.hard, snapshot: contents.base, entries: contents.entries,
            applied: files.state.applied.index, options: configuration.options, seed: Cryptography.randomID())
        transport = PeerTransport(
            loop: loop, own: configuration.identity, epoch: epoch, run: run, program: configuration.program,
            credentials: configuration.credentials, log: log)
        transport.ownAddress = configuration.address
        transport.changeAddresses { $0.configured = configuration.peers }
        transport.isStartStored = { [logWriter] in logWriter.isStartStored }
        stateApplier = try StateApplier(files)
        snapshots = try SnapshotTransfers()
    }

    /// Starts listening and joins the consensus.
    package func start() async throws {
        stateApplier.connect(
            .init(
                done: { [self] applied in
                    // Observers of the topology only wake threads, which clients needn't wait for.
                    let changes = StateChanges(applied)
                    if log.logLevel <= .debug { applied.forEach(logApplied) }
                    if changes.cluster { notify(changes) }
                    if !answerAtOnce(applied) || hasReaders.load(ordering: .sequentiallyConsistent) {
                        loop.execute { [self] in self.applied(applied) }
                    }
                    if !changes.cluster { notify(changes) }
                },
                durable: { [self] index in loop.execute { [self] in step(.compact(index)) } },
                failed: { [self] reason, remedy in halt(reason, remedy: remedy) }))
        stateApplier.flushLater()
        transport.onMessage = { [unowned self] message in
            if !message.body.isOfFollower, raft.isWorker(message.from) {
                claimants.withLock { _ = $0.insert(message.from) }
            }
            step(.receive(message))
            proposeAfterRound()
        }
        transport.onProposal = { [unowned self] node, number, bytes in
            enqueue(remote: bytes, node, number)
            if roundSize.wanted > 0 { proposeAfterRound() }
        }
        transport.onRefusal = { [unowned self] node, number, refusal in
            if !raft.isWorker(node) { refused([.local(number)], refusal) }
        }
        transport.onLost = { [unowned self] node in step(.lost(node)) }
        transport.onConnected = { [unowned self] _ in retrySubmissions() }
        transport.onCheck = { [unowned self] node, bytes in answerCheck(of: node, bytes) }
        try await loop.submit { [self] in
            leaderSeen = .now()
            follow(stateApplier.state)
            return transport.listener.listen(host: configuration.listen.host, port: configuration.listen.port)
        }
        .flatMap { $0 }.map { (_: any Channel) in }.get()
        try await loop.submit { [self] in wake(in: 1) }.get()
    }

    /// Leaves the consensus. Everything that waits fails, and so do later calls. Call ``stop()`` once nobody uses the replica.
    package func retire() async {
        try? await loop.submit { [self] in
            isRetired = true
            timer?.cancel()
            if stopReason == nil { stopReason = "it is shutting down" }
            failWaiting(.stopped("it is shutting down"))
            transport.stop()
        }
        .get()
    }

    /// Leaves the consensus, then completes all writes and closes the files. A disk that hangs is left as in a crash.
    ///
    /// The event loop stays, because the process ends next: late callbacks, such as of name lookups, still need it.
    package func close() async {
        await retire()
        logWriter.close()
        stateApplier.close()
        let deadline = ContinuousClock.now + .seconds(StoreLimits.syncSeconds)
        for thread in [logWriter.thread, stateApplier.thread] where !(await thread.join(until: deadline)) {
            log.warning("the disk of \(configuration.directory) isn't responding: stopping without waiting for it")
        }
        snapshots.stop()
    }

    /// Closes the replica and ends its event loop, for processes that go on.
    package func stop() async {
        await close()
        try? await group.shutdownGracefully()
    }

    // MARK: - Access from all threads

    /// The latest state that this node has applied.
    package var state: ClusterState { stateApplier.state }
    /// Looks something up in that state, without the cost of a copy. No entry is applied meanwhile, so `body` must be brief.
    package func withState<Result: Sendable>(_ body: (borrowing ClusterState) -> Result) -> Result {
        stateApplier.withState(body)
    }
    /// The latest changes of the topology.
    package var history: History { stateApplier.history }
    /// Role, term and leader.
    package var agreement: Status { leadership.withLock { $0 } }
    package var id: NodeID { configuration.identity.node }

    /// Calls `body` after the state has changed, on the thread that changed it. `body` must not block.
    package func observe(_ body: @escaping @Sendable (StateChanges) -> Void) {
        observers.withLock { $0.append(body) }
    }

    func notify(_ changes: StateChanges) { for observer in observers.withLock({ $0 }) { observer(changes) } }

    /// Somebody waits until all nodes have the changes so far. In a series of changes, that may otherwise take up to two ticks longer.
    package func hurry() { loop.execute { [self] in step(.announce) } }

    /// The latest start number of each node that has connected.
    package var starts: [NodeID: UInt64] { transport.starts.withLock { $0 } }

    /// The source address of each node's latest authenticated connection.
    package var sources: [NodeID: String] { transport.sources.withLock { $0 } }

    /// Calls `body` when a node connects with a new start number, or from a new address. `body` must not block.
    package func onStart(_ body: @escaping @Sendable () -> Void) {
        loop.execute { [self] in transport.onStart = body }
    }

    /// Calls `body` when another node refuses the number of this start. The node has to start again, with
    /// ``Configuration/outdatedStart``. `body` must not block.
    package func onOutdatedStart(_ body: @escaping @Sendable (OutdatedStart) -> Void) {
        loop.execute { [self] in transport.onOutdatedStart = body }
    }

    /// Sets the handler for requests of other nodes.
    package func answer(_ body: @escaping @Sendable (NodeID, UInt8, [UInt8]) async throws -> [UInt8]) async throws {
        try await loop.submit { [self] in transport.onRequest = body }.get()
    }

    package func request(_ id: NodeID, method: UInt8, _ bytes: [UInt8], timeout: TimeAmount) async throws -> [UInt8] {
        try await loop.flatSubmit { [self] in transport.request(id, method: method, bytes, timeout: timeout) }.get()
    }

    /// Uses other certificates for future connections.
    package func use(_ credentials: PeerCredentials) {
        loop.execute { [self] in transport.credentials = credentials }
    }

    /// Closes the connections to nodes whose certificates have expired and were replaced, or whose authority is no longer
    /// trusted. Nodes connect again with their current certificates.
    package func closeOutdatedConnections() {
        loop.execute { [self] in transport.closeOutdated() }
    }

    package func status() async throws -> ReplicaStatus {
        let nodes = Set(stateApplier.state.nodes.keys)
        return try await loop.submit { [self] in
            let second = 100.0
            let others = nodes.union(raft.members.all).subtracting([raft.id]).sorted()
            return ReplicaStatus(
                id: raft.id, agreement: raft.status, last: raft.last, commit: raft.commit,
                applied: stateApplier.applied, first: raft.base.position.index + 1, members: raft.members,
                settledVoters: raft.settledVoters,
                peers: others.map { id in
                    let known = raft.status.role == .leader ? raft.peer(id) : nil
                    return .init(
                        id: id, match: known?.match, silenceSeconds: known.map { Double($0.silence) / second },
                        replication: raft.status.role == .leader ? raft.replication(to: id) : nil,
                        isConnected: transport.isConnected(id), failure: transport.failure(of: id),
                        program: transport.listener.program(of: id))
                },
                writeLatency: logWriter.latency,
                leaderlessSeconds: raft.status.leader == nil
                    ? Double((NIODeadline.now() - leaderSeen).nanoseconds) / 1e9 : nil,
                counters: transport.counters, refusals: transport.listener.recentRefusals,
                alarms: alarms.all.filter(\.kind.isClusterAlarm).map(\.text), digests: stateApplier.knownDigests,
                stopped: stopReason, shortfalls: shortfalls)
        }
        .get()
    }

    /// Ends this node's part in the consensus for good, because its answers could be wrong from now on. Forwarding continues.
    func halt(_ reason: String, remedy: String) {
        loop.execute { [self] in
            guard stopReason == nil else { return }
            haltRemedy = remedy
            step(.halt(reason))
        }
    }

    func halt(_ error: StoreError) { halt("\(error)", remedy: Replica.diskRemedy) }

    static let diskRemedy = "check the disk (dmesg), then systemctl restart selvage"

    func stopped(_ reason: String) {
        // Raft stops by itself only if two members disagree on what was decided.
        let remedy =
            haltRemedy
            ?? "its log has diverged from the cluster's, for example after a disk restore: "
            + "selvage cluster remove \(transport.name(of: id)), then empty its directory and let it join again"
        stopReason = "\(reason): \(remedy)"
        overdue.store(.max, ordering: .releasing)
        alarms.raise(Alarm(.stopped, "this node no longer takes part in the cluster: \(reason)", remedy: remedy))
        failWaiting(.stopped("\(reason): \(remedy)"))
    }

    func changed(_ status: Status) {
        acknowledgedElsewhere.store(status.role == .leader ? raft.last.index : .max, ordering: .releasing)
        if status.leader != nil { transport.isFresh = false }
        leadership.withLock { $0 = status }
        onLeadership.closure?(status)
        if status.leader != announced?.leader || status.role != announced?.role {
            switch status.role {
            case .leader: log.info("elected leader", metadata: ["term": "\(status.term)"])
            case .follower:
                if let leader = status.leader {
                    log.info(
                        "following the leader",
                        metadata: ["peer": "\(transport.name(of: leader))", "term": "\(status.term)"])
                } else {
                    log.warning("no leader", metadata: ["term": "\(status.term)"])
                }
            default: break
            }
            announced = status
        }
        if status.leader != nil { retrySubmissions() }
    }

    private func applied(_ applied: [Applied]) {
        if applied.contains(where: { $0.changesCluster }) {
            follow(stateApplier.state)
            // Keys and members are used without asking the leader first.
            step(.announce)
            // A node that restarts without a leader must not accept a deleted key.
            stateApplier.flushLater()
        }
        if applied.contains(where: { $0.changesRights }) {
            history.wake()
        }
        for one in applied {
            guard let session = one.session, let outcome = one.outcome, isOwn(session.client) else { continue }
            answered(session, outcome)
        }
        if let last = applied.last { answerBarriers(last.position.index) }
    }

    /// Sets the unreachable addresses of hosts and their substitutes. Connections to newly unreachable addresses are reopened.
    package func setDetours(_ detours: [String: Detour]) {
        loop.execute { [self] in
            guard detours != self.detours else { return }
            self.detours = detours
            follow(stateApplier.state)
        }
    }

    /// Updates the transport with the nodes of a state.
    func follow(_ state: ClusterState) {
        var addresses = configuration.peers
        var around: [NodeID: String] = [:]
        var down: [NodeID: Set<String>] = [:]
        var names: [NodeID: String] = [:]
        for node in state.nodes.values {
            names[node.id] = node.name
            guard let address = splitAddress(node.peerAddress) else { continue }
            addresses[node.id] = address
            if let detour = detours[node.name] { down[node.id] = Set(detour.down.map(\.description)) }
            if let host = detours[node.name]?.replacing(address.host), host != address.host { around[node.id] = host }
        }
        addresses[raft.id] = nil
        voters = Set(state.nodes.values.filter { $0.role == .voter }.map(\.id))
        format = state.format
        (transport.voters, transport.isVoter) = (voters, voters.contains(raft.id))
        transport.certificates = state.nodes.mapValues(\.certificate)
        // A removed node stays reachable until the consensus has removed it, too: its vote may be needed for that.
        transport.update(
            addresses: addresses, detours: around, down: down, names: names,
            removed: Set(state.removed.keys).subtracting(raft.members.all),
            epochs: state.nodes.mapValues(\.epoch))
        followRoster(of: state)
    }
}

/// Parses `host:port` or `[v6]:port`.
package func splitAddress(_ text: String) -> (host: String, port: Int)? {
    guard let colon = text.lastIndex(of: ":"), let port = UInt16(text[text.index(after: colon)...]), port > 0 else {
        return nil
    }
    var host = text[..<colon]
    if host.hasPrefix("["), host.hasSuffix("]") {
        host = host.dropFirst().dropLast()
    } else if host.contains(":") {
        return nil
    }
    return host.isEmpty ? nil : (String(host), Int(port))
}
