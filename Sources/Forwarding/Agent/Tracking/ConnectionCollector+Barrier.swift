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
            // Restore at once from the records that this host has, so that existing connections needn't wait for the other hosts.
            // The servers' entries for published ports and external clients still wait.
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
                // A server's entry from an earlier restore may have let the server reply after the owner's host sent this record,
                // so the connection may be answered by now.
                let mayBeAnswered = isOutdated($0) || hasServerEntry(of: $0, in: zoneOfPort[$0.value.server], now: now)
                return (rank: rank(of: $0, mayBeAnswered: mayBeAnswered), record: $0)
            }
            let order = ranked.sorted {
                ($0.rank, $0.record.opened, $0.record.stamp) > ($1.rank, $1.record.opened, $1.record.stamp)
            }
            for var record in order.map(\.record) {
                if mayHaveExpired(record, now: now) {
                    // Restore the session as unanswered, so that its next datagram gets another source port if another connection
                    // has taken its tuple.
                    record.value.phase = .unanswered
                } else if isOutdated(record), !mayHaveCollided(record) {
                    // Assume that the connection was established meanwhile: the lost entry may have been ahead of its record.
                    if record.value.phase.isHalfOpen { record.value.phase = .open }
                    if record.value.phase == .unanswered { record.value.phase = .answered }
                }
                // A record's time of last use is rarely replicated, so count the restored entry as used now.
                record.used = now
                if let zone = zoneOfPort[record.key.owner], !omissions.contains(.clientRestore) {
                    entries.append(DatapathConnection(client: record, in: zone))
                }
                // Don't restore this server's entry before the other hosts answer. A connection through another host's published
                // port may have the tuple by now, and its replies would go to the wrong host.
                if isEarly, Transit.isEntry(record.key.tuple.destination) || record.value.traits.contains(.external) {
                    continue
                }
                if let zone = zoneOfPort[record.value.server], !omissions.contains(.serverRestore) {
                    entries.append(DatapathConnection(server: record, in: zone))
                }
            }
            // Until the other hosts answer, reserve only for answered rows. Unanswered rows may be left over from a request that
            // collided with a connection whose record hasn't arrived yet.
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
            // Release the ports' held packets for another lookup, because some now have an entry.
            batch.news.formUnion(zones.keys.compactMap(batch.view.port).map(batch.view.fabric.tag))
        }
    }

    /// A record's priority among records with one tuple; the highest is restored. A connection that the server's host has claimed
    /// comes first, then connections that are answered, or may have been since their record was written.
    private func rank(of record: StoredRecord, mayBeAnswered: Bool) -> Int {
        let claim = state.record(EntryKey(owner: record.value.server, record.value.delivered))?.value
        // Ignore the claim for a connection that is past its handshake. A claim outlasts the handshake that it was written for,
        // and the server may have given the tuple to another client since.
        let isPastHandshake = record.value.phase == .open || record.value.phase == .closing
        if let claim, claim.isClaim, claim.claimant == record.value.claimant, !isPastHandshake { return 3 }
        // Rank a reservation last if its NAT and its path name different servers. A crash may have lost its rows, and brought
        // back the rows of an earlier connection to another server.
        if record.value.label.isReservation, record.value.translated.destination != record.value.delivered.destination {
            return 0
        }
        if record.value.phase.isAnswered { return 2 }
        return mayBeAnswered ? (mayHaveCollided(record) ? 1 : 2) : 0
    }

    /// Whether a record is unanswered, and its tuple at the server belongs to an answered connection with another client tuple.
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

    /// Whether a UDP session's lifetime has passed since its recorded last use. Other hosts keep the record for a while after the
    /// session and its server's entry have expired.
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
            // Keep the half-open entry. Only a SYN creates one, so the client has ended the recorded connection and begun
            // another.
            if rival.tuple == entry.tuple, entry.tuple.ipProtocol == IPProtocol.tcp, rival.label.isClient,
                rival.phase.isHalfOpen
            {
                return false
            }
            // While the cluster has no records (version 0.5.0), keep the client's entry. It is more accurate than a reservation
            // made from rows, which were derived from that entry.
            if entry.label.isClient, entry.label.isReservation, rival.label.isClient,
                !view.withLock({ $0.scope.hasRecords })
            {
                return false
            }
        }
        rivals.forEach(tracker.remove)
        return tracker.add(entry, now: now)
    }

    /// Builds reservations for connections that rows own and that have no record, because they began at a port without a zone, or
    /// under an earlier version.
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
                // A finished connection gets no server's entry: the server's zone may have given its tuple to a connection that
                // has no record yet.
                let hasServerEntry = view.scope.hasRecords && !row.life.isFinished
                for (zone, tenant) in hasServerEntry ? zoneOfAddress[row.reply.source] ?? [] : []
                where tenant == .tenant(router.tenant) {
                    let (tuple, label) = (
                        row.reply.reversed, TrackingLabel(isClient: false, peer: TrackingLabel.reservationPeer)
                    )
                    entries.append(DatapathConnection(zone: zone, tuple, translated: tuple, label, used: row.life.used))
                }
                // Reserve nothing for an external client here, because only its next request tells which host it uses.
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

    /// Closes the zones that have lost their sentinel, so that a barrier restores them. Without `inAllZones`, one zone is checked
    /// first, which is enough to detect a flush of the whole table.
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

    /// Publishes the records that other hosts' barriers have requested. Call this only when all flows reflect the current
    /// topology, and the zones that ports have left are empty.
    func answerRecordRequests(now: UInt64) {
        let view = view.withLock { $0 }
        guard let replication = view.replication, case let waiting = replication.waitingRequests, !waiting.isEmpty
        else {
            return
        }
        // Answer a host only after the first table comparison with it. Records that this node wrote before it heard from that
        // host get there in no other way.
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
                // Also check the server in the stored record: an earlier connection with this tuple may have gone to one of
                // `ports`.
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
    /// The record requests that this host can answer, and the tunnel keys of their ports. A request waits until this host's
    /// topology shows the port on the requesting host. Until then, this host may open connections to the port's old host, or be
    /// that host.
    func ports(askedBy requests: [RecordRequests.Received], peers: [String: PeerID]) -> (
        ready: [RecordRequests.Received], ports: Set<UInt32>
    ) {
        var (ready, ports): ([RecordRequests.Received], Set<UInt32>) = ([], [])
        for request in requests {
            guard let host = peers.first(where: { $0.value == request.peer })?.key else { continue }
            let bound = topology.ports.bound(to: host).values.joined().compactMap { topology.ports[$0] }
            // Leave out a router's outside port, unless its host has provider addresses: otherwise no other host has connections
            // to that port.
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
