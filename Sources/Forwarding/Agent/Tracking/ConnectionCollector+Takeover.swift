// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Synchronization
import Wire

/// Takeover, the only case in which a host writes another host's record: the client has moved to a port on this host, and the
/// owner's host doesn't reply.
extension ConnectionCollector {
    /// Makes a connection's rows from its record, and republishes the record as a reservation written by this host. The
    /// client's packets can then pass here, although the host that has the client's entry doesn't reply.
    func takeOver(_ key: EntryKey, now: UInt64) {
        guard var record = state.record(key)?.value, record.isOwnedByEntry else { return }
        withBatch(now) { batch in
            record.host = batch.view.host
            if record.phase == .unanswered { record.phase = .answered }
            _ = adopt(key, record, &batch)
        }
    }

    /// Gives up the entries whose connections other hosts have taken over. This can't be left to sweeps, which skip idle entries.
    func followTakeovers(_ keys: Set<EntryKey>, now: UInt64) {
        if keys.isEmpty { return }
        withBatch(now) { batch in
            let zones = batch.view.zonesByTrackingID(batch.view.keys.keys)
            for key in keys {
                guard let zone = zones[key.owner], let entry = tracker.find(key.tuple, in: zone, now: now),
                    entry.label.isClient, entry.tuple == key.tuple
                else { continue }
                _ = yieldsToTakeover(entry, key, &batch)
            }
        }
    }

    /// Removes this host's entries that have a successor, and ends their records. This can't be left to sweeps, which skip idle
    /// entries.
    func endSuperseded(among records: [StoredRecord], now: UInt64) {
        if records.isEmpty { return }
        withBatch(now) { batch in
            let zones = batch.view.zonesByTrackingID(batch.view.keys.keys)
            for record in records {
                guard let zone = zones[record.key.owner], state.successor(of: record) != nil else { continue }
                // Remove the entry only if it belongs to this record. The client may have come back to this port with yet another
                // connection, which has no record yet.
                if let entry = tracker.find(record.key.tuple, in: zone, now: now), entry.continues(record) {
                    tracker.remove(entry)
                }
                end(record, &batch)
            }
        }
    }

    /// Removes the entry of a closed TCP connection when its client opens the same tuple at another edge. If the new
    /// connection later failed over to this edge, the old entry would send its packets to the old server. The new connection
    /// needn't be answered first, because conntrack itself also replaces a closed entry on a mere SYN.
    func removeClosedPredecessors(of opened: [EntryKey], now: UInt64) {
        if opened.isEmpty { return }
        let view = view.withLock { $0 }
        var zonesByPeer: [Tag: [UInt16]] = [:]
        var outsideByPeer: [Tag: (zone: UInt16, port: PortIndex)] = [:]
        for zone in view.keys.keys {
            guard let port = view.port(zone) else { continue }
            if view.fabric.ports[Int(port.value)].isOutside {
                for peer in view.fabric.otherOutsidePorts(of: port) {
                    outsideByPeer[view.fabric.trackingID(of: peer)] = (zone, port)
                }
            }
            for peer in view.fabric.failoverPeers(of: port) {
                zonesByPeer[view.fabric.trackingID(of: peer), default: []].append(zone)
            }
        }
        for key in opened {
            // Look only in the zones of edges to which the new connection can fail over. In any other zone, an equal tuple
            // may be an unrelated connection, because other tenants can use the VIP's address in their networks or on other
            // hosts.
            var zones = zonesByPeer[key.owner, default: []]
            if let edge = outsideByPeer[key.owner], view.fabric.isExternal(key.tuple, at: edge.port) {
                zones.append(edge.zone)
            }
            for zone in zones {
                guard let entry = tracker.find(key.tuple, in: zone, now: now), entry.tuple == key.tuple,
                    entry.label.isClient, !entry.label.isReservation, entry.phase == .closed
                else { continue }
                tracker.remove(entry)
            }
        }
    }

    /// Whether an unanswered UDP entry belongs to a session that another edge's record shows as answered. The client's
    /// datagrams have moved to this edge, but the replies may not have. The entry must then count as answered, or it would
    /// expire after the short lifetime of an unanswered session.
    func wasAnsweredElsewhere(_ entry: DatapathConnection, _ key: EntryKey, _ record: EntryRecord) -> Bool {
        guard entry.phase == .unanswered, !entry.label.isDNS, entry.tuple == record.delivered,
            let row = record.path.rows(after: key.tuple).first,
            let other = state.liveRecord(of: row.tuple, in: row.zone)
        else { return false }
        return other.key.tuple == key.tuple && other.key.owner != key.owner && other.value.phase == .answered
            && other.value.delivered == record.delivered
    }

    /// Gives up an entry if another host has taken its connection over. Returns whether one has.
    func yieldsToTakeover(_ entry: DatapathConnection, _ key: EntryKey, _ batch: inout Batch) -> Bool {
        guard !entry.label.isReservation, let known = state.record(key), known.value.label.isReservation,
            !known.value.isClaim, !known.value.phase.hasEnded, known.value.host != batch.view.host,
            known.value.translated == entry.translated
        else { return false }
        if !batch.hasRows || isKeptByRows(known, now: batch.now) {
            var reservation = entry
            reservation.label.peer = TrackingLabel.reservationPeer
            tracker.update(reservation)
            return true
        }
        // The rows from the takeover are finished or gone, so the connection has ended, and its entry here must go too. But
        // keep an entry that had a packet after the record's last use: it belongs to a later connection with the same tuple.
        guard entry.used <= known.used else { return false }
        remove(entry, &batch)
        return true
    }
}
