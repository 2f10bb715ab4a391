// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Simulation
import Synchronization
import Topology
import Wire

/// Writes the records of this host's entries.
extension ConnectionCollector {
    /// Time for which the record of an ended connection is kept, so that it reaches all hosts.
    private static let endedSeconds: UInt32 = 60

    /// The longest delay until a row's time of last use reflects the packets that its flows have forwarded.
    private static let rowLagNanoseconds: UInt64 = 5_000_000_000

    /// The most half-open records, and the most claims, that one batch writes. Keeps a SYN flood from delaying a barrier or the
    /// node's stop.
    private static let maxHalfOpen = 16_384

    func lifetime(of entry: DatapathConnection, for owner: ConnectionOwner) -> UInt64 {
        state.lifetimes(in: owner.tenant).nanoseconds(in: entry.phase, isDNS: entry.label.isDNS)
    }

    private func lifetimeSeconds(of record: EntryRecord) -> UInt32 {
        let lifetime = state.lifetimes(in: record.charged.tenant).nanoseconds(
            in: record.phase, isDNS: record.label.isDNS)
        let seconds = UInt32(lifetime / 1_000_000_000)
        // A reservation's record lives a quarter longer, because hosts may keep its rows that long. Without the record, the
        // server's zone would take the connection's requests for collisions.
        return record.label.isReservation ? seconds + seconds / 4 : seconds
    }

    /// Returns a copy of a reservation with the phase and last use of its connection's rows. The reservation's own values are
    /// unreliable, because it sees only requests.
    func followingRows(_ entry: DatapathConnection, at port: PortIndex, _ batch: inout Batch) -> DatapathConnection {
        entry.following(lifeOfRows(entry, at: port, &batch))
    }

    /// The phase and last use of a reservation's rows; `nil` if the rows have expired, or are still on another host.
    ///
    /// - Parameter renewsRows: whether the reservation's last use counts for its rows. It must not while a packet waits for the
    ///   other hosts, because that packet may belong to a later connection with the same tuple.
    func lifeOfRows(_ entry: DatapathConnection, at port: PortIndex, renewsRows: Bool = false, _ batch: inout Batch)
        -> ConnectionLife?
    {
        var rows = record(of: entry, at: port, batch.view)?.rows
        var hasSeveralExits = false
        if case .delivered(let path) = entry.route(from: port, &batch.simulator) {
            (rows, hasSeveralExits) = (path.rows, batch.view.fabric.isNamedEdge(path.server, hasNAT: false))
        }
        let row = rows?.first { if case .translation = $0 { true } else { false } } ?? rows?.last
        guard let row, let life = state.life(of: row, now: batch.now) else { return nil }
        let isTranslatedByRows = if case .translation = row { !entry.label.hasLentPort } else { false }
        // Unconfirmed replies are forwarded without rows, so the rows would stay unanswered and expire early. Mark them as
        // answered here. For TCP, the client's ACK proves that a SYN-ACK came. For UDP, nothing reveals a reply, so assume
        // one if replies can come in by several edges.
        let hasSYNACK = life.phase == .opening && !life.awaitsPacket(isReturn: false)
        let mayHaveReply = life.phase == .unanswered && hasSeveralExits && !entry.label.isDNS
        if !isTranslatedByRows, hasSYNACK || mayHaveReply {
            for row in rows ?? [] {
                let reply = row.packet(flags: hasSYNACK ? TCPFlags.ack : 0, isReply: true)
                _ = state.learn(reply, now: life.used, newEntries: &batch.entries)
            }
        }
        // Renew the rows if the reservation has seen later packets than they have. After a hand-over, the server's entry
        // stays, so its flow may forward replies without using rows. The rows would then expire while the server is still
        // sending.
        if renewsRows, !life.isFinished, entry.used > life.used + Self.rowLagNanoseconds {
            state.keepAlive(rows ?? [], used: entry.used, newEntries: &batch.entries)
        }
        return life
    }

    /// The live record of the entry's own connection.
    func record(of entry: DatapathConnection, at port: PortIndex, _ view: View) -> StoredRecord? {
        let record = state.record(EntryKey(owner: view.fabric.trackingID(of: port), entry.tuple))
        return record.flatMap { !$0.value.phase.hasEnded && entry.isCopied(by: $0.value) ? $0 : nil }
    }

