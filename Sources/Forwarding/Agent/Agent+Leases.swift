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

    /// Every host does this before a topology takes effect, so none has to wait for another.
    func moveLeases(
        by difference: TopologyDifference, from old: Topology, to new: Topology, _ replication: FlowReplication?
    ) {
        let moves = LeaseMoves(difference, before: old, after: new)
        if moves.isEmpty { return }
        let now = monotonicNanoseconds()
        let areAllHostsUp = new.hosts.keys.allSatisfy { $0 == host || state.canReach(.host($0)) }
        let entries = moves.apply(to: state, areAllHostsUp: areAllHostsUp, now: now)
        if !entries.isEmpty { replication?.replicate(entries, first: [], now: now) }
    }
}
