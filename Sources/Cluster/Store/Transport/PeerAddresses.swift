// SPDX-License-Identifier: Apache-2.0
import Consensus
import Synchronization

/// The addresses at which other nodes are tried.
///
/// The cluster's records aren't enough: changing one needs a leader, and a leader needs nodes that reach each other.
struct PeerAddresses {
    typealias Address = (host: String, port: Int)

    /// Addresses in the cluster's state, as far as this node has it.
    var recorded: [NodeID: Address] = [:]
    /// The latest start of each node in that state.
    var epochs: [NodeID: UInt64] = [:]
    /// Addresses in this node's own files: from its join, or from an operator.
    var configured: [NodeID: Address] = [:]
    /// The address that each node named when it last connected, and its start at that time.
    var claimed: [NodeID: (address: Address, epoch: UInt64)] = [:]

    /// The addresses to try in turn. A node knows its own address best, unless it has restarted since it named it.
    func candidates(of id: NodeID) -> [Address] {
        if let claim = claimed[id], claim.epoch >= epochs[id] ?? 0 { return [claim.address] }
        guard let known = recorded[id] else { return configured[id].map { [$0] } ?? [] }
        guard let other = configured[id], other != known else { return [known] }
        return [known, other]
    }

    /// The nodes that named another address than the recorded one, with that address.
    var moved: [NodeID: Address] {
        var moved: [NodeID: Address] = [:]
        for (id, known) in recorded {
            if let first = candidates(of: id).first, first != known { moved[id] = first }
        }
        return moved
    }
}

extension Replica {
    /// The address at which a node is reached now. It differs from the record until the cluster has stored a new one.
    package func address(of node: NodeRecord) -> (host: String, port: Int)? {
        transport.moved.withLock { $0[node.id] } ?? splitAddress(node.peerAddress)
    }

    /// The nodes that have connected with another address than their record has.
    package var movedNodes: Set<NodeID> { transport.moved.withLock { Set($0.keys) } }
}
