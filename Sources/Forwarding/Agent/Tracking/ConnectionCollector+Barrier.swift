// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Gossip
import Simulation
import Synchronization
import Topology
import Wire

/// Counters of restored zones.
package struct BarrierCounters: Sendable {
    package var restoredEntries: UInt64 = 0
    /// Barriers that opened their zones without a host's answer. That host's youngest connections may be lost.
    package var timeouts: UInt64 = 0
    package var flushes: UInt64 = 0
    /// Total time during which at least one zone was closed to new connections. The agent's collector thread measures it.
    package var closedNanoseconds: UInt64 = 0
}

/// The barrier: a zone accepts no new connection until the entries of all existing connections are restored. A barrier runs after
/// a migration, a restart that has lost the conntrack table, and a flush.
///
/// 1. Close the zone. Packets without an entry are held.
/// 2. Ask the other hosts to publish their connections with its port. The port's last host first stops committing.
/// 3. Insert claimed and answered connections before others, and later before earlier. Servers' entries follow from the same
///    records.
/// 4. Add the sentinel, and open.
extension ConnectionCollector {
    struct Barrier {
        /// The zones being restored, each with its port's tunnel key.
        var zones: [UInt16: UInt32]
        var began: UInt64
        /// Whether a flush or restart took the zones' entries. No host can then update the records of those entries, so they may
        /// be outdated.
        var hasLostEntries: Bool
        var requests: [UInt64]?
        var hasAskedForCopies = false
        /// Whether the zones have been opened after a timeout. Late answers still restore the entries whose tuples are free.
        var isOpen = false
    }

    package static let barrierNanoseconds: UInt64 = 1_000_000_000
    private static let lateAnswerNanoseconds: UInt64 = 30_000_000_000
    /// A barrier for more ports than this sends one request for all of this host's ports, instead of one request per port.
    private static let maxRequests = 16

    /// Starts a barrier for newly closed zones, and advances all barriers. Returns the time of the next barrier timeout.
    func advanceBarriers(_ progress: inout Progress, now: UInt64) -> UInt64 {
        let (closed, trustsOwnRecords) = view.withLock { view in
            (view.keys.filter { view.closed.contains($0.key) }, view.trustsOwnRecords)
        }
        if !closed.isEmpty {
            view.withLock { view in
                view.closed.subtract(closed.keys)
                view.incomplete.formUnion(closed.keys)
            }
            for index in progress.barriers.indices {
                for zone in closed.keys { progress.barriers[index].zones[zone] = nil }
            }
            progress.barriers.append(Barrier(zones: closed, began: now, hasLostEntries: trustsOwnRecords))
            prepare(closed, now: now)
            // After a flush or restart, restore at once from the records that this host has, so that packets of existing
            // connections aren't held until the other hosts answer. The servers' entries for connections to published ports
            // and announced VIPs are restored only later.
            if trustsOwnRecords { restore(closed, isClosed: true, isEarly: true, now: now) { _ in true } }
        }
        progress.barriers = progress.barriers.compactMap { advance($0, now: now) }
        let incomplete = Set(progress.barriers.flatMap(\.zones.keys))
        view.withLock { $0.incomplete = incomplete }
        return progress.barriers.filter { !$0.isOpen }.map { $0.began + Self.barrierNanoseconds }.min() ?? .max
    }

    /// Prepares zones for a restore: removes their sentinels, and empties a zone whose sentinel names another port, which had the
    /// zone before the node restarted.
    private func prepare(_ zones: [UInt16: UInt32], now: UInt64) {
        let foreign = Set(zones.filter { Sentinel.find(in: $0, tracker, now: now)?.label.peer ?? $1 != $1 }.keys)
        for zone in zones.keys { Sentinel.remove(from: zone, tracker, now: now) }
        if foreign.isEmpty { return }
        withBatch(now) { visit(.all, &$0) { entry, _ in if foreign.contains(entry.zone) { tracker.remove(entry) } } }
    }

