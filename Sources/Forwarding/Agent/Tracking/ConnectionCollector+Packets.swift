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

    /// Has a reservation and its record follow a request that takes another next hop, and so perhaps reaches another server.
    func redirectReservation(of request: FlowKey, in zone: UInt16, now: UInt64) {
        guard var entry = tracker.find(request.tuple, in: zone, now: now), entry.label.isReservation,
            entry.label.isClient, entry.tuple == request.tuple, entry.label.nextHopMAC != request.etherDestination
        else { return }
        (entry.label.clientMAC, entry.label.nextHopMAC) = (request.etherSource, request.etherDestination)
        // An update keeps the label.
        tracker.remove(entry)
        tracker.add(entry, now: now)
        withBatch(now) { publish(entry, &$0) }
    }

    /// Gives a packet that no entry has accepted the entry of its connection. Returns whether a zone has that connection now.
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
            // A reset outside the window may be forged.
            if !pass.isRepeated, key.tcpFlags & (TCPFlags.ack | TCPFlags.rst) == TCPFlags.ack, !entry.phase.hasEnded {
                if entry.phase.isHalfOpen { entry.phase = .open }
                tracker.update(entry)
            }
            return !entry.phase.hasEnded
        }
        noticeFlush(now: now)
        // Only the barrier learns of young connections, and whether a record is still current. The second lookup waits for it.
        if view.withLock({ $0.keys[zone] }).map(state.isRestoring) == true { return true }
        guard var wanted, !omissions.contains(wanted.label.isClient ? .clientRestore : .serverRestore) else {
            return false
        }
        wanted.used = now
        if wanted.phase.isHalfOpen, key.tcpFlags & TCPFlags.syn == 0 { wanted.phase = .open }
        return tracker.add(wanted, now: now)
    }

    /// Reserves the connection of a reply that an earlier version's host has sent without NAT. Returns whether rows know it.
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

    /// Replaces a server's entry that names an earlier owner. The request alone can't: a datagram doesn't tell that its session
    /// was answered, and conntrack creates no entry for a FIN.
    func replaceServerEntry(_ request: ConnectionTuple, in zone: UInt16, now: UInt64) {
        tracker.find(request, in: zone, now: now).map(tracker.remove)
        guard let server = view.withLock({ view in view.port(zone).map(view.fabric.trackingID(of:)) }),
            var record = state.liveRecord(of: request.reversed, sentBy: server), record.value.server == server,
            [.answered, .open, .closing].contains(record.value.phase)
        else { return }
        record.used = now
        tracker.add(DatapathConnection(server: record, in: zone), now: now)
    }

    /// Fragments bypass the zones. A server's entry that stayed unanswered would free a translated tuple long before its rows do.
    func noteFragmentedReply(_ tuple: ConnectionTuple, in zone: UInt16, now: UInt64) {
        guard var entry = tracker.find(tuple, in: zone, now: now), !entry.label.isClient, entry.phase == .unanswered,
            entry.tuple != tuple, entry.label.peer != 0
        else { return }
        entry.used = now
        markAnswered(entry, now: now)
    }

    /// Replaces the entry of a UDP session, because an update changes only the phase of TCP.
    func markAnswered(_ entry: DatapathConnection, now: UInt64) {
        var answered = entry
        answered.phase = .answered
        tracker.remove(entry)
        tracker.add(answered, now: now)
    }

    /// Ends a client's entry whose server has changed, or hands it to rows.
    func release(_ tuple: ConnectionTuple, in zone: UInt16, keepingConnection: Bool, now: UInt64) {
        guard var entry = tracker.find(tuple, in: zone, now: now), entry.label.isClient, !entry.label.isReservation
        else {
            return
        }
        // The packet at hand may be the one that has ended the entry. Rows must translate it as the entry did.
        if entry.phase.hasEnded { entry.phase = entry.phase == .closed ? .closing : .open }
        withBatch(now) { keepingConnection ? handOver(entry, &$0) : remove(entry, &$0) }
    }

    func publish(_ tuple: ConnectionTuple, in zone: UInt16, now: UInt64) {
        guard let entry = tracker.find(tuple, in: zone, now: now), entry.label.isClient else { return }
        withBatch(now) { publish(entry, &$0) }
    }

    /// Gives a new connection another source port, because its server has one with the same tuple. Returns the port.
    /// A client that reconnects by another edge keeps its port.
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
                // The server's entry is outdated instead, which the record corrects.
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

    /// Tells a server's host that a returned SYN is no collision, if the connection that has its tuple there had the same client
    /// tuple at another edge. Returns whether to send the SYN again. Its TTL bounds the attempts.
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
