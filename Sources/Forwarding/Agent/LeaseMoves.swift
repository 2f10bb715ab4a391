// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowState
import FlowTables
import Topology
import Wire

/// Keeps DHCP leases with their workloads, although lease rows name ports and bridges by a hash of the name.
///
/// A renamed port takes its leases along. Those of a port that is deleted, or gets a static address, are parked: they stay
/// taken, because the workload may still run, but belong to no port. An undo brings them back.
package struct LeaseMoves {
    private struct Move {
        var from: Tag
        var to: Tag
        /// `nil`: all.
        var family: AddressFamily?
        var rename: (old: Port, new: Port)?
        /// Whether another port has the name now.
        var isReused = false
    }

    private var moves: [Move] = []

    package var isEmpty: Bool { moves.isEmpty }

    package init(_ difference: TopologyDifference, before: Topology, after: Topology) {
        // A starting node adds all ports at once.
        if before.hosts.isEmpty { return }
        let renamed = difference.renamedPorts
        let (vacated, taken) = (Set(renamed.map(\.old.path)), Set(renamed.map(\.new.path)))
        moves = renamed.map {
            Move(from: .port($0.path), to: .port($1.path), rename: ($0, $1), isReused: after.ports[$0.path] != nil)
        }
        for change in difference.portChanges
        where [before, after].contains(where: { $0.bridges[change.path.device]?.dhcp.isEmpty == false }) {
            let tag = Tag.port(change.path)
            let old = vacated.contains(change.path) ? nil : change.before
            let new = taken.contains(change.path) ? nil : change.after
            guard let old, let new, old.originalPath == new.originalPath,
                old.tunnelKey == new.tunnelKey || old.mac == new.mac
            else {
                if let old, old.container == nil {
                    moves.append(Move(from: tag, to: old.leasesAfterDeletion, isReused: change.after != nil))
                }
                if let new, new.container == nil, new.host != nil {
                    moves.append(Move(from: new.leasesAfterDeletion, to: tag))
                }
                continue
            }
            for family in [AddressFamily.ipv4, .ipv6]
            where new.isOfWorkload && old.hasAddress(of: family) != new.hasAddress(of: family) {
                moves.append(
                    new.hasAddress(of: family)
                        ? Move(from: tag, to: new.parkedLeases, family: family)
                        : Move(from: new.parkedLeases, to: tag, family: family))
            }
        }
    }

    /// Writes the moved leases.
    ///
    /// Under a reused name, a row of a host that has applied the change first is already the new port's. Such rows are
    /// therefore left to the host that wrote them, unless a host is missing.
    package func apply(to state: StateTable, areAllHostsUp: Bool, now: UInt64) -> NewLogEntries {
        // Most ports have no lease, and need no search of the table.
        let leasing = Set(moves.map(\.from)).filter { port in
            [AddressFamily.ipv4, .ipv6].contains { state.leasedAddress(at: port, family: $0) != nil }
        }
        let rows = leasing.isEmpty ? [] : state.givenAddresses.filter { $0.ends > now && leasing.contains($0.port) }
        // Of a port's rows with one stamp, the first counts as its latest.
        let byPort = Dictionary(grouping: rows.filter { $0.lease.client != 0 }.sorted { $0.ends > $1.ends }, by: \.port)
        var entries = NewLogEntries()
        for move in moves {
            for row in byPort[move.from] ?? [] where move.family ?? row.address.family == row.address.family {
                if move.isReused, areAllHostsUp, !state.hasWrittenLease(of: row.address, bridge: row.bridge) {
                    continue
                }
                var (lease, bridge) = (row.lease, row.bridge)
                if let (old, new) = move.rename {
                    bridge = .bridge(new.path.device)
                    if lease.client == Lease.identity(of: old.mac, row.address.family, at: row.port) | 1 {
                        lease.client = Lease.identity(of: old.mac, row.address.family, at: move.to) | 1
                    }
                }
                state.move((row.address, bridge, lease, move.to, row.ends), now: now, newEntries: &entries)
                if bridge != row.bridge {
                    let released = Learned.lease(
                        row.address, bridge: row.bridge, port: row.port, Lease(client: 0, seconds: 1))
                    _ = state.learn(released, now: now, newEntries: &entries)
                }
            }
        }
        state.displacedLeases.move(Dictionary(moves.map { ($0.from, $0.to) }) { $1 })
        return entries
    }
}

extension Port {
    fileprivate func hasAddress(of family: AddressFamily) -> Bool { addresses.contains { $0.address.family == family } }

    /// Stands for the port in its parked leases.
    package var parkedLeases: Tag { Tag(bits: mix(stableHash(originalPath), mac.bits | 1 << 60)) }

    /// The same for a deleted port. An undo restores its binding, which a new port of the same name lacks.
    fileprivate var leasesAfterDeletion: Tag {
        Tag(bits: mix(parkedLeases.bits, stableHash("\(host ?? "") \(interface ?? "")")))
    }
}
