// SPDX-License-Identifier: Apache-2.0
import Consensus
import NIOCore
import Synchronization
import Wire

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

    /// The addresses that other nodes see this one connect from. Nodes that refuse it don't count.
    package func observedAddresses() async throws -> Set<IPAddress> {
        try await loop.submit { [self] in
            Set(transport.links.values.flatMap(\.observedSources).compactMap(IPAddress.init(source:)))
        }.get()
    }

    /// The nodes that are connected to this one but can't be reached themselves, with their source addresses.
    package func unreachableCallers() async throws -> [NodeID: IPAddress] {
        try await loop.submit { [self] in
            transport.links.compactMapValues {
                $0.failure == nil ? nil : transport.listener.source(of: $0.id).flatMap(IPAddress.init(source:))
            }
        }.get()
    }

    /// Reconnects, and has the other nodes try this node at another `address:port`. Nothing is stored.
    package func advertise(_ address: String) { loop.execute { [self] in transport.advertise(address) } }

    /// The nodes that have connected with another address than their record has.
    package var movedNodes: Set<NodeID> { transport.moved.withLock { Set($0.keys) } }
}

extension IPAddress {
    /// Reads the source of a connection. A socket for both families reports IPv4 addresses as mapped ones (RFC 4291 section 2.5.5.2).
    package init?(source text: String) {
        let mapped = "::ffff:"
        self.init(text.hasPrefix(mapped) && text.contains(".") ? String(text.dropFirst(mapped.count)) : text)
    }
}
