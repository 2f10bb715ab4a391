// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowState
import FlowTables
import Linux
import Topology
import Wire

extension Agent {
    /// The leases of a port in a topology that isn't in force yet, and may rename it.
    package func leases(at path: PortPath, in next: Topology) -> [IPAddress] {
        let fabric = fabric
        guard let port = next.ports[path],
            let old = fabric.port(ofKey: port.tunnelKey).flatMap({ fabric.topology.ports[fabric.path($0)] }),
            port.isRenamed(from: old), case let found = leases(at: old.path), !found.isEmpty
        else { return leases(at: path) }
        return found
    }

    /// Moves DHCP leases to the new names of ports, because lease rows identify ports and bridges by a hash of the name.
    /// Every host does this before the new names take effect, so none has to wait for another.
    func moveLeases(of renamed: [(old: Port, new: Port)], _ replication: FlowReplication?) {
        if renamed.isEmpty { return }
        let leases = Dictionary(grouping: state.givenAddresses, by: \.port)
        var entries = NewLogEntries()
        let now = monotonicNanoseconds()
        for (old, new) in renamed {
            let (port, bridge) = (Tag.port(new.path), Tag.bridge(new.path.device))
            for row in leases[.port(old.path)] ?? [] where row.ends > now && row.lease.client != 0 {
                var lease = row.lease
                if lease.client == Lease.identity(of: old.mac, row.address.family, at: row.port) | 1 {
                    lease.client = Lease.identity(of: old.mac, row.address.family, at: port) | 1
                }
                _ = state.learn(.lease(row.address, bridge: bridge, port: port, lease), now: now, newEntries: &entries)
                guard row.bridge != bridge else { continue }
                let released = Lease(client: 0, seconds: 1)
                _ = state.learn(
                    .lease(row.address, bridge: row.bridge, port: row.port, released), now: now, newEntries: &entries)
            }
        }
        replication?.replicate(entries, first: [], now: now)
    }
}