    /// Writes the record of a client's entry. Removes an entry that has lost its server, or that a new firewall denies.
    ///
    /// - Parameter isStream: whether a UDP session has just proved to be more than a single exchange.
    func publish(_ found: DatapathConnection, isStream: Bool = false, _ batch: inout Batch) {
        let (view, fabric) = (batch.view, batch.view.fabric)
        // Publish nothing from a zone that a barrier is restoring. Its entries are either copies of records, or were
        // committed just after a flush, perhaps with another NAT choice. Publishing those would overwrite the records being
        // restored.
        guard batch.hasRows || !found.label.isReservation, let port = view.port(found.zone),
            !state.isRestoring(fabric.ports[Int(port.value)].tunnelKey)
        else { return }
        guard found.isConsistent else { return remove(found, &batch) }
        let entry = found.label.isReservation ? followingRows(found, at: port, &batch) : found
        let key = EntryKey(owner: fabric.trackingID(of: port), entry.tuple)
        if entry.phase.hasEnded {
            guard let known = state.record(key) else { return }
            // End the record, unless it already shows this entry as ended. `publishClosed` writes such records for a
            // migrating port, and ending one would keep the barrier on the port's new host from restoring the entry.
            let isCurrent = known.value.phase == entry.phase && entry.isCopied(by: known.value)
            if !isCurrent { end(known, &batch) }
            return
        }
        if yieldsToTakeover(entry, key, &batch) { return }
        if entry.phase.isHalfOpen {
            batch.halfOpen += 1
            if batch.halfOpen > Self.maxHalfOpen { return }
        }
        let known = record(of: entry, at: port, view)
        var record = known?.value
        switch entry.route(from: port, &batch.simulator) {
        case .delivered(let path):
            record = makeRecord(of: entry, at: port, path, view)
            // The connection's path has changed, so simulate a request with only the rows of the recorded path. A firewall
            // that was added since has no row, and treats the request as a new connection. Remove the entry if the request
            // is denied.
            if let known, known.value.path != record?.path, !entry.label.isReservation,
                batch.simulator.isFiltered(entry.tuple, entry.label, from: port, knowing: known.rows)
            {
                return remove(entry, &batch)
            }
        case .retargeted where self.view.withLock({ $0.fabric === fabric && $0.keys[entry.zone] != nil }):
            return dismiss(entry, at: port, &batch)
        case .retargeted(let path): record = record ?? makeRecord(of: entry, at: port, path, view)
        case .blocked: record = record ?? makeRecord(of: entry, at: port, nil, view)
        }
        guard var record else { return }
        (record.phase, record.host) = (entry.phase, view.host)
        if record.hasNamedEdge, wasAnsweredElsewhere(entry, key, record) {
            markAnswered(entry, now: batch.now)
            record.phase = .answered
        }
        record.traits.remove(.singleExchange)
        if entry.tuple.ipProtocol == IPProtocol.udp, !isStream, !entry.label.isReservation,
            known?.value.isStream != true
        {
            record.traits.insert(.singleExchange)
        }
        record.lifetimeSeconds = lifetimeSeconds(of: record)
        batch.news.formUnion(state.publish(key, record, used: entry.used, newEntries: &batch.entries))
    }

    /// Publishes a claim for an unanswered server's entry that is about to be lost. The records of two colliding requests look
    /// alike, so only this entry tells which request the server has accepted.
    func publishClaim(_ entry: DatapathConnection, _ batch: inout Batch) {
        guard !entry.phase.isAnswered, !entry.label.isDNS, entry.label.peer != 0,
            batch.claims < Self.maxHalfOpen, let port = batch.view.port(entry.zone)
        else { return }
        batch.claims += 1
        let owner = batch.view.fabric.owner(of: port)
        let claim = EntryRecord(
            translated: entry.tuple, label: TrackingLabel(isClient: true, peer: TrackingLabel.reservationPeer),
            phase: entry.phase, lifetimeSeconds: UInt32(lifetime(of: entry, for: owner) / 1_000_000_000),
            server: Tag(bits: 0), delivered: entry.tuple, claimant: entry.label.claimant, host: batch.view.host,
            charged: owner, path: PackedPath(bytes: []))
        let key = EntryKey(owner: batch.view.fabric.trackingID(of: port), entry.tuple)
        _ = state.publish(key, claim, used: batch.now, newEntries: &batch.entries)
    }

