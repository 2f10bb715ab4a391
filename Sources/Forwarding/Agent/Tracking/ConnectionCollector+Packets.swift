// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Simulation
import Synchronization
import Topology
import Wire

/// Changes to single entries, which packet threads make.
extension ConnectionCollector {
    /// Adds the reservation of a connection that rows own. Returns false if another connection has its tuple.
    func reserve(_ reservation: DatapathConnection, now: UInt64) -> Bool {
        if omissions.contains(.reservations) || tracker.add(reservation, now: now) { return true }
        guard let old = tracker.find(reservation.tuple, in: reservation.zone, now: now), old.label.isClient,
            old.label.isReservation || old.phase.hasEnded
        else { return false }
        if old.label.isReservation, old.translated == reservation.translated, !old.phase.hasEnded { return true }
        tracker.remove(old)
        return tracker.add(reservation, now: now)
    }

    /// Updates a reservation and its record when the client sends a request to another destination MAC. The record's path is
    /// simulated from the MACs in the label, so it could otherwise name the wrong server.
    func redirectReservation(of request: FlowKey, in zone: UInt16, now: UInt64) {
        guard var entry = tracker.find(request.tuple, in: zone, now: now), entry.label.isReservation,
            entry.label.isClient, entry.tuple == request.tuple, entry.label.nextHopMAC != request.etherDestination
        else { return }
        (entry.label.clientMAC, entry.label.nextHopMAC) = (request.etherSource, request.etherDestination)
        // Remove the entry and add it again, because `tracker.update` can't change the MACs that a label stores.
        tracker.remove(entry)
        tracker.add(entry, now: now)
        withBatch(now) { publish(entry, &$0) }
    }

    /// Restores or repairs the entry for a packet that matched none. Returns whether the packet should be looked up again,
    /// because the zone has the connection now or a barrier is restoring the zone.
    ///
    /// - Parameter mayHaveEntry: whether to look for an entry even without a record. The kernel rejects segments outside the TCP
    ///   window that it has seen, as after a packet that bypassed the zone.
    func restore(for key: FlowKey, _ pass: TrackingPass, at port: Tag, mayHaveEntry: Bool, now: UInt64) -> Bool {
        let (tuple, zone) = (key.tuple, pass.zone)
        var record =
            pass.kind == .sent
            ? state.liveRecord(of: tuple, sentBy: port) : state.liveRecord(of: tuple, receivedBy: port)
        if record.flatMap(state.successor) != nil { record = nil }
        guard record != nil || mayHaveEntry else { return false }
        let wanted = record.map {
            $0.key.owner == port ? DatapathConnection(client: $0, in: zone) : DatapathConnection(server: $0, in: zone)
        }
        if var entry = tracker.find(tuple, in: zone, now: now) {
            // The entry exists, so conntrack may have rejected this segment as outside the TCP window. An update makes the
            // entry accept any sequence number. Do that only for an ACK without RST, or a forged reset could end the
            // connection.
            if !pass.isRepeated, key.tcpFlags & (TCPFlags.ack | TCPFlags.rst) == TCPFlags.ack, !entry.phase.hasEnded {
                if entry.phase.isHalfOpen { entry.phase = .open }
                tracker.update(entry)
            }
            return !entry.phase.hasEnded
        }
        noticeFlush(now: now)
        // If a barrier is restoring the zone, add nothing, and let the packet's second lookup wait. Only the barrier learns of
        // connections without a record, and whether a record is still current.
        if view.withLock({ $0.keys[zone] }).map(state.isRestoring) == true { return true }
        guard var wanted, !omissions.contains(wanted.label.isClient ? .clientRestore : .serverRestore) else {
            return false
        }
        wanted.used = now
        if wanted.phase.isHalfOpen, key.tcpFlags & TCPFlags.syn == 0 { wanted.phase = .open }
        return tracker.add(wanted, now: now)
    }

    /// Adds a missing reservation to a client's zone, built from the translation row that a reply matches. After the client has moved
    /// to another edge, the server's entry may still send replies without NAT, and such a reply is delivered only if the client's
    /// new zone has an entry for it. Returns whether a reservation was added.
    func reserve(forReply tuple: ConnectionTuple, in zone: UInt16, now: UInt64) -> Bool {
        withBatch(now) { batch in
            let rows = batch.view.fabric.routers.filter { $0.translation >= 0 }.compactMap {
                state.translationRow(ofReply: tuple, zone: $0.tag, now: now)
            }
            return reservations(for: rows, in: [zone], &batch).contains {
                $0.label.isClient && tracker.add($0, now: now)
            }
        }
    }

    /// Removes a server's entry that an earlier connection has left behind, and rebuilds it from the current connection's
    /// record if that is answered. Letting the request commit a new entry wouldn't be enough: a UDP entry would begin as
    /// unanswered and expire too soon, and conntrack creates no entry for a FIN.
    func replaceServerEntry(_ request: ConnectionTuple, in zone: UInt16, now: UInt64) {
        tracker.find(request, in: zone, now: now).map(tracker.remove)
        guard let server = view.withLock({ view in view.port(zone).map(view.fabric.trackingID(of:)) }),
            var record = state.liveRecord(of: request.reversed, sentBy: server), record.value.server == server,
            [.answered, .open, .closing].contains(record.value.phase)
        else { return }
        record.used = now
        tracker.add(DatapathConnection(server: record, in: zone), now: now)
    }

