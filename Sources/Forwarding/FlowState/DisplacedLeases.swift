// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Synchronization
import Wire

/// Leases that another client's has replaced, as when two sides of a partition leased one address. Their clients don't know.
package final class DisplacedLeases: Sendable {
    private let rows = Mutex<[LeaseRow]>([])
    private static let limit = 4096

    func note(_ key: LeaseKey, _ old: LeaseKey.Value?, _ new: LeaseKey.Value?) {
        guard let old, let new, old.lease.client != new.lease.client,
            old.lease.isGranted, new.lease.client != 0
        else { return }
        rows.withLock { if $0.count < Self.limit { $0.append((key.address, key.bridge, old.lease, old.port, 0)) } }
    }

    /// Keeps the row of a port that is missing, because an undo may bring the port back. New rows keep half of the room.
    package func putBack(_ row: LeaseRow) {
        rows.withLock { if $0.count < Self.limit / 2 { $0.append(row) } }
    }

    /// Follows renamed and restored ports.
    package func move(_ ports: [Tag: Tag]) {
        rows.withLock { rows in
            for index in rows.indices { rows[index].port = ports[rows[index].port] ?? rows[index].port }
        }
    }

    /// Returns those since the last call. Only those that were put back have an end.
    package func take() -> [LeaseRow] { rows.withLock { exchange(&$0, with: []) } }
}