    /// Builds the record of a client's entry.
    ///
    /// - Parameter path: `nil` if the connection's path is unknown for now. The record then has only what the entry tells.
    func makeRecord(of entry: DatapathConnection, at port: PortIndex, _ path: Simulator.EntryPath?, _ view: View)
        -> EntryRecord
    {
        let fabric = view.fabric
        let server = path?.server ?? fabric.port(ofKey: entry.label.peer)

        let rows = path?.rows ?? [.connection(entry.tuple, zone: fabric.device(of: port))]
        let hasNAT =
            entry.translated != entry.tuple || rows.contains { if case .translation = $0 { true } else { false } }
        let claimant =
            if entry.label.isReservation { entry.label.peer } else if fabric.isPublished(entry.tuple, at: port) {
                UInt32(view.scope.ownEntryNumber)
            } else if fabric.isNamedEdge(port, hasNAT: hasNAT || path == nil) {
                TrackingLabel.claimant(edge: fabric.ports[Int(port.value)].tunnelKey)
            } else { TrackingLabel.portClaimant }
        let owner = fabric.owner(of: port, serving: server)
        var record = EntryRecord(
            translated: entry.translated, label: entry.label, phase: entry.phase,
            lifetimeSeconds: UInt32(lifetime(of: entry, for: owner) / 1_000_000_000),
            server: server.map(fabric.trackingID(of:)) ?? Tag(bits: 0), delivered: path?.delivered ?? entry.translated,
            claimant: claimant, host: view.host, charged: owner, path: PackedPath(rows, after: entry.tuple))
        let known = state.record(EntryKey(owner: fabric.trackingID(of: port), entry.tuple))
        record.opened = known.flatMap { entry.continues($0) ? $0.opened : nil } ?? state.clock(now: entry.used)
        if let path, path.acceptsAnyEdge { record.server = fabric.device(of: path.server) }
        if fabric.isExternal(entry.tuple, at: port) { record.traits.insert(.external) }
        if fabric.has(entry.tuple.source, port, state) { record.traits.insert(.clientOwnsAddress) }
        if let server, path?.acceptsAnyEdge != true, fabric.has(record.delivered.destination, server, state) {
            record.traits.insert(.serverOwnsAddress)
        }
        return record
    }

    func end(_ record: StoredRecord, _ batch: inout Batch) {
        guard record.value.isRestorable else { return }
        // Don't replicate the end of a DNS query's record, or of any record that is about to expire on all hosts anyway.
        let expiry = record.used + UInt64(record.value.lifetimeSeconds) * 1_000_000_000
        if record.value.label.isDNS || (batch.now..<batch.now + StateLimits.comparedNanoseconds).contains(expiry) {
            return
        }
        var ended = record.value
        (ended.phase, ended.lifetimeSeconds) = (.closed, Self.endedSeconds)
        ended.traits.remove(.followsPort)
        _ = state.publish(record.key, ended, used: batch.now, newEntries: &batch.entries)
    }

    /// Removes an entry, and ends its record.
    func remove(_ entry: DatapathConnection, _ batch: inout Batch) {
        tracker.remove(entry)
        guard entry.label.isClient, let port = batch.view.port(entry.zone),
            let record = state.record(EntryKey(owner: batch.view.fabric.trackingID(of: port), entry.tuple))
        else { return }
        end(record, &batch)
    }

    /// Ends a connection whose server is gone. A TCP client that only waits for data would never notice, so send it an ACK
    /// outside its window. The client replies, and the rows answer that reply with a reset.
    private func dismiss(_ entry: DatapathConnection, at port: PortIndex, _ batch: inout Batch) {
        guard entry.phase == .open || entry.phase == .closing else { return remove(entry, &batch) }
        handOver(entry, &batch)
        let (tuple, label) = (entry.tuple, entry.label)
        let probe = Frame.tcp(
            etherSource: label.nextHopMAC, etherDestination: label.clientMAC, source: tuple.destination,
            destination: tuple.source,
            sourcePort: tuple.destinationPort, destinationPort: tuple.sourcePort, flags: UInt8(TCPFlags.ack))
        post(.emit([probe], port: batch.view.fabric.tag(port)))
    }

    // MARK: - Handing connections to rows

    /// Makes the rows of a client's entry, and turns the entry into their reservation. Removes it if its path is unknown.
    func handOver(_ entry: DatapathConnection, _ batch: inout Batch) {
        guard let port = batch.view.port(entry.zone), !entry.phase.hasEnded else { return remove(entry, &batch) }
        var record = record(of: entry, at: port, batch.view)?.value
        switch entry.route(from: port, &batch.simulator) {
        case .delivered(let path), .retargeted(let path?):
            // Prefer the existing record, which lists only the devices that have allowed the connection. Make a new record if
            // there is none, or if it was written without a path and the current path allows the connection.
            let rows = record?.path.rows(after: entry.tuple) ?? []
            if rows.count <= 1, path.rows.count > rows.count || record == nil,
                record == nil || !batch.simulator.isFiltered(entry.tuple, entry.label, from: port, knowing: rows)
            {
                record = makeRecord(of: entry, at: port, path, batch.view)
            }
        case .retargeted(nil), .blocked: break
        }
        if let record, !entry.phase.isAnswered,
            mayHaveCollided(record, EntryKey(owner: batch.view.fabric.trackingID(of: port), entry.tuple))
        {
            return remove(entry, &batch)
        }
        // Hand an unanswered UDP session over as answered, because the rows may never see a reply: the server's entry stays as it
        // is, so the server's flow may still forward replies without using rows.
        record?.phase = entry.phase == .unanswered ? .answered : entry.phase
        guard let record, adopt(EntryKey(owner: batch.view.fabric.trackingID(of: port), entry.tuple), record, &batch)
        else { return remove(entry, &batch) }
        var reservation = entry
        reservation.label.peer = TrackingLabel.reservationPeer
        tracker.update(reservation)
    }

