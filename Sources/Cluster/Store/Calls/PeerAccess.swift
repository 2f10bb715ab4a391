// SPDX-License-Identifier: Apache-2.0

/// The nodes that may make a ``PeerCall``. A removed node may make none.
package enum PeerAccess: Sendable {
    /// For calls that only read what a viewer may read, or that a host needs in order to forward.
    case members
    /// For calls that change another host, or show its packets.
    case allButWorkers
    case voters

    /// Throws unless a node of this role may make the call.
    package func check(_ role: PeerRole) throws(StoreRefusal) {
        switch (role, self) {
        case (.removed, _): throw .refused("the node was removed from the cluster", "let it join again")
        case (.voter, _), (_, .members), (.learner, .allButWorkers): return
        case (.learner, .voters), (.worker, _):
            throw .refused("only voters may do this", "use a voter instead: selvage cluster list shows them")
        }
    }
}
