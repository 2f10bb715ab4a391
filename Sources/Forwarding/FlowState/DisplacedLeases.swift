// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Synchronization
import Wire

/// Leases that another client's has replaced, as when two sides of a partition leased one address. Their clients don't know.
package final class DisplacedLeases: Sendable {
    private let rows = Mutex<[LeaseRow]>([])
    /// Those of deleted ports, which an undo may bring back.
    private let parked = Mutex<[LeaseRow]>([])
    private static let limit = 4096

    func note(_ key: LeaseKey, _ old: LeaseKey.Value?, _ new: LeaseKey.Value?) {
        guard let old, let new, old.lease.client != new.lease.client,
            old.lease.isGranted, new.lease.client != 0
        else { return }
        rows.withLock { if $0.count < Self.limit { $0.append((key.address, key.bridge, old.lease, old.port, 0)) } }
    }

    /// Keeps a row until ``move(_:)`` gives it a port again.
    package func park(_ row: LeaseRow) {
        parked.withLock { $0 = $0.suffix(Self.limit - 1) + [row] }
    }

    /// Follows renamed and restored ports.
    package func move(_ ports: [Tag: Tag]) {
        let restored = parked.withLock { parked in
            defer { parked.removeAll { ports[$0.port] != nil } }
            return parked.filter { ports[$0.port] != nil }
        }
        rows.withLock { rows in
            rows += restored
            for index in rows.indices { rows[index].port = ports[rows[index].port] ?? rows[index].port }
        }
    }

    /// Returns those since the last call. Only those that were parked have an end.
    package func take() -> [LeaseRow] { rows.withLock { exchange(&$0, with: []) } }
}