    /// Returns `nil` once the barrier is done.
    private func advance(_ old: Barrier, now: UInt64) -> Barrier? {
        var barrier = old
        let view = view.withLock { $0 }
        barrier.zones = barrier.zones.filter { view.keys[$0] == $1 }
        let awaited = view.peers.filter { state.canReach(.host($0.key)) && !state.isStopped(.host($0.key)) }.values
        var isComplete = omissions.contains(.recordRequests) || view.fabric.topology.hosts.count < 2
        if !isComplete, let replication = view.replication {
            let ports = barrier.zones.count > Self.maxRequests ? [0] : barrier.zones.values.sorted()
            let requests =
                barrier.requests ?? ports.map { replication.requestRecords(of: $0, from: Set(awaited), now: now) }
            barrier.requests = requests
            isComplete =
                requests.allSatisfy { replication.pendingPeers(of: $0).isDisjoint(with: awaited) }
                && awaited.allSatisfy(replication.hasCompared)
            // Halfway to the timeout, compare tables with up to two hosts that have answered. They may have copies of a silent
            // host's last records.
            if !isComplete, !barrier.hasAskedForCopies, now >= barrier.began + Self.barrierNanoseconds / 2 {
                barrier.hasAskedForCopies = true
                let responsive = Set(awaited).subtracting(requests.flatMap(replication.pendingPeers))
                responsive.sorted().prefix(2).forEach(replication.requestComparison)
            }
        }
        let isLate = !barrier.isOpen && now >= barrier.began + Self.barrierNanoseconds
        if isComplete || isLate, !barrier.zones.isEmpty {
            // Publish local entries too: this host's own clients may have connections to the barrier's ports that have no record
            // yet.
            publish(toward: Set(barrier.zones.values), now: now)
            let answered = Set(view.peers.filter { awaited.contains($0.value) && isComplete }.keys.map(Tag.host))
            let restored = view.zonesByTrackingID(barrier.zones.keys)
            let published = self.view.withLock { view in
                view.zonesByTrackingID(Set(view.keys.keys).subtracting(view.incomplete).subtracting(view.closed))
            }
            restore(barrier.zones, isClosed: !barrier.isOpen, now: now) { record in
                if record.value.host == view.host { return published[record.key.owner] == nil }
                return !answered.contains(record.value.host) || restored[record.key.owner] != nil && old.hasLostEntries
            }
            if !isComplete { counted.withLock { $0.timeouts += 1 } }
            barrier.isOpen = true
        }
        guard isComplete || barrier.zones.isEmpty || now >= barrier.began + Self.lateAnswerNanoseconds else {
            if barrier.isOpen, !old.isOpen { open(barrier.zones, now: now) }
            return barrier
        }
        if !old.isOpen { open(barrier.zones, now: now) }
        for request in barrier.requests ?? [] { view.replication?.cancel(request: request) }
        return nil
    }

    private func open(_ zones: [UInt16: UInt32], now: UInt64) {
        let tags = view.withLock { view in
            let zones = zones.filter { view.keys[$0] == $1 && !view.closed.contains($0) }
            return zones.compactMapValues { view.fabric.port(ofKey: $0).map(view.fabric.tag) }
        }
        for (zone, key) in zones where tags[zone] != nil {
            Sentinel(zone: zone, port: key).add(to: tracker, now: now)
        }
        view.withLock { view in
            state.changeGates {
                $0.restoring.subtract(zones.filter { tags[$0.key] != nil && !view.closed.contains($0.key) }.values)
            }
        }
        post(.invalidate(Set(tags.values)))
    }

