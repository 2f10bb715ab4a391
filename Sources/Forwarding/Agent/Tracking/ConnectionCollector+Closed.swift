// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Simulation
import Wire

/// Closed connections follow a port to its new host. The kernel takes a retransmitted FIN for the second one, so the other end
/// of such a connection may still have data to send. Their records are written only for a barrier, and no packet looks them up.
extension ConnectionCollector {
    /// For one barrier. A busy server has many more, and its new connections wait meanwhile.
    private static let maxClosed = 4096

    /// Writes the records of the most recently used among the closed clients' entries that a batch has collected.
    ///
    /// - Parameter hosts: the number of hosts that do so for the same barrier, and share its limit.
    func publishClosed(sharedBy hosts: Int = 1, _ batch: inout Batch) {
        guard batch.view.scope.hasRecords else { return }
        let fabric = batch.view.fabric
        let entries = batch.closedEntries.filter { !$0.label.isReservation && $0.isConsistent }
        for entry in latestOfEachTenant(entries, limit: Self.maxClosed / max(1, hosts), batch.view) {
            guard let port = batch.view.port(entry.zone), !state.isRestoring(fabric.ports[Int(port.value)].tunnelKey),
                case .delivered(let path) = entry.route(from: port, &batch.simulator)
            else { continue }
            let key = EntryKey(owner: fabric.trackingID(of: port), entry.tuple)
            // A packet thread may have recorded a new connection with this tuple since the batch saw the entry.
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

    /// - Parameter zones: by their ports' ``Fabric/trackingID(of:)``.
    func closedEntries(in zones: [Tag: UInt16], now: UInt64) -> [DatapathConnection] {
        let records = state.records { key, record in
            record.traits.contains(.followsPort) && (zones[key.owner] != nil || zones[record.server] != nil)
        }
        // The client may have opened the same tuple at another edge since, and that connection may move here.
        let current = records.filter { record in
            guard let rival = state.rival(of: record), rival.key.tuple == record.key.tuple else { return true }
            return rival.used < record.used
        }
        return current.sorted { $0.used > $1.used }.flatMap { stored in
            var record = stored
            // Uses are replicated rarely.
            record.used = now
            return [
                zones[record.key.owner].map { DatapathConnection(client: record, in: $0) },
                zones[record.value.server].map { DatapathConnection(server: record, in: $0) },
            ].compactMap { $0 }
        }
    }
}
