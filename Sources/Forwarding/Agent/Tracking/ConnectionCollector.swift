// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Linux
import Simulation
import Synchronization
import Topology
import Wire

/// Copies clients' entries from the datapath's table to rows, which reach other hosts, the journal, quotas and tools.
///
/// A connection gets its rows within a second, or at once if a packet or another host misses them. Most end before that, and
/// cost nothing here. Has no thread and no clock: its owner calls ``step(now:)``.
package final class ConnectionCollector: Sendable {
    /// Time between steps, between sweeps of active entries, and between sweeps of all, nanoseconds.
    package static let stepInterval: UInt64 = 100_000_000
    private static let sweepInterval: UInt64 = 750_000_000
    private static let reviewInterval: UInt64 = 30_000_000_000
    /// An entry's rows are refreshed once its last packet is so much newer.
    private static let refreshInterval: UInt64 = 1_500_000_000

    struct View {
        var fabric = Fabric(Topology(), localHost: "")
        var scope = TrackingScope()
        var replication: FlowReplication?
        /// Ports that have lost their zones, until a review has removed their entries.
        var departed: [UInt16: Tag] = [:]
        /// Ports whose rows have yet to be loaded.
        var unloaded: Set<Tag> = []
        /// Ports that were loaded once, with the time of their second load. By then their last host has handed over its connections.
        var reloads: [Tag: UInt64] = [:]
        var needsReview = false
        /// Whether the rows of the other hosts had arrived at the last load.
        var isCaughtUp = false

        var isIdle: Bool { scope.ports.isEmpty && departed.isEmpty }
        func port(_ zone: UInt16) -> PortIndex? { (scope.ports[zone] ?? departed[zone]).flatMap(fabric.port) }
    }

    private struct Progress {
        var lastStep: UInt64 = 0
        var nextSweep: UInt64 = 0
        var nextReview: UInt64 = 0
        /// Open connections without rows that the last sweep found. They get rows if they outlive the next step.
        var young: [DatapathConnection] = []
    }

    /// One round of work under one view, with its effects.
    struct Batch: ~Copyable {
        let view: View
        let now: UInt64
        var simulator: Simulator
        var entries = NewLogEntries()
        var news: Set<Tag> = []
    }

    let tracker: any ConnectionTracker
    let state: StateTable
    let view = Mutex(View())
    private let post: @Sendable (PacketThread.Message) -> Void
    private let index = Mutex(EntryIndex())
    private let adopted = Mutex<[UInt64: AdoptedEntry]>([:])
    private let seed = UInt64.random(in: .min ... .max)
    /// Locked during a sweep, so that none brings back a connection that ``end(_:in:now:)`` removes.
    private let progress = Mutex(Progress())

    /// - Parameter post: gets the tags of new rows, and frames to send.
    package init(
        _ tracker: any ConnectionTracker, _ state: StateTable, post: @escaping @Sendable (PacketThread.Message) -> Void
    ) {
        (self.tracker, self.state, self.post) = (tracker, state, post)
    }

    var isIdle: Bool { view.withLock { $0.isIdle } }

    /// Call this before flows track by the scope.
    package func follow(_ fabric: Fabric, _ scope: TrackingScope, _ replication: FlowReplication?) {
        let owners = view.withLock { $0.departed.merging($0.scope.ports) { $1 } }
        var uncontested = scope
        uncontested.ports = scope.ports.filter { owners[$0] ?? $1 == $1 }
        if uncontested.ports.count < scope.ports.count {
            // A port must not inherit the entries of its zone's last owner.
            setView(fabric, uncontested, replication)
            progress.withLock { sweep(.all, &$0, $0.lastStep) }
        }
        setView(fabric, scope, replication)
    }

    private func setView(_ fabric: Fabric, _ scope: TrackingScope, _ replication: FlowReplication?) {
        view.withLock { view in
            view.departed = view.departed.merging(view.scope.ports) { $1 }.filter { scope.ports[$0.key] == nil }
            view.unloaded.formUnion(scope.openingPorts.subtracting(view.scope.openingPorts))
            (view.fabric, view.scope, view.replication) = (fabric, scope, replication)
        }
    }

    /// Has the next sweep check all entries, because servers may have been removed.
    package func requestReview() { view.withLock { $0.needsReview = true } }

    package func step(now: UInt64) {
        progress.withLock { progress in
            progress.lastStep = now
            loadPorts(now: now)
            adoptYoung(&progress, now)
            guard now >= progress.nextSweep else { return }
            let isDue = view.withLock { exchange(&$0.needsReview, with: false) || !$0.departed.isEmpty }
            sweep(isDue || now >= progress.nextReview ? .all : .active, &progress, now)
        }
    }

    /// Gives all open connections their rows now.
    ///
    /// - Parameter isLast: whether the table ends with the node. DNS queries that wait for their reply then get rows too.
    package func collectAll(isLast: Bool = false, now: UInt64) {
        progress.withLock { progress in
            sweep(isLast ? .all : .active, withQueries: isLast, &progress, now)
            adoptYoung(&progress, now)
        }
    }

    /// Removes the entries of workloads that are gone, and gives rows to those of workloads that have moved away.
    ///
    /// - Parameter fabric: the last one that had these workloads.
    package func end(_ endings: Set<Ending>, in fabric: Fabric, now: UInt64) {
        var before = view.withLock { $0 }
        if endings.isEmpty, before.departed.isEmpty { return }
        before.fabric = fabric
        var simulator = Simulator(fabric: fabric, state: state, scope: before.scope)
        let (ended, addresses) = (EndingSet(endings), Set(endings.map(\.address)))
        progress.withLock { _ in
            withBatch(now) { batch in
                visit(.all, &batch) { entry, batch in
                    if !endings.isEmpty, let port = before.port(entry.zone),
                        entry.isEnded(by: ended, addresses, at: port, fabric, &simulator)
                    {
                        remove(entry)
                    } else if batch.view.scope.ports[entry.zone] == nil {
                        handOver(entry, &batch)
                    }
                }
            }
        }
    }

    // MARK: - Single connections

    /// Notes a flow that commits clients' entries.
    func note(_ tracking: Tracking, of request: ConnectionTuple) {
        guard case .commit(let commit)? = tracking.atSender else { return }
        index.withLock { $0.add(tracking.rows, of: request, commit, isSourceOwned: tracking.isSourceOwned) }
    }

    /// Notes a SYN that matched an entry and passed the rules.
    func noteSYN(_ tuple: ConnectionTuple, in zone: UInt16, now: UInt64) {
        adopted.withLock { $0[key(tuple, zone)]?.lastSYN = now }
    }

    /// Notes a TCP segment that no entry has accepted.
    func noteRejected(_ tuple: ConnectionTuple, in zone: UInt16) {
        adopted.withLock { $0[key(tuple, zone)]?.mayMissFIN = true }
    }

    /// Makes the rows of a connection that a device misses, even if it has just ended. Returns whether any row is new.
    package func fetch(_ tuple: ConnectionTuple, _ device: Tag, now: UInt64) -> Bool {
        guard tuple.ipProtocol == IPProtocol.tcp || tuple.ipProtocol == IPProtocol.udp else { return false }
        var isNew = false
        for (zone, tuples) in index.withLock({ $0.candidates(for: tuple, at: device) }) {
            for tuple in tuples where fetch(tuple, in: zone, now: now) { isNew = true }
        }
        return isNew
    }

    @discardableResult
    func fetch(_ tuple: ConnectionTuple, in zone: UInt16, now: UInt64) -> Bool {
        guard let entry = tracker.find(tuple, in: zone, now: now), entry.label.isClient else { return false }
        return withBatch(now) { batch in
            adopt(entry, &batch)
            return !batch.news.isEmpty
        }
    }

    // MARK: - Sweeps

    private func visit(_ scope: TrackerSweep, _ batch: inout Batch, _ body: (DatapathConnection, inout Batch) -> Void) {
        // Before the first topology, all entries would seem to be left over.
        if batch.view.isIdle { return }
        DroppedErrors.attempt("new connections aren't replicated to other hosts") {
            try tracker.sweep(scope, now: batch.now) { body($0, &batch) }
        }
    }

    private func sweep(_ scope: TrackerSweep, withQueries: Bool = false, _ progress: inout Progress, _ now: UInt64) {
        progress.nextSweep = now &+ Self.sweepInterval
        let departed = withBatch(now) { batch in
            visit(scope, &batch) { entry, batch in
                guard batch.view.scope.ports[entry.zone] != nil else { return handOver(entry, &batch) }
                guard entry.label.isClient, !entry.label.isDNS || withQueries && entry.phase == .unanswered else {
                    return
                }
                guard let last = adopted.withLock({ $0[key(entry)]?.entry }) else {
                    if !entry.phase.hasEnded { progress.young.append(entry) }
                    return
                }
                if scope == .all || (last.phase, last.translated) != (entry.phase, entry.translated)
                    || entry.used > last.used + Self.refreshInterval
                {
                    adopt(entry, &batch)
                }
            }
            return Set(batch.view.departed.keys)
        }
        guard scope == .all else { return }
        progress.nextReview = now &+ Self.reviewInterval
        closeVanished(now)
        view.withLock { view in
            let gone = departed.filter { view.departed.removeValue(forKey: $0) != nil }
            if !gone.isEmpty { index.withLock { $0.remove(zones: gone) } }
        }
    }

    /// Ends the rows of entries that a review no longer found. Only reviews see idle entries, so they miss a server's reset.
    private func closeVanished(_ now: UInt64) {
        let vanished: [DatapathConnection] = adopted.withLock { adopted in
            let lost = adopted.values.filter { $0.at < now && $0.entry.phase == .open }.map(\.entry)
            adopted = adopted.filter { $1.at >= now }
            // Without an older survivor, another program may have flushed the table.
            return adopted.values.contains { now > $0.entry.used + 2 * Self.reviewInterval } ? lost : []
        }
        withBatch(now) { batch in
            for entry in vanished where tracker.find(entry.tuple, in: entry.zone, now: now) == nil {
                close(entry, unlessUsedAfter: entry.used + Self.refreshInterval, &batch)
            }
        }
    }

    private func close(_ entry: DatapathConnection, unlessUsedAfter time: UInt64 = .max, _ batch: inout Batch) {
        guard entry.tuple.ipProtocol == IPProtocol.tcp, let port = batch.view.port(entry.zone),
            case .delivered(let rows) = entry.path(from: port, &batch.simulator)
        else { return }
        var closed = entry
        closed.phase = .closed
        let open = rows.filter { state.life(of: $0, now: batch.now).map { $0.used <= time } ?? false }
        _ = update(open, by: closed, isNew: false, port, &batch)
    }

    private func adoptYoung(_ progress: inout Progress, _ now: UInt64) {
        if progress.young.isEmpty { return }
        withBatch(now) { batch in
            for young in exchange(&progress.young, with: []) {
                if let entry = tracker.find(young.tuple, in: young.zone, now: now), entry.label.isClient,
                    !entry.phase.hasEnded
                {
                    adopt(entry, &batch)
                }
            }
        }
    }

    /// Leaves a connection to its rows, because its port has no zone here any longer.
    private func handOver(_ entry: DatapathConnection, _ batch: inout Batch) {
        guard view.withLock({ $0.scope.ports[entry.zone] == nil }) else { return }
        let isOver = entry.phase.hasEnded || entry.label.isDNS && entry.phase == .answered
        if entry.label.isClient, !isOver || adopted.withLock({ $0[key(entry)] != nil }) { adopt(entry, &batch) }
        remove(entry)
    }

    /// Removes an entry, and leaves its rows as they are.
    func remove(_ entry: DatapathConnection) {
        tracker.remove(entry)
        adopted.withLock { $0[key(entry)] = nil }
    }

    // MARK: - Rows

    private func key(_ entry: DatapathConnection) -> UInt64 { key(entry.tuple, entry.zone) }

    private func key(_ tuple: ConnectionTuple, _ zone: UInt16) -> UInt64 { tuple.directedHash(seed ^ UInt64(zone)) }

    func noteLoaded(_ entry: DatapathConnection, now: UInt64) {
        adopted.withLock { $0[key(entry)] = AdoptedEntry(entry: entry, at: now, mayMissFIN: true) }
    }

    private func noteAdopted(_ entry: DatapathConnection, isNew: Bool, now: UInt64) -> AdoptedEntry {
        adopted.withLock { adopted in
            var record = (isNew ? nil : adopted[key(entry)]) ?? AdoptedEntry(entry: entry, at: now)
            (record.entry, record.at) = (entry, now)
            adopted[key(entry)] = record
            return record
        }
    }

    /// Makes or updates the rows of a client's entry. Removes an entry that is over a quota, or has lost its server.
    private func adopt(_ entry: DatapathConnection, _ batch: inout Batch) {
        guard let port = batch.view.port(entry.zone) else { return }
        guard entry.isConsistent else { return remove(entry) }
        var last = adopted.withLock { $0[key(entry)]?.entry }
        if let earlier = last, earlier.translated != entry.translated {
            // The ports were reused between two sweeps, so the end of the earlier connection went unseen.
            close(earlier, &batch)
            last = nil
        }
        switch entry.path(from: port, &batch.simulator) {
        case .blocked: break
        case .retargeted:
            if view.withLock({ $0.fabric }) === batch.view.fabric { dismiss(entry, batch.view.fabric.tag(port)) }
        case .delivered(let rows):
            let isNew = last.map(entry.mayFollow) ?? true
            // To a firewall that was added later, the connection is new.
            if !isNew, rows.contains(where: { state.life(of: $0, now: batch.now) == nil }),
                batch.simulator.isFilteredByRows(entry.tuple, entry.label, from: port)
            {
                return remove(entry)
            }
            let record = noteAdopted(entry, isNew: isNew, now: batch.now)
            var adoption = update(rows, by: entry, isNew: isNew, port, &batch)
            let seesAllRequests =
                batch.view.scope.ports[entry.zone] != nil && !batch.view.fabric.ports[Int(port.value)].mayShareClients
            if adoption == .ended, let row = state.life(of: rows[0], now: entry.used),
                record.isLater(than: row, seesAllRequests: seesAllRequests)
            {
                adoption = update(rows, by: entry, isNew: true, port, &batch)
            }
            switch adoption {
            case .done(let news): batch.news.formUnion(news)
            case .refused: return remove(entry)
            case .ended: if entry.isIdle(now: batch.now) { return remove(entry) }
            }
        }
    }

    private func update(
        _ rows: [PathRow], by entry: DatapathConnection, isNew: Bool, _ port: PortIndex, _ batch: inout Batch
    ) -> StateTable.Adoption {
        state.adopt(
            rows, phase: entry.phase, used: entry.used, isNew: isNew, owner: batch.view.fabric.owner(of: port),
            newEntries: &batch.entries)
    }

    /// A client that waits for data would never notice that its server is gone. It replies to a segment outside its window, and
    /// that reply is reset.
    private func dismiss(_ entry: DatapathConnection, _ port: Tag) {
        remove(entry)
        guard entry.phase == .open else { return }
        let (tuple, label) = (entry.tuple, entry.label)
        let probe = Frame.tcp(
            etherSource: label.nextHopMAC, etherDestination: label.clientMAC, source: tuple.destination,
            destination: tuple.source,
            sourcePort: tuple.destinationPort, destinationPort: tuple.sourcePort, flags: UInt8(TCPFlags.ack))
        post(.emit([probe], port: port))
    }

    func withBatch<Result>(_ now: UInt64, _ body: (inout Batch) -> Result) -> Result {
        let view = view.withLock { $0 }
        var batch = Batch(
            view: view, now: now, simulator: Simulator(fabric: view.fabric, state: state, scope: view.scope))
        let result = body(&batch)
        if !batch.entries.isEmpty { view.replication?.replicate(batch.entries, first: [], now: now) }
        if !batch.news.isEmpty { post(.invalidate(batch.news)) }
        return result
    }
}