    /// Whether another, answered connection has this unanswered connection's tuple at the server. A hand-over must not displace
    /// that other connection's rows.
    private func mayHaveCollided(_ record: EntryRecord, _ key: EntryKey) -> Bool {
        guard let rival = state.liveRecord(of: record.delivered.reversed, sentBy: record.server) else { return false }
        return rival.key != key && rival.value.phase.isAnswered
    }

    /// Makes the rows that a record lists, and republishes the record as a reservation. Returns false if there is no room for the
    /// rows.
    func adopt(_ key: EntryKey, _ record: EntryRecord, _ batch: inout Batch) -> Bool {
        guard
            let news = state.adopt(
                record.path.rows(after: key.tuple), phase: record.phase, owner: record.charged, now: batch.now,
                newEntries: &batch.entries)
        else { return false }
        batch.news.formUnion(news)
        batch.sendFirst(toHostOf: record.label.peer)
        var reserved = record
        (reserved.label.peer, reserved.claimant) = (TrackingLabel.reservationPeer, TrackingLabel.reservationPeer)
        reserved.lifetimeSeconds = lifetimeSeconds(of: reserved)
        batch.news.formUnion(state.publish(key, reserved, used: batch.now, newEntries: &batch.entries))
        return true
    }

    /// Empties the zones that their ports have left, after publishing their connections. Connections that can't continue in
    /// another zone are handed over to rows.
    func releaseDeparted(now: UInt64) {
        guard view.withLock({ !$0.departed.isEmpty }) else { return }
        let released = withBatch(now) { batch in
            visit(.all, &batch) { entry, batch in
                guard batch.view.departed[entry.zone] != nil else { return }
                if entry.label.isClient, let port = batch.view.port(entry.zone), !entry.isFinishedQuery {
                    if batch.view.fabric.isTrackable(port) {
                        publish(entry, &batch)
                        if entry.phase == .closed { batch.closedEntries.append(entry) }
                    } else if !entry.label.isReservation {
                        handOver(entry, &batch)
                    }
                }
                if !entry.label.isClient { publishClaim(entry, &batch) }
                tracker.remove(entry)
            }
            publishClosed(&batch)
            return batch.view.departed
        }
        for zone in released.keys { Sentinel.remove(from: zone, tracker, now: now) }
        view.withLock { view in view.departed = view.departed.filter { released[$0.key] != $0.value } }
    }

    /// Answers a query from another host or a local packet thread, by publishing or handing over the clients' entries that its
    /// hints name. Returns the keys of the connections found.
    package func answer(_ query: EntryQuery, now: UInt64) -> [EntryKey] {
        withBatch(now) { batch in
            var found: [EntryKey] = []
            let known = state.liveRecord(of: query.tuple, sentBy: query.sender)
            for hint in query.hints {
                guard let zone = batch.view.zone(ofPort: hint.port), let port = batch.view.port(zone) else { continue }
                if let known { correct(known, in: zone, &batch) }
                guard let entry = tracker.find(hint.tuple, in: zone, now: now), entry.label.isClient,
                    !entry.phase.hasEnded
                else { continue }
                let key = EntryKey(owner: batch.view.fabric.trackingID(of: port), entry.tuple)
                found.append(key)
                let hasClientMoved =
                    !query.isForError && key.tuple == query.tuple && key.owner != query.sender
                    && (!batch.view.fabric.ports[Int(port.value)].isOutside
                        || batch.view.fabric.isExternal(key.tuple, at: port))
                if query.handsOver || hasClientMoved, !entry.label.isReservation {
                    handOver(entry, &batch)
                } else {
                    publish(entry, &batch)
                }
            }
            // No zone had an entry to hand over. If the client's port has moved to this host and got no zone, no barrier
            // will ever restore that entry. Make the rows from the record instead, so that the connection continues on the
            // slow path.
            guard found.isEmpty, query.handsOver, let record = state.liveRecord(of: query.tuple, sentBy: query.sender),
                record.value.isOwnedByEntry,
                query.hints.contains(where: { batch.view.hasPortWithoutZone($0.port, record.key.owner) })
            else { return found }
            return adopt(record.key, record.value, &batch) ? [record.key] : []
        }
    }

