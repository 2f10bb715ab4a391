// SPDX-License-Identifier: Apache-2.0
import Consensus
import Topology

/// Records of who holds which credential. They end a node's access when it is removed or demoted.
extension ClusterState {
    /// A node has its current key, and during a renewal the next one.
    static let keysPerNode = 2

    /// Whether a node has had the key of a CA, and is no longer a voter.
    package func isKnownToFormerVoter(_ authority: String) -> Bool {
        knownSecrets.values.contains { $0.authorities.contains(authority) && nodes[$0.node]?.role != .voter }
    }

    /// Whether a CA's signature isn't enough any more, so that only its recorded certificates count.
    package func isExposed(_ authority: String) -> Bool {
        authorities[authority]?.requiresRecords == true && isKnownToFormerVoter(authority)
    }

    /// The operations that keep these records, or none until the upgrade to their format is finished.
    package func ifSupported(_ operations: [Transaction.Operation]) -> [Transaction.Operation] {
        format >= ClusterSettings.format ? operations : []
    }

    package var roster: Roster {
        var roster = Roster()
        roster.index = applied.index
        roster.restrictsWorkers = topology.restrictsWorkers
        roster.voters = Set(nodes.values.filter { $0.role == .voter }.map(\.id.description))
        roster.exposedAuthorities = Set(authorities.keys.filter(isExposed))
        // A removed voter's vote may be needed for its own removal from the members.
        for node in Set(nodes.keys).union(members.all) where !roster.exposedAuthorities.isEmpty {
            roster.keys[node.description] = nodeKeys[node]
        }
        return roster
    }

    mutating func recordKeys(_ hashes: [String], of node: NodeID, _ change: inout Change) -> Outcome? {
        guard nodes[node] != nil else { return unknownNode(node) }
        touch(.nodeKeys(node), &change)
        nodeKeys[node] = hashes
        return nil
    }

    mutating func noteIssuers(_ issuers: [NodeID], of credential: CredentialName, _ change: inout Change) -> Outcome? {
        // The leader may have accepted this just before the node's removal.
        if let first = issuers.first, nodes[first] == nil { return unknownNode(first) }
        switch credential {
        case .token(let id):
            touch(.token(id), &change)
            tokens[id]?.issuers = issuers
        case .key(let name):
            touch(.key(name), &change)
            keys[name]?.issuers = issuers
        case .client(let serial):
            touch(.client(serial), &change)
            clients[serial]?.issuers = issuers
        }
        return nil
    }
}