extension DatapathConnection {
    fileprivate func path(from port: PortIndex, _ simulator: inout Simulator) -> Simulator.EntryPath {
        simulator.path(of: tuple, sourcePort: translated.sourcePort, label, from: port)
    }

    /// Whether this may be a later connection on the ports of an entry that was seen before. An entry that missed its SYN-ACK stays
    /// in that phase while rows carry the connection to its end.
    fileprivate func mayFollow(_ last: DatapathConnection) -> Bool {
        last.phase.hasEnded || last.phase == .closing || phase.rawValue < last.phase.rawValue
            || last.phase == .synSent && phase != .synSent
    }

    /// False if two threads committed different servers at once: the first sets the NAT, and the last the label.
    fileprivate var isConsistent: Bool {
        label.target == 0
            || label.target == TrackingLabel.hash(ofTarget: translated.destination, port: translated.destinationPort)
    }

    /// - Parameter addresses: those of the endings.
    fileprivate func isEnded(
        by endings: EndingSet, _ addresses: Set<IPAddress?>, at port: PortIndex, _ fabric: Fabric,
        _ simulator: inout Simulator
    ) -> Bool {
        let own = fabric.ports[Int(port.value)]
        let device = own.isRouter ? fabric.routers[Int(own.device)].tag : fabric.bridges[Int(own.device)].tag
        if endings.ends(tuple, server: translated.destination, in: device) { return true }
        guard label.isClient, let server = fabric.port(ofKey: label.peer) else { return false }
        // Most entries need no simulation. Behind a floating IP, the server has another address.
        if !addresses.contains(nil), !addresses.contains(translated.destination),
            fabric.owns(fabric.ports[Int(server.value)], translated.destination)
        {
            return false
        }
        guard case .delivered(let rows) = path(from: port, &simulator) else { return false }
        return rows.contains {
            endings.ends($0.tuple, in: $0.zone) || endings.ends($0.tuple, server: translated.destination, in: $0.zone)
        }
    }
}
