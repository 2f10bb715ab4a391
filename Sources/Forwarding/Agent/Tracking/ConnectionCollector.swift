// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Gossip
import Linux
import Simulation
import Synchronization
import Topology
import Wire

/// Keeps a host's conntrack zones and their replicated records consistent. Has no thread and no clock: the agent calls
/// ``step(now:)``.
///
/// The states of a client's entry:
///
/// | state | begins | ends |
/// |---|---|---|
/// | unpublished | a flow commits it | with its record: after a second, for a quota or pool, at a query or barrier |
/// | published | a sweep writes its record, and updates it | it closes or expires, its port leaves, or rows take over |
/// | reservation | rows begin or take over the connection | with its rows, or its port leaves; never as an ordinary entry |
///
/// In each state, an idle entry is skipped by frequent sweeps, and parked if the table would drop it before its lifetime is over.
/// A barrier restores entries in their last published state. Servers' entries follow from the same records.
///
/// Lock order: `progress`, then `view`, then the locks of ``StateTable`` and the tracker, none of which calls back. Packet
/// threads never take `progress`, because a sweep holds that lock for long. The next sweep reconciles what they write meanwhile.
package final class ConnectionCollector: Sendable {
    /// Nanoseconds between the collector's periodic runs, each a call of ``step(now:)``.
    package static let stepInterval: UInt64 = 100_000_000
    /// Nanoseconds after a topology change until all flows are assumed to be updated, unless ``settle()`` reports that earlier.
    private static let settlingTime: UInt64 = 500_000_000

    /// Mechanisms that a test can disable, to prove that it detects their absence. A real node disables none.
    package struct Omissions: OptionSet, Sendable {
        package let rawValue: UInt8
        package init(rawValue: UInt8) { self.rawValue = rawValue }

        package static let reservations = Self(rawValue: 1)
        package static let clientRestore = Self(rawValue: 2)
        package static let serverRestore = Self(rawValue: 4)
        package static let recordRequests = Self(rawValue: 8)
        package static let sweeps = Self(rawValue: 16)
    }

    struct View {
        var fabric = Fabric(Topology(), localHost: "")
        var scope = TrackingScope()
        var replication: FlowReplication?
        var peers: [String: PeerID] = [:]
        /// The tunnel key of each zone's port.
        var keys: [UInt16: UInt32] = [:]
        /// For each zone that its port has left, that port's tunnel key. Kept until the zone's entries are removed.
        var departed: [UInt16: UInt32] = [:]
        /// Ports that have never been bound, and so have no connections to restore.
        var unusedPorts: Set<UInt32> = []
        /// Zones that are closed to new connections, and whose barrier hasn't started yet.
        var closed: Set<UInt16> = []
        /// Zones whose barriers still expect records, even if a timeout has opened them.
        var incomplete: Set<UInt16> = []
        /// Whether the zones were closed by a restart or a flush, rather than by a port's arrival. The barrier then restores
        /// entries from the records that this host already has, before the other hosts answer.
        var trustsOwnRecords = false
        var settledAt: UInt64 = 0
        var needsReview = false
        /// Whether connections that rows translate by SNAT may still lack reservations, as after a node's start. No
        /// SNAT ports are lent meanwhile, because a zone could give such a connection's tuple to a new entry.
        var lacksSNATReservations = false

        var isIdle: Bool { keys.isEmpty && departed.isEmpty }
        var host: Tag { .host(fabric.localHost) }

        func port(_ zone: UInt16) -> PortIndex? { (keys[zone] ?? departed[zone]).flatMap(fabric.port(ofKey:)) }

        func zone(ofPort key: UInt32) -> UInt16? {
            fabric.port(ofKey: key).flatMap { scope.zones[fabric.tag($0)] } ?? departed.first { $0.value == key }?.key
        }
    }

    struct Progress {
        var nextSweep: UInt64 = 0
        var nextReview: UInt64 = 0
        var nextEviction: UInt64 = 0
        var nextQuotaEviction: UInt64 = 0
        /// Answered TCP connections and reservations that the last sweep found without a record. They get one only if they
        /// are still open at the next ``step(now:)``, so that short connections cost no replication.
        var young: [DatapathConnection] = []
        /// When a sweep first saw each UDP session in use that hasn't proved to be a stream.
        var firstUse: [Tag: UInt64] = [:]
        /// The tenants so close to a quota that the last sweep wrote records even for their single UDP exchanges.
        var fullyRecorded: Set<Tag> = []
        var barriers: [Barrier] = []
        /// For each kind of sweep whose last run found no entry, the datapath's activity counter before that run. The sweep is
        /// skipped until the counter changes.
        var emptyAt: [TrackerSweep: UInt64] = [:]
    }

    /// One round of the collector's work, on a snapshot of the topology and zones. Collects the state changes to replicate, and
    /// the tags of flows to invalidate.
    struct Batch: ~Copyable {
        let view: View
        let now: UInt64
        /// False while a node that has just started may have missing or outdated rows. Sweeps then leave reservations alone.
        let hasRows: Bool
        var simulator: Simulator
        var entries = NewLogEntries()
        var news: Set<Tag> = []
        /// Hosts that must get the new rows ahead of the next packet.
        var urgent: [PeerID] = []
        var halfOpen = 0
        var claims = 0
        /// Whether a dump of the conntrack table has completed without an error.
        var hasReadTable = false
        /// Clients' entries of closed TCP connections whose client or server is migrating. The most recent ones get records.
        var closedEntries: [DatapathConnection] = []
        var hasFailoverPeers: [PortIndex: Bool] = [:]
    }

    let tracker: any ConnectionTracker
    let state: StateTable
    let omissions: Omissions
    let view = Mutex(View())
    let progress = Mutex(Progress())
    let post: @Sendable (PacketThread.Message) -> Void
    let counted = Mutex(BarrierCounters())
    let wake: @Sendable () -> Void
    let activity: @Sendable () -> UInt64?

    /// - Parameters:
    ///   - wake: called when ``step(now:)`` is due at once.
    ///   - activity: a number that changes whenever the table may have got or used an entry; `nil` if that is unknown.
    ///   - post: gets the tags of changed state, and frames to send.
    package init(
        _ tracker: any ConnectionTracker, _ state: StateTable, omitting omissions: Omissions = [],
        wake: @escaping @Sendable () -> Void = {}, activity: @escaping @Sendable () -> UInt64? = { nil },
        post: @escaping @Sendable (PacketThread.Message) -> Void
    ) {
        (self.tracker, self.state, self.omissions, self.wake, self.post) = (tracker, state, omissions, wake, post)
        self.activity = activity
    }

    var isIdle: Bool { view.withLock { $0.isIdle } }
    var mayLendPorts: Bool { view.withLock { !$0.lacksSNATReservations } }
    package var counters: BarrierCounters { counted.withLock { $0 } }

    /// Applies a new topology and tracking scope, and closes the zones that a barrier must restore. Call this before any flow
    /// uses the new scope.
    package func follow(
        _ fabric: Fabric, _ scope: TrackingScope, _ replication: FlowReplication?, peers: [String: PeerID] = [:],
        now: UInt64
    ) {
        let keys = scope.ports.compactMapValues { fabric.port($0).map { fabric.ports[Int($0.value)].tunnelKey } }
        let old = view.withLock { view in
            let old = view
            if fabric !== old.fabric { view.unusedPorts = Self.unusedPorts(in: fabric, after: old) }
            view.departed = old.departed.merging(old.keys) { $1 }.filter { keys[$0.key] != $0.value }
            view.keys = keys.filter { view.departed[$0.key] == nil }
            (view.fabric, view.scope, view.replication, view.peers) = (fabric, scope, replication, peers)
            view.settledAt = now + Self.settlingTime
            // This is the node's first topology, and the table may have entries of its previous run.
            if old.fabric.localHost.isEmpty { (view.needsReview, view.lacksSNATReservations) = (true, true) }
            return old
        }
        state.setLocalHost(.host(fabric.localHost))
        // A zone is passing to another port. Empty it now, so that the new port doesn't inherit the previous port's entries.
        if view.withLock({ $0.keys.count < keys.count }) { progress.withLock { _ in releaseDeparted(now: now) } }
        let gained = keys.filter { old.keys[$0.key] != $0.value }
        let unused = view.withLock { $0.unusedPorts }
        let isStart = old.fabric.topology.hosts.isEmpty
        var closed: [UInt16: UInt32] = [:]
        for (zone, key) in gained {
            let sentinel = Sentinel(zone: zone, port: key)
            if unused.contains(key) {
                sentinel.add(to: tracker, now: now)
            } else if !isStart || !sentinel.isIn(tracker, now: now) {
                closed[zone] = key
            }
        }
        view.withLock { view in
            view.keys = keys
            view.unusedPorts.subtract(keys.values)
            if !closed.isEmpty { view.trustsOwnRecords = isStart }
            view.closed.formUnion(closed.keys)
            // Mark the zones as being restored while holding the `view` lock. A finishing barrier takes that lock too, so it
            // can't open a zone that was just closed again.
            state.changeGates { $0.restoring = $0.restoring.union(closed.values).intersection(keys.values) }
        }
        // Start counting the connections of tenants near a quota now, because a low quota must hold from the first packet on.
        let counted = tenantsNearQuotas().counted
        var isChanged = false
        state.changeGates { isChanged = exchange(&$0.counted, with: counted) != counted }
        if isChanged { post(.invalidate([TrackingScope.tag])) }
        if !closed.isEmpty { wake() }
    }

    private static func unusedPorts(in fabric: Fabric, after old: View) -> Set<UInt32> {
        // At a node's start, any port may have connections, so none counts as unused.
        if old.fabric.topology.hosts.isEmpty { return [] }
        let ports = fabric.topology.ports.bound(to: fabric.localHost).values.joined().compactMap(fabric.port)
        return Set(
            ports.filter(fabric.isTrackable).map { fabric.ports[Int($0.value)].tunnelKey }.filter {
                old.unusedPorts.contains($0) || old.fabric.boundPort(ofKey: $0) == nil
            })
    }

    /// Notes that all flows reflect the latest topology. No flow commits in a zone that its port has left, so the next step may
    /// empty those zones.
    package func settle() {
        view.withLock { $0.settledAt = 0 }
        wake()
    }

    /// Has the next sweep check all entries, because servers may have been removed.
    package func requestReview() { view.withLock { $0.needsReview = true } }

    /// Does the periodic work that is due: barriers, sweeps and evictions. Returns the time at which to call it again.
    @discardableResult
    package func step(now: UInt64) -> UInt64 {
        progress.withLock { progress in
            if view.withLock({ now >= $0.settledAt }) {
                releaseDeparted(now: now)
                answerRecordRequests(now: now)
                addSNATReservations(now: now)
            }
            noticeFlush(now: now)
            let deadline = advanceBarriers(&progress, now: now)
            let (moves, contested) = (state.clientMoves.takeNews(), state.takeContestedRecords())
            if isIdle { return now + 8 * Self.stepInterval }
            publishYoung(&progress, now: now)
            followTakeovers(moves.takeovers, now: now)
            endSuperseded(among: contested, now: now)
            removeClosedPredecessors(of: moves.opened, now: now)
            keepServerEntries(of: moves.handedOver, now: now)
            if !moves.prefixes.isEmpty { post(.invalidate(moves.prefixes)) }
            if now >= progress.nextSweep, !omissions.contains(.sweeps) {
                let isDue = view.withLock { exchange(&$0.needsReview, with: false) } || now >= progress.nextReview
                sweep(isDue ? .all : .active, &progress, now: now)
            }
            followLimits(&progress, now: now)
            return min(deadline, now + Self.stepInterval)
        }
    }

    /// Writes the records of this host's connections now, without waiting for a sweep.
    ///
    /// - Parameter isLast: whether the node is stopping, and may lose its conntrack table. DNS queries that wait for their reply
    ///   then get records too.
    package func collectAll(isLast: Bool = false, now: UInt64) {
        progress.withLock { _ in
            withBatch(now) { batch in
                visit(.all, &batch) { entry, batch in
                    if isLast, !entry.label.isClient { publishClaim(entry, &batch) }
                    guard entry.label.isClient, !entry.label.isDNS || isLast && !entry.phase.isAnswered else { return }
                    publish(entry, &batch)
                }
            }
        }
    }

    /// Removes the entries of workloads that are gone.
    ///
    /// - Parameter fabric: the last fabric that still had the removed workloads.
    package func end(_ endings: Set<Ending>, in fabric: Fabric, now: UInt64) {
        if endings.isEmpty { return }
        var before = view.withLock { $0 }
        before.fabric = fabric
        var simulator = Simulator(fabric: fabric, state: state, scope: before.scope)
        let (ended, addresses) = (EndingSet(endings), Set(endings.map(\.address)))
        progress.withLock { _ in
            withBatch(now) { batch in
                visit(.all, &batch) { entry, batch in
                    guard let port = before.port(entry.zone), entry.mayBeEnded(by: ended, addresses, at: port, fabric)
                    else { return }
                    guard entry.label.isClient else { return remove(entry, &batch) }
                    // A record lists the addresses on the entry's path, which tell whether it uses a removed workload.
                    // Prefer one made by simulating the entry now. The stored record may be of an earlier connection to
                    // another server, and the entry would then survive its own server's removal.
                    var record = makeRecord(of: entry, at: port, nil, before)
                    if case .delivered(let path) = entry.route(from: port, &simulator) {
                        record = makeRecord(of: entry, at: port, path, before)
                    } else if let known = self.record(of: entry, at: port, before) {
                        record = known.value
                    } else if ended.ends(entry.tuple, server: entry.translated.destination, in: fabric.device(of: port))
                    {
                        return remove(entry, &batch)
                    }
                    if EntryKey(owner: fabric.trackingID(of: port), entry.tuple).hasLostWorkload(record, ended.ends) {
                        remove(entry, &batch)
                    } else if record.path.rows(after: entry.tuple).contains(where: {
                        ended.ends($0.tuple, server: $0.server, in: $0.zone)
                    }) {
                        // This connection belongs to another workload with the removed workload's address, so it goes on.
                        // But the ending also deletes its rows and its server's entry, which know only the address. Publish
                        // the record, so that they can be rebuilt.
                        publish(entry, &batch)
                    }
                }
            }
        }
    }

    /// Visits entries, without sentinels.
    func visit(_ scope: TrackerSweep, _ batch: inout Batch, _ body: (DatapathConnection, inout Batch) -> Void) {
        // Visit nothing while this host has no zones: before the first topology, all entries would look like leftovers.
        if batch.view.isIdle { return }
        DroppedErrors.attempt("new connections aren't replicated to other hosts") {
            try tracker.sweep(scope, now: batch.now) { if !Sentinel.matches($0) { body($0, &batch) } }
            batch.hasReadTable = true
        }
    }

    func withBatch<Result>(_ now: UInt64, _ body: (inout Batch) -> Result) -> Result {
        let view = view.withLock { $0 }
        var batch = Batch(
            view: view, now: now, hasRows: view.replication?.mayPickUp(now: now) ?? true,
            simulator: Simulator(fabric: view.fabric, state: state, scope: view.scope))
        let result = body(&batch)
        if !batch.entries.isEmpty { view.replication?.replicate(batch.entries, first: batch.urgent, now: now) }
        if !batch.news.isEmpty { post(.invalidate(batch.news)) }
        return result
    }
}

extension DatapathConnection {
    func route(from port: PortIndex, _ simulator: inout Simulator) -> Simulator.EntryRoute {
        simulator.path(of: tuple, translated: translated, label, from: port)
    }

    /// Whether the endings may apply to this entry. This quick test spares most clients' entries a simulation, and is the only
    /// test for a server's entry.
    ///
    /// - Parameter addresses: the addresses of the endings.
    fileprivate func mayBeEnded(
        by endings: EndingSet, _ addresses: Set<IPAddress?>, at port: PortIndex, _ fabric: Fabric
    ) -> Bool {
        if endings.ends(tuple, server: translated.destination, in: fabric.device(of: port)) { return true }
        guard label.isClient else { return false }
        if [nil, tuple.source, translated.destination].contains(where: addresses.contains) { return true }
        // Neither of the entry's addresses has an ending, but its destination may be a floating IP of a removed server.
        // Unless the server's port owns that destination itself, only a simulation can tell the server's real address.
        guard let server = fabric.port(ofKey: label.peer) else { return !label.isReservation }
        return !fabric.owns(fabric.ports[Int(server.value)], translated.destination)
    }
}
