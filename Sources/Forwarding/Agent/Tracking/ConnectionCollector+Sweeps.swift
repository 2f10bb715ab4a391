// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Simulation
import Synchronization
import Topology
import Wire

/// Sweeps read the entries in use. Reviews read all, and find those that have vanished.
extension ConnectionCollector {
    private static let sweepInterval: UInt64 = 750_000_000
    private static let reviewInterval: UInt64 = 30_000_000_000
    /// A sweep refreshes a record once the entry's last use is this many nanoseconds later than the record's.
    private static let refreshInterval: UInt64 = 1_500_000_000

    func sweep(_ requested: TrackerSweep, _ progress: inout Progress, now: UInt64) {
        progress.nextSweep = now &+ Self.sweepInterval
        // A UDP session with a single exchange normally gets no record, but quotas count records, so it would escape them.
        // Find the tenants that would be near a quota if all entries in the table were theirs, and record all their
        // sessions.
        let near = tenantsNearQuotas(assumingAllEntries: true).counted
        let scope = near.isSubset(of: progress.fullyRecorded) ? requested : .all
        // `fullyRecorded` has the tenants so near a quota that all their sessions get records. Adding a tenant forces a review,
        // so remove tenants only at reviews, or one that hovers at the threshold would force many.
        let withQuotas = requested == .all ? near : near.union(progress.fullyRecorded)
        progress.fullyRecorded = withQuotas
        var (seen, count): (Set<Tag>, UInt64) = ([], 0)
        var connectionsByBlock: [LentBlock: Int] = [:]
        let activity = activity()
        withBatch(now) { batch in
            // Skip the dump if the last one found nothing and there was no activity since. Even an empty kernel table takes
            // milliseconds to read.
            if activity != nil, progress.emptyAt[scope] == activity { return }
            visit(scope, &batch) { entry, batch in
                count += 1
                guard batch.view.keys[entry.zone] != nil, let port = batch.view.port(entry.zone) else {
                    // No port has this zone, so remove the entry as a leftover of an earlier run. Check the current view first,
                    // because the batch's view may be older than the entry.
                    if view.withLock({ ($0.keys[entry.zone] ?? $0.departed[entry.zone]) == nil }) {
                        tracker.remove(entry)
                    }
                    return
                }
                if entry.label.isReservation, !batch.hasRows { return }
                // Checking a reservation against its rows costs simulations, and finds nothing new if no packet has passed
                // for a few seconds. Skip the reservation until it counts as idle, when `enforceLifetime` may have to park
                // it.
                if scope == .active, entry.label.isReservation, now > entry.used + 2 * Self.refreshInterval,
                    !entry.isIdle(now: now)
                {
                    return
                }
                guard enforceLifetime(of: entry, at: port, &batch), entry.label.isClient else { return }
                let key = EntryKey(owner: batch.view.fabric.trackingID(of: port), entry.tuple)
                let name = Tag.entry(key.tuple, sentBy: key.owner)
                if scope == .all {
                    seen.insert(name)
                    if let block = block(of: entry) { connectionsByBlock[block, default: 0] += 1 }
                }
                let known = state.record(key).flatMap { $0.value.phase.hasEnded ? nil : $0 }
                let isSession = entry.tuple.ipProtocol == IPProtocol.udp && !entry.label.isDNS
                if isSession, known?.value.isStream != true, progress.provesStream(name, used: entry.used) {
                    publish(entry, isStream: true, &batch)
                } else if scope == .all, batch.hasRows, hasLostLentPort(entry, known) {
                    // The connection's block or loan has ended, so hand it to rows, which hold only its own SNAT port. Otherwise
                    // one idle connection would keep all ports of its block from other clients.
                    handOver(entry, &batch)
                } else if let known {
                    if scope == .all || !entry.isCopied(by: known.value) || known.value.phase != entry.phase
                        || entry.used > known.used + Self.refreshInterval
                    {
                        publish(entry, &batch)
                    }
                } else if entry.tuple.ipProtocol == IPProtocol.tcp || entry.label.isReservation {
                    if !entry.phase.hasEnded, entry.phase.isAnswered { progress.young.append(entry) }
                } else if isSession,
                    mayClientMove(entry, from: port, &batch)
                        || !withQuotas.isEmpty && withQuotas.contains(batch.view.owner(of: entry, at: port).tenant)
                {
                    publish(entry, &batch)
                }
            }
            if requested == .all, batch.hasReadTable { reviewBlocks(connectionsByBlock, &batch) }
            progress.emptyAt[scope] = batch.hasReadTable && count == 0 ? activity : nil
        }
        guard scope == .all else { return }
        progress.firstUse = progress.firstUse.filter { seen.contains($0.key) }
        // Only reviews expire idle entries, so schedule the next within a quarter of the shortest configured lifetime. But limit
        // reviews to a twentieth of the time, at 2.5 microseconds an entry.
        let shortest = view.withLock { $0.fabric }.topology.settings.values
            .flatMap { $0.lifetimes.filter { $0.key != .domains }.values }.min()
        let wanted = min(Self.reviewInterval, shortest.map { UInt64($0) * 250_000_000 } ?? .max)
        progress.nextReview = now &+ max(wanted, min(count * 50_000, Self.reviewInterval))
        noticeFlush(inAllZones: true, now: now)
        endVanished(except: seen, now: now)
    }

