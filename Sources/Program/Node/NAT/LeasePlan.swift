// SPDX-License-Identifier: Apache-2.0
import FlowTables

/// Decides which of its leased port blocks a node translates to, and whether it leases spare ones. Times are monotonic
/// nanoseconds. `TranslationPorts` decides how many blocks the host needs.
///
/// Blocks that the node leased before it restarted rest: their ports may belong to connections that the node no longer knows,
/// because other nodes hold no copy of unanswered connections.
package struct LeasePlan: Sendable {
    /// Port blocks by pool.
    package typealias Blocks = [String: [UInt32]]

    private let start: UInt64
    /// Blocks that this node leases, by the last known state of the cluster.
    private var leased: Blocks = [:]
    /// Blocks that are being returned. They stay leased until the cluster agrees.
    private var returning: [String: Set<UInt32>] = [:]
    /// Blocks that were leased before the restart.
    private var resting: [String: Set<UInt32>] = [:]
    /// Pools with a grant since the start, and those whose blocks have rested: blocks that are added to them don't rest.
    private var renewed: Set<String> = []
    /// Pools whose resting blocks are used, because there are no others.
    private var reused: Set<String> = []

    /// Time that blocks rest, nanoseconds: longer than any node remembers an unanswered connection.
    private static let rest: UInt64 = 120_000_000_000
    /// Time after the start in which resting blocks aren't used even if no leader answers, nanoseconds.
    static let patience: UInt64 = 3_000_000_000

    /// A plan of a node that starts now.
    package init(now: UInt64) { start = now }

    /// Number of blocks to lease before any packet needs them. In a small pool they are left to nodes that need them.
    package static func reserve(free: Int, hosts: Int) -> Int {
        [TranslationPorts.reserveBlocks, 1].first { free > 2 * hosts * $0 } ?? 0
    }

    /// Number of blocks to add to a host's reserve. A quarter of the pool stays free for hosts that need more.
    package static func topUp(held: Int, reserve: Int, free: Int, of total: Int) -> Int {
        held == 0 ? 0 : max(0, min(reserve - held, free - total / 4))
    }

    /// Blocks that may be translated to.
    package var usable: Blocks {
        leased.reduce(into: [:]) { result, entry in
            var unusable = returning[entry.key] ?? []
            if !reused.contains(entry.key) { unusable.formUnion(resting[entry.key] ?? []) }
            let blocks = unusable.isEmpty ? entry.value : entry.value.filter { !unusable.contains($0) }
            if !blocks.isEmpty { result[entry.key] = blocks }
        }
    }

    /// Records what this node leases. Returns the usable blocks if the leases changed.
    package mutating func follow(_ leases: Blocks) -> Blocks? {
        guard leases != leased else { return nil }
        leased = leases
        for (pool, blocks) in leases where !renewed.contains(pool) { resting[pool] = Set(blocks) }
        for (pool, blocks) in returning {
            let left = blocks.intersection(leases[pool] ?? [])
            returning[pool] = left.isEmpty ? nil : left
        }
        return usable
    }

    /// Records that the cluster granted blocks of a pool. From the first grant on, only the blocks that were leased before it rest.
    package mutating func noteGrant(of pool: String, before blocks: [UInt32]) {
        guard renewed.insert(pool).inserted else { return }
        resting[pool] = Set(blocks)
        // The next call of `follow` returns the usable blocks, even if it brings the same leases.
        leased[pool] = nil
    }

    /// Records that a pool has no free blocks. Returns the usable blocks if resting ones are among them from now on.
    package mutating func noteExhaustion(of pool: String) -> Blocks? {
        guard resting[pool]?.isEmpty == false, reused.insert(pool).inserted else { return nil }
        return usable
    }

    /// Records that nobody answered a request for blocks. Returns the usable blocks if resting ones are among them from now on.
    package mutating func noteSilence(about pool: String, now: UInt64) -> Blocks? {
        now - start > Self.patience ? noteExhaustion(of: pool) : nil
    }

    /// Ends the rest when it is time. Returns the usable blocks if there were resting ones.
    package mutating func endRest(now: UInt64) -> Blocks? {
        guard now - start > Self.rest, !resting.isEmpty else { return nil }
        renewed.formUnion(resting.keys)
        resting = [:]
        return usable
    }

    /// Records that blocks are being returned, and no longer usable.
    package mutating func beginReturn(of blocks: [UInt32], to pool: String) {
        returning[pool, default: []].formUnion(blocks)
    }

    /// Blocks whose return has begun, and that the cluster still lists for this node.
    package var unsettledReturns: Blocks { returning.filter { !$0.value.isEmpty }.mapValues { $0.sorted() } }

    /// Records that the cluster refused to take blocks back. Returns the usable blocks, with these among them.
    package mutating func cancelReturn(of blocks: [UInt32], to pool: String) -> Blocks {
        returning[pool]?.subtract(blocks)
        return usable
    }
}
