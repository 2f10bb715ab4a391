// SPDX-License-Identifier: Apache-2.0
import Consensus
import Topology

/// Leases of numbered blocks to nodes, such as port ranges for address translation. A block belongs to one node at a time.
extension ClusterState {
    /// Maximum number of blocks in one pool.
    static let blocksOfPool = 65_536

    mutating func lease(
        _ pool: String, _ blocks: Range<UInt32>, _ count: UInt32, _ node: NodeID, _ change: inout Change
    ) -> Outcome? {
        guard nodes[node] != nil else { return unknownNode(node) }
        // A larger pool is a mistake, and would cost time on every node.
        guard blocks.count <= ClusterState.blocksOfPool else {
            return .failed(
                .refused,
                [
                    Problem(
                        pool, "a pool of \(blocks.count) blocks is too large",
                        remedy: "use \(ClusterState.blocksOfPool) at most")
                ])
        }
        if let (path, _) = PortBlock.read(pool: pool), topology.routers[path]?.translates != true,
            topology.vips.count(of: path) == 0
        {
            return .failed(
                .notFound,
                [
                    Problem(
                        pool, "router \(path) doesn't use NAT", remedy: "add nat rules before leasing its SNAT ports")
                ])
        }
        var list = leases[pool] ?? []
        let taken = Set(list.flatMap(\.blocks))
        let found = blocks.lazy.filter { !taken.contains($0) }.prefix(Int(count))
        guard !found.isEmpty || count == 0 else {
            return .failed(
                .refused,
                [
                    Problem(
                        pool, "all \(blocks.count) blocks are taken",
                        remedy: "release blocks, or make the pool larger")
                ])
        }
        touch(.lease(pool), &change)
        if let at = list.firstIndex(where: { $0.owner == node }) {
            list[at].blocks = (list[at].blocks + Array(found)).sorted()
        } else {
            list.append(BlockLease(owner: node, blocks: Array(found)))
            list.sort { $0.owner < $1.owner }
        }
        leases[pool] = list
        return nil
    }

    /// Ends all port leases of a deleted router.
    mutating func releasePorts(of owner: ObjectKey, _ change: inout Change) {
        if leases.isEmpty { return }
        for pool in leases.keys.sorted() where PortBlock.owner(of: pool) == owner {
            touch(.lease(pool), &change)
            leases[pool] = nil
        }
    }

    mutating func release(
        _ pool: String, _ blocks: [UInt32], _ node: NodeID, _ change: inout Change
    ) -> Outcome? {
        guard let at = leases[pool]?.firstIndex(where: { $0.owner == node }) else { return nil }
        touch(.lease(pool), &change)
        leases[pool]?[at].blocks.removeAll { blocks.contains($0) }
        if leases[pool]?[at].blocks.isEmpty == true { leases[pool]?.remove(at: at) }
        if leases[pool]?.isEmpty == true { leases[pool] = nil }
        return nil
    }
}