    /// Adds entries to the zones from the records and rows that this host has.
    ///
    /// - Parameter isClosed: whether the zones are still closed to new connections. A record then replaces a conflicting entry.
    /// - Parameter isOutdated: whether a record may lag behind its entry.
    /// - Parameter isEarly: whether the other hosts have yet to answer.
    private func restore(
        _ zones: [UInt16: UInt32], isClosed: Bool, isEarly: Bool = false, now: UInt64,
        isOutdated: (StoredRecord) -> Bool
    ) {
        withBatch(now) { batch in
            let zoneOfPort = batch.view.zonesByTrackingID(zones.keys)
            let records = state.records { key, record in
                !record.phase.hasEnded && !record.isClaim
                    && (zoneOfPort[key.owner] != nil || zoneOfPort[record.server] != nil)
            }
            var entries: [DatapathConnection] = []
            let ranked = records.filter { !contradictsRows($0) && state.successor(of: $0) == nil }.map {
                // A record that shows only a SYN may be behind: if an earlier restore has added its server's entry, the
                // server may have replied since. Rank that record as possibly answered, so that an unanswered request
                // doesn't get its tuple.
                let mayBeAnswered = isOutdated($0) || hasServerEntry(of: $0, in: zoneOfPort[$0.value.server], now: now)
                return (rank: rank(of: $0, mayBeAnswered: mayBeAnswered), record: $0)
            }
            let order = ranked.sorted {
                ($0.rank, $0.record.opened, $0.record.stamp) > ($1.rank, $1.record.opened, $1.record.stamp)
            }
            for var record in order.map(\.record) {
                if mayHaveExpired(record, now: now) {
                    // The UDP session may have expired, and another connection may have its tuple at the server by now.
                    // Restore it as unanswered, because a collision gives an unanswered session another source port, but
                    // only drops an answered session's datagram.
                    record.value.phase = .unanswered
                } else if isOutdated(record), !mayHaveCollided(record) {
                    // The handshake or the first UDP reply may have passed after the record was written, so assume that it
                    // did. Otherwise an established connection would get the short lifetime of an unanswered one.
                    if record.value.phase.isHalfOpen { record.value.phase = .open }
                    if record.value.phase == .unanswered { record.value.phase = .answered }
                }
                // Count the restored entry as used now. An unchanged record is replicated only a few times in its lifetime,
                // so its time of last use may be far too old, and would make the entry expire early.
                record.used = now
                if let zone = zoneOfPort[record.key.owner], !omissions.contains(.clientRestore) {
                    entries.append(DatapathConnection(client: record, in: zone))
                }
                // For a connection to a published port or an announced VIP, restore the server's entry only after the other
                // hosts answer. That entry decides which host replies leave through. A later connection through another host
                // may have the tuple by now, and its replies would go to the wrong host.
                if isEarly, Transit.isEntry(record.key.tuple.destination) || record.value.traits.contains(.external) {
                    continue
                }
                if let zone = zoneOfPort[record.value.server], !omissions.contains(.serverRestore) {
                    entries.append(DatapathConnection(server: record, in: zone))
                }
            }
            // Until the other hosts answer, build reservations only from rows that have seen a reply. Unanswered rows may be
            // left over from a request that lost a collision. Their reservation would take the tuple from the connection
            // that won, whose record may not have arrived yet.
            let rows = state.translationsToReserve().filter { !isEarly || $0.life.isAnswered }
            entries += reservations(for: rows, in: Set(zones.keys), &batch)
            if !isEarly { entries += closedEntries(in: zoneOfPort, now: now) }
            var taken: Set<Tag> = []
            for entry in entries {
                let tuples = [entry.tuple, entry.translated.reversed].map {
                    Tag.entry($0, sentBy: Tag(bits: UInt64(entry.zone)))
                }
                guard !tuples.contains(where: taken.contains) else { continue }
                taken.formUnion(tuples)
                if tracker.add(entry, now: now)
                    || isClosed && !entry.phase.hasEnded && replaceRivals(of: entry, now: now)
                {
                    counted.withLock { $0.restoredEntries += 1 }
                }
            }
            // Release the ports' held packets for another lookup, because some now have an entry.
            batch.news.formUnion(zones.keys.compactMap(batch.view.port).map(batch.view.fabric.tag))
        }
    }

    /// A record's priority among records with one tuple; the highest is restored. A connection that the server's host has claimed
    /// comes first, then connections that are answered, or may have been since their record was written.
    private func rank(of record: StoredRecord, mayBeAnswered: Bool) -> Int {
        let claim = state.record(EntryKey(owner: record.value.server, record.value.delivered))?.value
        // A claim tells only which of two colliding requests the server accepted, so ignore it for a TCP connection that is
        // past its handshake. The claim outlasts that handshake, and the server's zone may have given the tuple to another
        // client since.
        let isPastHandshake = record.value.phase == .open || record.value.phase == .closing
        if let claim, claim.isClaim, claim.claimant == record.value.claimant, !isPastHandshake { return 3 }
        // Rank a reservation last if its DNAT names one server, but its recorded path leads to another. A crash may have
        // lost its rows and brought back those of an earlier connection. The path is then that earlier connection's, and
        // must not displace a real connection to that server.
        if record.value.label.isReservation, record.value.translated.destination != record.value.delivered.destination {
            return 0
        }
        if record.value.phase.isAnswered { return 2 }
        return mayBeAnswered ? (mayHaveCollided(record) ? 1 : 2) : 0
    }