    private func block(of entry: DatapathConnection) -> LentBlock? {
        guard TrackingLabel.isBlock(target: entry.label.target) else { return nil }
        return state.block(withTarget: entry.label.target, translated: entry.translated)
    }

    /// Whether an entry owns a connection whose block or loan has ended.
    private func hasLostLentPort(_ entry: DatapathConnection, _ record: StoredRecord?) -> Bool {
        guard entry.label.hasLentPort, !entry.label.isReservation else { return false }
        if TrackingLabel.isBlock(target: entry.label.target) { return block(of: entry) == nil }
        return record.map { entry.isCopied(by: $0.value) && state.hasLostLoan($0) } == true
    }

    /// Frees SNAT ports for other clients: a lent block that is much larger than its client needs takes no more connections,
    /// and so expires. A block of the smallest size is renewed while it has connections, unless ports are scarce, because
    /// its client would only need another block.
    private func reviewBlocks(_ connectionsByBlock: [LentBlock: Int], _ batch: inout Batch) {
        for (block, count) in connectionsByBlock.sorted(by: { $0.key.digest < $1.key.digest }) {
            state.keepSmallBlock(block, now: batch.now, newEntries: &batch.entries)
            if block.isOversized(forConnections: count),
                state.closeBlock(block, now: batch.now, newEntries: &batch.entries)
            {
                batch.news.insert(block.borrowerTag)
            }
        }
    }

    /// Whether the client's next packet may come in by another virtual port, as when an outside client fails over to another
    /// edge. Unlike a migration, that move has no barrier that asks for records first, so even the client's single UDP
    /// exchanges need records in advance.
    private func mayClientMove(_ entry: DatapathConnection, from port: PortIndex, _ batch: inout Batch) -> Bool {
        let fabric = batch.view.fabric
        let record = fabric.ports[Int(port.value)]
        guard record.isRouter else {
            return entry.label.clientMAC != record.mac && !fabric.has(entry.tuple.source, port, state)
        }
        if record.isOutside { return fabric.isExternal(entry.tuple, at: port) }
        let hasPeers = batch.hasFailoverPeers[port] ?? !fabric.failoverPeers(of: port).isEmpty
        batch.hasFailoverPeers[port] = hasPeers
        return hasPeers
    }