    /// Marks a server's entry as answered for a fragmented reply, which bypasses the zones. An unanswered entry would expire, and
    /// free its translated tuple, long before the connection's rows do.
    func noteFragmentedReply(_ tuple: ConnectionTuple, in zone: UInt16, now: UInt64) {
        guard var entry = tracker.find(tuple, in: zone, now: now), !entry.label.isClient, entry.phase == .unanswered,
            entry.tuple != tuple, entry.label.peer != 0
        else { return }
        entry.used = now
        markAnswered(entry, now: now)
    }

    /// Marks a UDP entry as answered by removing it and adding it again, because an update can change the phase only for TCP.
    func markAnswered(_ entry: DatapathConnection, now: UInt64) {
        var answered = entry
        answered.phase = .answered
        tracker.remove(entry)
        tracker.add(answered, now: now)
    }

    /// Removes a client's entry that can no longer carry its connection, or hands the connection to rows if `keepingConnection`.
    func release(_ tuple: ConnectionTuple, in zone: UInt16, keepingConnection: Bool, now: UInt64) {
        guard var entry = tracker.find(tuple, in: zone, now: now), entry.label.isClient, !entry.label.isReservation
        else {
            return
        }
        // Hand an ended entry over as if it were still alive, because `handOver` would only remove it. The current packet
        // may be the FIN or reset whose lookup ended the entry, and it still needs rows that translate it as the entry did.
        if entry.phase.hasEnded { entry.phase = entry.phase == .closed ? .closing : .open }
        withBatch(now) { keepingConnection ? handOver(entry, &$0) : remove(entry, &$0) }
    }

    func publish(_ tuple: ConnectionTuple, in zone: UInt16, now: UInt64) {
        guard let entry = tracker.find(tuple, in: zone, now: now), entry.label.isClient else { return }
        withBatch(now) { publish(entry, &$0) }
    }

    /// Resolves a collision by giving the new connection another source port. Returns the source port to resend the request with,
    /// or `nil` to drop the request. A client that reconnects by another edge keeps its source port.
    func changeSourcePort(
        of request: FlowKey, _ hints: [EntryQuery.Hint], isPublished: Bool, serverKey: UInt32, now: UInt64
    ) -> UInt16? {
        withBatch(now) { batch in
            for hint in hints {
                guard let zone = batch.view.zone(ofPort: hint.port), let owner = batch.view.port(zone),
                    var entry = tracker.find(hint.tuple, in: zone, now: now), entry.label.isClient,
                    entry.label.peer == serverKey, batch.view.fabric.isPublished(entry.tuple, at: owner) == isPublished
                else { continue }
                let known = record(of: entry, at: owner, batch.view)
                // An answered connection must keep its source port. Unless it has a successor, its request was returned only
                // because the server's entry is outdated. Drop this request, and publish the record, so that the server's
                // host replaces that entry when the next request arrives.
                if entry.phase.isAnswered, !request.isSYN, known.flatMap(state.successor) == nil {
                    publish(entry, &batch)
                    return nil
                }
                if publishesReconnect(entry, as: request, serverKey: serverKey, &batch) { return request.sourcePort }
                tracker.remove(entry)
                (entry.used, entry.phase) = (now, request.isSYN ? .synSent : .unanswered)
                for attempt in 0..<UInt64(16) {
                    entry.translated.sourcePort = Simulator.substitutePort(for: entry.tuple, attempt: now &+ attempt)
                    guard tracker.add(entry, now: now) else { continue }
                    if known != nil { publish(entry, &batch) }
                    return entry.translated.sourcePort
                }
            }
            return nil
        }
    }

    /// Handles a returned SYN whose client has only reconnected with the same tuple by another edge. The server's entry
    /// still names the old edge, so the SYN looked like a collision. Sends the new record to the server's host, which can
    /// then replace that entry. Returns whether to resend the SYN; each resend lowers its TTL, which limits the attempts.
    func publishesReconnect(_ entry: DatapathConnection, as request: FlowKey, serverKey: UInt32, _ batch: inout Batch)
        -> Bool
    {
        let fabric = batch.view.fabric
        guard request.isSYN, request.ipTTL > 16, let port = batch.view.port(entry.zone),
            let server = fabric.port(ofKey: serverKey),
            let holder = state.liveRecord(of: request.tuple.reversed, sentBy: fabric.trackingID(of: server)),
            holder.key.tuple == entry.tuple, holder.key.owner != fabric.trackingID(of: port), holder.value.mayMove,
            holder.value.charged.tenant == fabric.owner(of: port, serving: server).tenant
        else { return false }
        publish(entry, &batch)
        batch.sendFirst(toHostOf: serverKey)
        return true
    }
}