    /// Whether a record's request may have lost a collision: it has had no reply, and an answered connection with another
    /// client tuple has the same tuple at the server. A barrier must not assume that such a request was answered meanwhile.
    private func mayHaveCollided(_ record: StoredRecord) -> Bool {
        guard !record.value.phase.isAnswered,
            let holder = state.liveRecord(of: record.value.delivered.reversed, sentBy: record.value.server)
        else { return false }
        return holder.value.phase.isAnswered && holder.key.tuple != record.key.tuple
    }

    /// Whether the server's zone has already accepted the SYN of a record that shows no reply yet: the zone has a server's
    /// entry with the SYN's tuple and the record's claimant.
    private func hasServerEntry(of record: StoredRecord, in zone: UInt16?, now: UInt64) -> Bool {
        guard record.value.phase == .synSent, let zone,
            let entry = tracker.find(record.value.delivered, in: zone, now: now)
        else { return false }
        return !entry.label.isClient && entry.label.claimant == record.value.claimant
    }

    /// Whether an answered UDP session has been idle for its whole lifetime, going by its record. Hosts keep a record for a
    /// while after the session's entries have expired, so the record doesn't prove that the session still has its tuple at
    /// the server.
    private func mayHaveExpired(_ record: StoredRecord, now: UInt64) -> Bool {
        record.value.phase == .answered && record.value.isOwnedByEntry
            && now >= record.used + UInt64(record.value.lifetimeSeconds) * 1_000_000_000
    }

    /// Whether a reservation's record disagrees with the current rows, and so describes an earlier connection. The rows are
    /// right, because they reach other hosts sooner than records.
    private func contradictsRows(_ record: StoredRecord) -> Bool {
        record.value.label.isReservation
            && record.rows.contains { row in
                guard case .translation(let use) = row, let known = state.translation(use.original, zone: use.zone)
                else { return false }
                return known.reply != use.reply
            }
    }

    /// Replaces the entries that have a restored entry's tuples: outdated copies, or connections that opened just after a flush.
    /// Returns whether the restored entry was added.
    private func replaceRivals(of entry: DatapathConnection, now: UInt64) -> Bool {
        let rivals = [entry.tuple, entry.translated.reversed].compactMap { tracker.find($0, in: entry.zone, now: now) }
        for rival in rivals {
            let isSame = (rival.tuple, rival.translated) == (entry.tuple, entry.translated)
            if isSame, (rival.label.claimant, rival.label.target) == (entry.label.claimant, entry.label.target) {
                if rival.phase.isHalfOpen, !entry.phase.isHalfOpen { tracker.update(entry) }
                return false
            }
            // Keep a half-open client's entry, and don't restore over it. Only a SYN creates such an entry, so the client
            // has ended the recorded connection and is opening a new one with the same tuple, which the restore would break.
            if rival.tuple == entry.tuple, entry.tuple.ipProtocol == IPProtocol.tcp, rival.label.isClient,
                rival.phase.isHalfOpen
            {
                return false
            }
            // Don't replace a TCP entry that has a lent SNAT port with the reservation of a connection whose SNAT port rows
            // chose. The entry began with a SYN that those rows didn't translate, so the rows belong to an earlier
            // connection, and their reservation would break the current one.
            if rival.tuple == entry.tuple, entry.tuple.ipProtocol == IPProtocol.tcp, rival.label.hasLentPort,
                entry.label.target == TrackingLabel.rowsTarget
            {
                return false
            }
        }
        rivals.forEach(tracker.remove)
        return tracker.add(entry, now: now)
    }

