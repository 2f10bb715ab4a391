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
    /// The time for which any zone was closed. The collector's owner measures it.
    package var closedNanoseconds: UInt64 = 0
}

/// The barrier: a zone opens no connection until it has all existing ones. It serves a migration, a restart that has lost the
/// table, and a flush.
///
/// 1. Close the zone. Packets without an entry are held.
/// 2. Ask the other hosts to publish their connections with its port. The port's last host first stops committing.
/// 3. Insert claimed and answered connections before others, and later before earlier. Servers' entries follow from the same records.
/// 4. Add the sentinel, and open.
extension ConnectionCollector {
    struct Barrier {
        /// The tunnel keys of their ports.
        var zones: [UInt16: UInt32]
        var began: UInt64
        /// Whether this host has lost the zones' entries, so that nobody can bring their own records up to date.
        var hasLostEntries: Bool
        var requests: [UInt64]?
        var hasAskedForCopies = false
        /// After a timeout. Late answers still add what fits.
        var isOpen = false
    }

    package static let barrierNanoseconds: UInt64 = 1_000_000_000
    private static let lateAnswerNanoseconds: UInt64 = 30_000_000_000
    /// More ports share one request for all connections with this host.
    private static let maxRequests = 16

    /// Returns the time of the next timeout.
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
            // Existing connections then don't wait for the other hosts, except at the servers of published ports.
            if trustsOwnRecords { restore(closed, isClosed: true, isEarly: true, now: now) { _ in true } }
        }
        progress.barriers = progress.barriers.compactMap { advance($0, now: now) }
        let incomplete = Set(progress.barriers.flatMap(\.zones.keys))
        view.withLock { $0.incomplete = incomplete }
        return progress.barriers.filter { !$0.isOpen }.map { $0.began + Self.barrierNanoseconds }.min() ?? .max
    }

    /// Removes sentinels, and the entries of another port that had the zone in an earlier run.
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
        var isComplete =
            !view.scope.hasRecords || omissions.contains(.recordRequests) || view.fabric.topology.hosts.count < 2
        if !isComplete, let replication = view.replication {
            let ports = barrier.zones.count > Self.maxRequests ? [0] : barrier.zones.values.sorted()
            let requests =
                barrier.requests ?? ports.map { replication.requestRecords(of: $0, from: Set(awaited), now: now) }
            barrier.requests = requests
            isComplete =
                requests.allSatisfy { replication.pendingPeers(of: $0).isDisjoint(with: awaited) }
                && awaited.allSatisfy(replication.hasCompared)
            // Another host may have a silent one's last records.
            if !isComplete, !barrier.hasAskedForCopies, now >= barrier.began + Self.barrierNanoseconds / 2 {
                barrier.hasAskedForCopies = true
                let responsive = Set(awaited).subtracting(requests.flatMap(replication.pendingPeers))
                responsive.sorted().prefix(2).forEach(replication.requestComparison)
            }
        }
        let isLate = !barrier.isOpen && now >= barrier.began + Self.barrierNanoseconds
        if isComplete || isLate, !barrier.zones.isEmpty {
            // This host's own clients may have young connections with these ports, too.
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
        let (tags, hasRecords) = view.withLock { view in
            let zones = zones.filter { view.keys[$0] == $1 && !view.closed.contains($0) }
            return (zones.compactMapValues { view.fabric.port(ofKey: $0).map(view.fabric.tag) }, view.scope.hasRecords)
        }
        for (zone, key) in zones where tags[zone] != nil {
            Sentinel(zone: zone, port: key, hasRecords: hasRecords).add(to: tracker, now: now)
        }
        view.withLock { view in
            state.changeGates {
                $0.restoring.subtract(zones.filter { tags[$0.key] != nil && !view.closed.contains($0.key) }.values)
            }
        }
        post(.invalidate(Set(tags.values)))
    }

    /// - Parameter isClosed: whether nothing has opened connections in the zones, so that records win against their entries.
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
                // An earlier restore may have let the server reply, after the owner's host has answered.
                let mayBeAnswered = isOutdated($0) || hasServerEntry(of: $0, in: zoneOfPort[$0.value.server], now: now)
                return (rank: rank(of: $0, mayBeAnswered: mayBeAnswered), record: $0)
            }
            let order = ranked.sorted {
                ($0.rank, $0.record.opened, $0.record.stamp) > ($1.rank, $1.record.opened, $1.record.stamp)
            }
            for var record in order.map(\.record) {
                if mayHaveExpired(record, now: now) {
                    // If its tuple is taken, its next datagram then gets another source port.
                    record.value.phase = .unanswered
                } else if isOutdated(record), !mayHaveCollided(record) {
                    // The connection may have gone on in an entry that was lost.
                    if record.value.phase.isHalfOpen { record.value.phase = .open }
                    if record.value.phase == .unanswered { record.value.phase = .answered }
                }
                // Uses are replicated rarely.
                record.used = now
                if let zone = zoneOfPort[record.key.owner], !omissions.contains(.clientRestore) {
                    entries.append(DatapathConnection(client: record, in: zone))
                }
                // Another host's published port may have got the tuple since. Its replies would go to the wrong host.
                if isEarly, Transit.isEntry(record.key.tuple.destination) || record.value.traits.contains(.external) {
                    continue
                }
                if let zone = zoneOfPort[record.value.server], !omissions.contains(.serverRestore) {
                    entries.append(DatapathConnection(server: record, in: zone))
                }
            }
            // Unanswered rows may be left over from a request that collided with a connection whose record is yet to come.
            let rows = state.sourcePreservingTranslations().filter { !isEarly || $0.life.isAnswered }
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
            // Packets that have found their entry now needn't wait any longer.
            batch.news.formUnion(zones.keys.compactMap(batch.view.port).map(batch.view.fabric.tag))
        }
    }

    /// Decides between records with one tuple: first what the server's zone has claimed, then connections that are
    /// answered, or may have been since their record was written.
    private func rank(of record: StoredRecord, mayBeAnswered: Bool) -> Int {
        let claim = state.record(EntryKey(owner: record.value.server, record.value.delivered))?.value
        // A claim outlasts the handshake that it was written for, and the server may have given the tuple to another client since.
        let isPastHandshake = record.value.phase == .open || record.value.phase == .closing
        if let claim, claim.isClaim, claim.claimant == record.value.claimant, !isPastHandshake { return 3 }
        // A crash may have taken a reservation's rows, and brought back those of an earlier connection to another server.
        if record.value.label.isReservation, record.value.translated.destination != record.value.delivered.destination {
            return 0
        }
        if record.value.phase.isAnswered { return 2 }
        return mayBeAnswered ? (mayHaveCollided(record) ? 1 : 2) : 0
    }

    /// Whether an unanswered connection has the server tuple of another client tuple's connection, which is answered.
    private func mayHaveCollided(_ record: StoredRecord) -> Bool {
        guard !record.value.phase.isAnswered,
            let holder = state.liveRecord(of: record.value.delivered.reversed, sentBy: record.value.server)
        else { return false }
        return holder.value.phase.isAnswered && holder.key.tuple != record.key.tuple
    }

    /// Whether a server's zone has given the tuple of a record's SYN to that record's owner.
    private func hasServerEntry(of record: StoredRecord, in zone: UInt16?, now: UInt64) -> Bool {
        guard record.value.phase == .synSent, let zone,
            let entry = tracker.find(record.value.delivered, in: zone, now: now)
        else { return false }
        return !entry.label.isClient && entry.label.claimant == record.value.claimant
    }

    /// Other hosts keep the record of a UDP session for a while after the session and its server's entry have expired.
    private func mayHaveExpired(_ record: StoredRecord, now: UInt64) -> Bool {
        record.value.phase == .answered && record.value.isOwnedByEntry
            && now >= record.used + UInt64(record.value.lifetimeSeconds) * 1_000_000_000
    }

    /// Whether a record is the reservation of an earlier connection. Rows own the present one, and reach other hosts sooner.
    private func contradictsRows(_ record: StoredRecord) -> Bool {
        record.value.label.isReservation
            && record.rows.contains { row in
                guard case .translation(let use) = row, let known = state.translation(use.original, zone: use.zone)
                else { return false }
                return known.reply != use.reply
            }
    }

    /// Returns whether the entry was added. A rival is an outdated copy, or a connection that opened just after a flush.
    private func replaceRivals(of entry: DatapathConnection, now: UInt64) -> Bool {
        let rivals = [entry.tuple, entry.translated.reversed].compactMap { tracker.find($0, in: entry.zone, now: now) }
        for rival in rivals {
            let isSame = (rival.tuple, rival.translated) == (entry.tuple, entry.translated)
            if isSame, (rival.label.claimant, rival.label.target) == (entry.label.claimant, entry.label.target) {
                if rival.phase.isHalfOpen, !entry.phase.isHalfOpen { tracker.update(entry) }
                return false
            }
            // Only a SYN opens a TCP entry, so the client has ended the recorded connection.
            if rival.tuple == entry.tuple, entry.tuple.ipProtocol == IPProtocol.tcp, rival.label.isClient,
                rival.phase.isHalfOpen
            {
                return false
            }
            // An entry of version 0.5.0 knows better than the rows that were derived from it.
            if entry.label.isClient, entry.label.isReservation, rival.label.isClient,
                !view.withLock({ $0.scope.hasRecords })
            {
                return false
            }
        }
        rivals.forEach(tracker.remove)
        return tracker.add(entry, now: now)
    }

    /// Reservations for connections that rows own without a record: they began at a port without a zone, or in an earlier version.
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
                // The server's zone may have given the tuple of a finished connection to one that has no record yet.
                let hasServerEntry = view.scope.hasRecords && !row.life.isFinished
                for (zone, tenant) in hasServerEntry ? zoneOfAddress[row.reply.source] ?? [] : []
                where tenant == .tenant(router.tenant) {
                    let (tuple, label) = (
                        row.reply.reversed, TrackingLabel(isClient: false, peer: TrackingLabel.reservationPeer)
                    )
                    entries.append(DatapathConnection(zone: zone, tuple, translated: tuple, label, used: row.life.used))
                }
                // An external client's next request tells which host it uses.
                guard !row.life.isExternal, hasOtherClients || zoneOfAddress[row.original.source] != nil,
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

    // MARK: - Flushes

    /// Closes the zones that have lost their sentinel. A flush of the whole table shows in any one of them.
    func noticeFlush(inAllZones: Bool = false, now: UInt64) {
        let (keys, hasRecords) = view.withLock { ($0.keys, $0.scope.hasRecords) }
        let sentinels = keys.lazy.filter { [state] in !state.isRestoring($0.value) }.map {
            Sentinel(zone: $0.key, port: $0.value, hasRecords: hasRecords)
        }
        guard inAllZones || sentinels.first?.isIn(tracker, now: now) == false else { return }
        var lost: [Sentinel] = []
        for sentinel in sentinels {
            if sentinel.isIn(tracker, now: now) { sentinel.renew(in: tracker, now: now) } else { lost.append(sentinel) }
        }
        let tags = view.withLock { view in
            lost.removeAll { view.keys[$0.zone] != $0.port || view.scope.hasRecords != hasRecords }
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

    /// Call this only while all flows follow the view, and no departed zone has entries.
    func answerRecordRequests(now: UInt64) {
        let view = view.withLock { $0 }
        guard let replication = view.replication, case let waiting = replication.waitingRequests, !waiting.isEmpty
        else {
            return
        }
        // Records that a new node wrote before it heard from a host reach that host only by their first comparison.
        let (ready, ports) = view.fabric.ports(
            askedBy: waiting.filter { replication.hasCompared(with: $0.peer) }, peers: view.peers)
        if ready.isEmpty { return }
        publish(toward: ports, now: now)
        replication.notePublished(ready, now: now)
    }

    /// Brings the records of connections to the ports with some tunnel keys up to date, in all phases.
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
                // An earlier connection with the same tuple may have gone to one of the ports.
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
    /// The requests that this host can answer, and the tunnel keys of their ports. A host that hasn't seen a port's move yet still
    /// opens connections to its old place, or is that place.
    func ports(askedBy requests: [RecordRequests.Received], peers: [String: PeerID]) -> (
        ready: [RecordRequests.Received], ports: Set<UInt32>
    ) {
        var (ready, ports): ([RecordRequests.Received], Set<UInt32>) = ([], [])
        for request in requests {
            guard let host = peers.first(where: { $0.value == request.peer })?.key else { continue }
            let bound = topology.ports.bound(to: host).values.joined().compactMap { topology.ports[$0] }
            // Only its own host has connections to a router's outside port, unless that host has provider addresses.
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
