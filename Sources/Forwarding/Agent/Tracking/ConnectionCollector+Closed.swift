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

    func publishIfClosed(_ entry: DatapathConnection, at port: PortIndex, _ batch: inout Batch) {
        let fabric = batch.view.fabric
        guard entry.phase == .closed, !entry.label.isReservation, batch.closed < Self.maxClosed,
            batch.view.scope.hasRecords,
            !state.isRestoring(fabric.ports[Int(port.value)].tunnelKey)
        else { return }
        batch.closed += 1
        guard case .delivered(let path) = entry.route(from: port, &batch.simulator) else { return }
        let key = EntryKey(owner: fabric.trackingID(of: port), entry.tuple)
        let record = makeRecord(of: entry, at: port, path, batch.view)
        _ = state.publish(key, record, used: batch.now, newEntries: &batch.entries)
    }

    /// - Parameter zones: by their ports' ``Fabric/trackingID(of:)``.
    func closedEntries(in zones: [Tag: UInt16], isOutdated: (StoredRecord) -> Bool) -> [DatapathConnection] {
        let records = state.records { key, record in
            record.phase == .closed && !record.label.isReservation
                && (zones[key.owner] != nil || zones[record.server] != nil)
        }
        let newest = records.filter { !isOutdated($0) }.sorted { $0.stamp > $1.stamp }.prefix(Self.maxClosed)
        return newest.flatMap { record in
            [
                zones[record.key.owner].map { DatapathConnection(client: record, in: $0) },
                zones[record.value.server].map { DatapathConnection(server: record, in: $0) },
            ].compactMap { $0 }
        }
    }
}