    /// Removes an entry whose lifetime is over, and parks one that the table would drop too early. Returns whether it stays.
    private func enforceLifetime(of entry: DatapathConnection, at port: PortIndex, _ batch: inout Batch) -> Bool {
        let isReservation = entry.label.isClient && entry.label.isReservation
        let life = isReservation ? lifeOfRows(entry, at: port, renewsRows: true, &batch) : nil
        var current = isReservation ? entry.following(life) : entry
        // For a server's UDP entry, count the record's last use too. Fragments and restores renew the session at its client
        // without touching this entry. The entry could otherwise expire first, and the zone could give its tuple to another
        // client while the session still uses it.
        if !entry.label.isClient, entry.tuple.ipProtocol == IPProtocol.udp,
            let record = state.liveRecord(of: entry.tuple.reversed, sentBy: batch.view.fabric.trackingID(of: port))
        {
            let lag = record.value.label.isReservation ? UInt64(record.value.lifetimeSeconds) * 125_000_000 : 0
            current.used = max(entry.used, min(batch.now, record.used + lag))
            if record.value.label.isReservation, record.value.phase == .answered { current.phase = .answered }
        }
        // A reservation with rows has no lifetime of its own. It stays until the rows expire or are reset, even after both
        // FINs, because retransmitted segments still need its tuples.
        let lifetime = life == nil ? lifetime(of: current, for: batch.view.owner(of: entry, at: port)) : .max / 2
        if batch.now > current.used + lifetime || life?.phase == .closed {
            remove(entry, &batch)
            return false
        }
        if entry.isIdle(now: batch.now),
            UInt64(entry.timeoutSeconds) * 1_000_000_000 < lifetime + current.used - entry.used
        {
            tracker.park(current, now: batch.now)
        }
        return true
    }

    /// Parks the unanswered servers' entries of UDP sessions that were handed over to rows. Otherwise the entries could expire
    /// before the next review, and free their tuples for other sessions.
    func keepServerEntries(of handedOver: Set<EntryKey>, now: UInt64) {
        if handedOver.isEmpty { return }
        let zones = view.withLock { $0.zonesByTrackingID($0.keys.keys) }
        for record in handedOver.compactMap(state.record) {
            guard let zone = zones[record.value.server],
                var entry = tracker.find(record.value.delivered, in: zone, now: now), !entry.label.isClient,
                entry.phase == .unanswered
            else { continue }
            entry.phase = .answered
            tracker.park(entry, now: now)
        }
    }

    func publishYoung(_ progress: inout Progress, now: UInt64) {
        if progress.young.isEmpty { return }
        withBatch(now) { batch in
            for young in exchange(&progress.young, with: []) {
                if let entry = tracker.find(young.tuple, in: young.zone, now: now), entry.label.isClient {
                    publish(entry, &batch)
                }
            }
        }
    }

    /// Whether a record describes a reservation whose rows all still exist, and haven't seen the connection end.
    func isKeptByRows(_ record: StoredRecord, now: UInt64) -> Bool {
        record.value.label.isReservation && record.rows.allSatisfy { state.life(of: $0, now: now)?.isFinished == false }
    }

    /// Ends the records whose entry has vanished from a complete zone. Sweeps skip idle entries, so they miss a server's reset.
    /// Also, a host that was unreachable may bring back the record of a connection that has ended since.
    func endVanished(except seen: Set<Tag>, now: UInt64) {
        withBatch(now) { batch in
            let incomplete = batch.view.closed.union(batch.view.incomplete)
            let zones = batch.view.zonesByTrackingID(batch.view.keys.keys.filter { !incomplete.contains($0) })
            let vanished = state.records { key, record in
                !record.phase.hasEnded && !record.isClaim && zones[key.owner] != nil
                    && !seen.contains(.entry(key.tuple, sentBy: key.owner))
            }
            for record in vanished {
                guard let zone = zones[record.key.owner], tracker.find(record.key.tuple, in: zone, now: now) == nil
                else { continue }
                if isKeptByRows(record, now: now), tracker.add(DatapathConnection(client: record, in: zone), now: now) {
                    continue
                }
                end(record, &batch)
            }
        }
    }
}

extension ConnectionCollector.Progress {
    /// Notes a use of a UDP session. Returns whether it is still in use after a second. Most are a single exchange.
    fileprivate mutating func provesStream(_ session: Tag, used: UInt64) -> Bool {
        guard let first = firstUse[session] else {
            firstUse[session] = used
            return false
        }
        return used >= first + 1_000_000_000
    }
}

extension ConnectionCollector.View {
    /// Whose quota an entry counts against, and whose configured lifetimes apply to it.
    func owner(of entry: DatapathConnection, at port: PortIndex) -> ConnectionOwner {
        fabric.owner(of: port, serving: entry.label.isClient ? fabric.port(ofKey: entry.label.peer) : nil)
    }

    func zonesByTrackingID(_ zones: some Sequence<UInt16>) -> [Tag: UInt16] {
        Dictionary(zones.compactMap { zone in port(zone).map { (fabric.trackingID(of: $0), zone) } }) { $1 }
    }
}
