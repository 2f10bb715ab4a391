// SPDX-License-Identifier: Apache-2.0
import Synchronization
import Topology

extension Replica {
    /// Lets changes that are planned on this node see its DHCP leases.
    package func plan(with leases: LeaseDirectory) { leaseDirectory.withLock { $0 = leases } }

    /// The state to plan a change from.
    package var stateWithLeases: ClusterState {
        var state = state
        state.topology.leases = leaseDirectory.withLock { $0 }
        return state
    }
}
