// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowState
import FlowTables
import Topology
import Wire

/// Finds the workloads of one host whose leased address has another holder. Pure: callers pass the time.
package struct DuplicateAddresses: Sendable {
    private struct Displaced {
        var address: IPAddress
        var client: UInt64
        /// The tunnel key of its port, which a rename keeps.
        var port: UInt32
        /// A time before it was displaced.
        var since: UInt64
        var ends: UInt64
    }

    private var displaced: [Displaced] = []

    private static let limit = 1024
    private var lastCall: UInt64 = 0
    private let host: String

    package init(host: String) { self.host = host }

    package mutating func find(in fabric: Fabric, _ state: StateTable, now: UInt64) -> [LeaseConflict] {
        var topology = fabric.topology
        topology.leases = state.leaseDirectory { fabric }
        let local = topology.ports.bound(to: host).values.joined()
        let bridges = Set(local.map(\.device)).compactMap { topology.bridges[$0] }
        let declared = topology.leaseConflicts(on: bridges).filter { topology.ports[$0.holder]?.host == host }
        for var row in state.displacedLeases.take() {
            if row.ends == 0 { row.ends = now + UInt64(row.lease.seconds) * 1_000_000_000 }
            guard let port = fabric.port(row.port).flatMap({ topology.ports[fabric.path($0)] }) else {
                if row.ends > now { state.displacedLeases.putBack(row) }
                continue
            }
            guard port.host == host else { continue }
            displaced.removeAll { $0.port == port.tunnelKey && $0.address == row.address }
            if displaced.count >= Self.limit { break }
            displaced.append(
                Displaced(
                    address: row.address, client: row.lease.client, port: port.tunnelKey, since: lastCall,
                    ends: row.ends))
        }
        lastCall = now
        var found: [LeaseConflict] = []
        displaced.removeAll { lease in
            if lease.ends <= now { return true }
            // An undo may bring the port back.
            guard let path = fabric.port(ofKey: lease.port).map(fabric.path) else { return false }
            guard
                state.lastRenewal(by: lease.client, bridge: .bridge(path.device)) ?? 0 <= lease.since,
                state.lease(of: lease.address, bridge: .bridge(path.device))?.isGranted == true
            else { return true }
            let rival = topology.leases.holder(lease.address, path.device)?.port
            if rival == path { return true }
            let owner = rival?.description ?? "a former port"
            found.append(LeaseConflict(address: lease.address, owner: owner, holder: path, isLeasedTwice: true))
            return false
        }
        return declared + found
    }
}

extension StateTable {
    package func leaseDirectory(_ fabric: @escaping @Sendable () -> Fabric) -> LeaseDirectory {
        LeaseDirectory { [self] port in
            [AddressFamily.ipv4, .ipv6].compactMap { leasedAddress(at: .port(port), family: $0) }
        } holder: { [self] address, path in
            let bridge = Tag.bridge(path)
            guard let lease = lease(of: address, bridge: bridge), lease.client != 0 || lease.seconds > 1 else {
                return nil
            }
            // A client that has moved on to another address no longer uses this one.
            let isCurrent = lease.isGranted && self.address(of: lease.client, bridge: bridge) == address
            let fabric = fabric()
            let port = isCurrent ? port(leasing: address, bridge: bridge).flatMap(fabric.port) : nil
            return LeaseDirectory.Holder(port: port.map(fabric.path))
        }
    }
}
