// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Wire

/// Tells which zones may have the entry for a missing row. Asking the kernel in every port's zone would take too long. Pure.
///
/// It is filled from the flows that commit entries, and grows with ports and floating IPs, not with connections.
struct EntryIndex {
    private struct Key: Hashable {
        var device: Tag
        /// One of the row's addresses; `nil` for clients behind an uplink or another edge.
        var address: IPAddress?
    }

    /// A client's zone, with the addresses that floating IPs replace between its port and the device.
    private struct Origin: Hashable {
        var zone: UInt16
        var source: IPAddress?
        var destination: IPAddress?
    }

    private var origins: [Key: Set<Origin>] = [:]

    mutating func add(_ rows: [PathRow], of request: ConnectionTuple, _ commit: TrackingCommit, isSourceOwned: Bool) {
        for row in rows {
            var (key, origin) = (Key(device: row.zone), Origin(zone: commit.zone))
            if row.tuple.destination != request.destination, commit.label.target == 0 {
                (key.address, origin.destination) = (row.tuple.destination, request.destination)
            }
            if row.tuple.source != request.source { origin.source = request.source }
            if isSourceOwned || origin.source != nil { key.address = row.tuple.source }
            origins[key, default: []].insert(origin)
        }
    }

    mutating func remove(zones: Set<UInt16>) {
        origins = origins.mapValues { $0.filter { !zones.contains($0.zone) } }.filter { !$1.isEmpty }
    }

    /// - Parameter tuple: of a request or a reply, at the device.
    func candidates(for tuple: ConnectionTuple, at device: Tag) -> [UInt16: Set<ConnectionTuple>] {
        var found: [UInt16: Set<ConnectionTuple>] = [:]
        for address in origins.isEmpty ? [] : [tuple.source, tuple.destination, nil] {
            for origin in origins[Key(device: device, address: address)] ?? [] {
                for var request in [tuple, tuple.reversed] {
                    request.source = origin.source ?? request.source
                    request.destination = origin.destination ?? request.destination
                    found[origin.zone, default: []].formUnion([request, request.reversed])
                }
            }
        }
        return found
    }
}