    /// Updates or ends a record if its connection has ended in the zone, and no sweep has noticed yet.
    private func correct(_ record: StoredRecord, in zone: UInt16, _ batch: inout Batch) {
        guard let port = batch.view.port(zone), record.key.owner == batch.view.fabric.trackingID(of: port),
            !state.isRestoring(batch.view.fabric.ports[Int(port.value)].tunnelKey)
        else { return }
        if let entry = tracker.find(record.key.tuple, in: zone, now: batch.now), entry.tuple == record.key.tuple {
            if entry.label.isClient { publish(entry, &batch) }
        } else if tracker.find(record.value.translated.reversed, in: zone, now: batch.now) != nil {
            end(record, &batch)
        } else if record.value.isOwnedByEntry, !batch.view.incomplete.contains(zone),
            Sentinel.find(in: zone, tracker, now: batch.now) != nil
        {
            // The sentinel rules out a flush, so the missing entry has expired. End its record.
            end(record, &batch)
        }
    }
}

extension ConnectionCollector.Batch {
    /// Marks a server's host as urgent, so that the batch's rows and records are sent there before the connection's next packet.
    mutating func sendFirst(toHostOf serverKey: UInt32) {
        let fabric = view.fabric
        guard let server = fabric.port(ofKey: serverKey), case let host = fabric.ports[Int(server.value)].host,
            host >= 0,
            let peer = view.peers[fabric.hostNames[Int(host)]], !urgent.contains(peer)
        else { return }
        urgent.append(peer)
    }
}

extension ConnectionCollector.View {
    fileprivate func hasPortWithoutZone(_ key: UInt32, _ trackingID: Tag) -> Bool {
        guard let port = fabric.port(ofKey: key), fabric.trackingID(of: port) == trackingID else { return false }
        return fabric.ports[Int(port.value)].attachment == .local && zone(ofPort: key) == nil
    }
}

extension DatapathConnection {
    /// The owner's entry that a record describes.
    init(client record: StoredRecord, in zone: UInt16) {
        self.init(
            zone: zone, record.key.tuple, translated: record.value.translated, record.value.label, used: record.used)
        // Don't copy the phase to a reservation: it sees no replies, so it could never complete a handshake.
        if !label.isReservation { phase = record.value.phase }
    }

    /// The server's entry that a record describes.
    init(server record: StoredRecord, in zone: UInt16) {
        var label = TrackingLabel(claimant: record.value.claimant)
        label.isDNS = record.value.label.isDNS
        self.init(zone: zone, record.value.delivered, translated: record.value.delivered, label, used: record.used)
        if !label.isReservation { phase = record.value.phase }
    }

    /// Returns a copy of this reservation with the phase and last use of its rows. Without rows, it counts as unanswered.
    func following(_ life: ConnectionLife?) -> DatapathConnection {
        var current = self
        current.phase = life?.trackingPhase ?? (tuple.ipProtocol == IPProtocol.tcp ? .synSent : .unanswered)
        current.used = max(used, life?.used ?? 0)
        return current
    }

    func isCopied(by record: EntryRecord) -> Bool {
        (translated, label.peer, label.target) == (record.translated, record.label.peer, record.label.target)
    }

    /// Whether this client's entry belongs to the record's connection, and not to a later one with the same tuples. A
    /// half-open entry whose record is past the handshake must have come from a new SYN.
    func continues(_ record: StoredRecord) -> Bool {
        label.isClient && tuple == record.key.tuple && isCopied(by: record.value) && !record.value.phase.hasEnded
            && (!phase.isHalfOpen || record.value.phase.isHalfOpen)
    }

    /// Whether the entry is a DNS query that has been answered. No more packets follow, so it needs no record.
    var isFinishedQuery: Bool { label.isDNS && phase.isAnswered && !label.isReservation }

    /// Whether the label's target matches the entry's DNAT. They differ if two threads committed different servers at once,
    /// because the first commit sets the NAT, and the last sets the label.
    var isConsistent: Bool {
        label.target.isMultiple(of: 2)
            || label.target == TrackingLabel.hash(ofTarget: translated.destination, port: translated.destinationPort)
    }
}