    /// Builds reservations for connections that rows own and that have no record, because they began at a port without a zone, or
    /// come from a journal that has no records.
    func reservations(for rows: [TranslationTable.Record], in zones: Set<UInt16>, _ batch: inout Batch)
        -> [DatapathConnection]
    {
        if rows.isEmpty || omissions.contains(.reservations) { return [] }
        let (view, fabric) = (batch.view, batch.view.fabric)
        var zoneOfAddress: [IPAddress: [(zone: UInt16, tenant: Tag)]] = [:]
        var hasOtherClients = false
        for zone in zones {
            guard let port = view.port(zone).map({ fabric.ports[Int($0.value)] }) else { continue }
            hasOtherClients = hasOtherClients || port.isRouter || port.addressCount == 0 || port.allowedCount > 0
            let leased = [AddressFamily.ipv4, .ipv6].compactMap { state.leasedAddress(at: port.tag, family: $0) }
            for address in port.isRouter ? [] : fabric.addresses(of: port).map(\.address) + leased {
                zoneOfAddress[address, default: []].append((zone, port.tenant))
            }
        }
        let routers = Dictionary(fabric.topology.routers.keys.map { (Tag.router($0), $0) }) { $1 }
        var entries: [DatapathConnection] = []
        for (tag, rows) in Dictionary(grouping: rows, by: \.zone) {
            guard let router = routers[tag] else { continue }
            let inner = fabric.topology.ports(of: router).first { !$0.path.isOutside }.flatMap { fabric.port($0.path) }
            let outside = fabric.port(PortPath(outsideOf: router, on: fabric.localHost))
            for row in rows {
                // Reserve the tuple in the server's zone too, unless the connection is finished. The zone may have given a
                // finished connection's tuple to a new connection that has no record yet, and the reservation would displace
                // that one.
                let keepsSource = row.original.source == row.reply.destination
                let hasServerEntry = !row.life.isFinished && keepsSource
                for (zone, tenant) in hasServerEntry ? zoneOfAddress[row.reply.source] ?? [] : []
                where tenant == .tenant(router.tenant) {
                    let (tuple, label) = (
                        row.reply.reversed, TrackingLabel(isClient: false, peer: TrackingLabel.reservationPeer)
                    )
                    entries.append(DatapathConnection(zone: zone, tuple, translated: tuple, label, used: row.life.used))
                }
                // Add no reservation in the client's zone for a connection to an announced VIP. Its requests may come in at
                // any host, so the right zone is unknown until the next request arrives.
                guard !row.life.isExternal, hasOtherClients && keepsSource || zoneOfAddress[row.original.source] != nil,
                    let start = Transit.isEntry(row.original.destination) ? outside : inner,
                    let port = batch.simulator.origin(of: row.original, routerPort: start),
                    let zone = view.scope.zones[fabric.tag(port)], zones.contains(zone),
                    let (tuple, translated, label) = batch.simulator.reservation
                else { continue }
                entries.append(
                    DatapathConnection(zone: zone, tuple, translated: translated, label, used: row.life.used))
            }
        }
        return entries
    }

    /// Adds reservations for the SNAT connections that rows own. This runs once after a node's start, because the
    /// journal of a version without lent blocks has such connections without a reservation.
    func addSNATReservations(now: UInt64) {
        guard !mayLendPorts else { return }
        withBatch(now) { batch in
            guard batch.hasRows else { return }
            let rows = state.translationsToReserve().filter { $0.original.source != $0.reply.destination }
            for entry in reservations(for: rows, in: Set(batch.view.keys.keys), &batch) { tracker.add(entry, now: now) }
            view.withLock { $0.lacksSNATReservations = false }
        }
    }

    // MARK: - Flushes

    /// Closes the zones that have lost their sentinel, so that a barrier restores them. Without `inAllZones`, one zone is checked
    /// first, which is enough to detect a flush of the whole table.
    func noticeFlush(inAllZones: Bool = false, now: UInt64) {
        let keys = view.withLock { $0.keys }
        let sentinels = keys.lazy.filter { [state] in !state.isRestoring($0.value) }.map {
            Sentinel(zone: $0.key, port: $0.value)
        }
        guard inAllZones || sentinels.first?.isIn(tracker, now: now) == false else { return }
        var lost: [Sentinel] = []
        for sentinel in sentinels {
            if sentinel.isIn(tracker, now: now) { sentinel.renew(in: tracker, now: now) } else { lost.append(sentinel) }
        }
        let tags = view.withLock { view in
            lost.removeAll { view.keys[$0.zone] != $0.port }
            if lost.isEmpty { return [Tag]() }
            view.closed.formUnion(lost.map(\.zone))
            view.trustsOwnRecords = true
            state.changeGates { $0.restoring.formUnion(lost.map(\.port)) }
            return lost.compactMap { view.scope.ports[$0.zone] }
        }
        if lost.isEmpty { return }
        counted.withLock { $0.flushes += 1 }
        post(.invalidate(Set(tags)))
        wake()
    }

