// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Simulation
import Wire

/// Lets closed TCP connections follow a migrating port to its new host. The kernel takes a retransmitted FIN for the other
/// end's FIN, so a connection that counts as closed may still carry data, and need its entries. These connections get
/// records only so that a barrier can restore the entries; no packet looks up those records.
extension ConnectionCollector {
    /// The most closed TCP connections that one barrier restores. A busy server has many more, and restoring them all would delay
    /// its new connections.
    private static let maxClosed = 4096

    /// Writes records for the most recently used clients' entries in `batch.closedEntries`.
    ///
    /// - Parameter hosts: the number of hosts that write these records for one barrier, and so share `maxClosed`.
    func publishClosed(sharedBy hosts: Int = 1, _ batch: inout Batch) {
        let fabric = batch.view.fabric
        let entries = batch.closedEntries.filter { !$0.label.isReservation && $0.isConsistent }
        for entry in latestOfEachTenant(entries, limit: Self.maxClosed / max(1, hosts), batch.view) {
            guard let port = batch.view.port(entry.zone), !state.isRestoring(fabric.ports[Int(port.value)].tunnelKey),
                case .delivered(let path) = entry.route(from: port, &batch.simulator)
            else { continue }
            let key = EntryKey(owner: fabric.trackingID(of: port), entry.tuple)
            // Don't overwrite a live record: a packet thread may have recorded a new connection with this tuple since the dump.
            guard state.record(key)?.value.phase.hasEnded != false else { continue }
            var record = makeRecord(of: entry, at: port, path, batch.view)
            record.traits.insert(.followsPort)
            _ = state.publish(key, record, used: entry.used, newEntries: &batch.entries)
        }
    }

    /// Takes each tenant's most recently used entries in turn, so that no tenant displaces another's.
    private func latestOfEachTenant(_ entries: [DatapathConnection], limit: Int, _ view: View) -> [DatapathConnection] {
        let byTenant = Dictionary(grouping: entries) { entry in
            view.port(entry.zone).map {
                view.fabric.owner(of: $0, serving: view.fabric.port(ofKey: entry.label.peer)).tenant
            }
        }
        // Tenants are sorted, so that the result doesn't depend on the dictionary's order.
        let ranked = byTenant.sorted { $0.key?.bits ?? 0 < $1.key?.bits ?? 0 }.flatMap { _, own in
            own.sorted { $0.used < $1.used }.reversed().enumerated()
        }
        return ranked.sorted { $0.offset < $1.offset }.prefix(limit).map(\.element).reversed()
    }

    /// Builds the entries that a barrier restores for closed TCP connections.
    ///
    /// - Parameter zones: the zones being restored, by the ID that names their port in records.
    func closedEntries(in zones: [Tag: UInt16], now: UInt64) -> [DatapathConnection] {
        let records = state.records { key, record in
            record.traits.contains(.followsPort) && (zones[key.owner] != nil || zones[record.server] != nil)
        }
        // Skip a closed connection if its client has since opened the same tuple at another edge. That later connection may
        // fail over to this zone's port, where the old entry would send its packets to the old server.
        let current = records.filter { record in
            guard let rival = state.rival(of: record), rival.key.tuple == record.key.tuple else { return true }
            return rival.used < record.used
        }
        return current.sorted { $0.used > $1.used }.flatMap { stored in
            var record = stored
            // Count the restored entry as used now. The record's time of last use is rarely replicated, so it may be too
            // old, and would make the entry expire early.
            record.used = now
            return [
                zones[record.key.owner].map { DatapathConnection(client: record, in: $0) },
                zones[record.value.server].map { DatapathConnection(server: record, in: $0) },
            ].compactMap { $0 }
        }
    }
}