    // MARK: - Other hosts' barriers

    /// Publishes the records that other hosts' barriers have requested. Call this only when all flows reflect the current
    /// topology, and the zones that ports have left are empty.
    func answerRecordRequests(now: UInt64) {
        let view = view.withLock { $0 }
        guard let replication = view.replication, case let waiting = replication.waitingRequests, !waiting.isEmpty
        else {
            return
        }
        // Answer a host only once this node has compared its tables with that host since starting. Only that comparison
        // delivers the records that this node wrote before it heard from the host, so an earlier answer would let the host's
        // barrier finish without them.
        let (ready, ports) = view.fabric.ports(
            askedBy: waiting.filter { replication.hasCompared(with: $0.peer) }, peers: view.peers)
        if ready.isEmpty { return }
        publish(toward: ports, now: now)
        replication.notePublished(ready, now: now)
    }

    /// Updates the records of this host's connections, in any phase, to the ports whose tunnel keys are in `ports`.
    private func publish(toward ports: Set<UInt32>, now: UInt64) {
        noticeFlush(inAllZones: true, now: now)
        var seen: Set<Tag> = []
        withBatch(now) { batch in
            visit(.all, &batch) { entry, batch in
                guard entry.label.isClient, !entry.isFinishedQuery, let port = batch.view.port(entry.zone) else {
                    return
                }
                let key = EntryKey(owner: batch.view.fabric.trackingID(of: port), entry.tuple)
                seen.insert(.entry(key.tuple, sentBy: key.owner))
                if record(of: entry, at: port, batch.view)?.value.phase == entry.phase { return }
                // Also publish if the stored record names one of `ports` as its server, although the entry doesn't. That
                // record is of an earlier connection with this tuple, and the barrier would restore it unless it is
                // overwritten.
                let peers = [entry.label.peer, state.record(key)?.value.label.peer ?? entry.label.peer]
                if entry.label.isReservation || peers.contains(where: ports.contains) { publish(entry, &batch) }
                if entry.phase == .closed, ports.contains(entry.label.peer) { batch.closedEntries.append(entry) }
            }
            publishClosed(sharedBy: batch.view.fabric.topology.hosts.count, &batch)
        }
        endVanished(except: seen, now: now)
    }
}

extension Fabric {
    /// Returns the requests from other hosts' barriers that this host can answer now, and the tunnel keys of their ports. A
    /// request waits until this host's topology shows the port on the requesting host. Before that, this host may still open
    /// connections to the port's old host, or be that old host, and the answer would miss those connections.
    func ports(askedBy requests: [RecordRequests.Received], peers: [String: PeerID]) -> (
        ready: [RecordRequests.Received], ports: Set<UInt32>
    ) {
        var (ready, ports): ([RecordRequests.Received], Set<UInt32>) = ([], [])
        for request in requests {
            guard let host = peers.first(where: { $0.value == request.peer })?.key else { continue }
            let bound = topology.ports.bound(to: host).values.joined().compactMap { topology.ports[$0] }
            // Leave out the requesting host's outside ports, unless the router has provider addresses on that host. Without
            // those, only that host's own zones have connections to its outside port, so this host has no records to
            // contribute.
            let keys = Set(
                bound.filter { port in
                    !port.path.isOutside
                        || topology.routers[port.path.device]?.providerRanges.contains { $0.host == host } == true
                }.map(\.tunnelKey))
            let isOutside = topology.outsideRouters.contains { $0.outsideKey == request.port }
            guard request.port == 0 || keys.contains(request.port) || isOutside else { continue }
            ready.append(request)
            ports.formUnion(request.port == 0 ? keys : keys.intersection([request.port]))
        }
        return (ready, ports)
    }
}
