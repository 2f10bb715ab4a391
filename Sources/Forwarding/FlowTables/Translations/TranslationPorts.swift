// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Blocks of ports that this host may translate sources to, by router and address. No other host has them at the same time. The
/// owner of this value requests blocks from the cluster and returns idle ones.
package struct TranslationPorts: Sendable {
    /// An external address of a router.
    package struct Key: Hashable, Sendable {
        package var zone: Tag
        package var address: IPAddress

        package init(zone: Tag, address: IPAddress) {
            self.zone = zone
            self.address = address
        }
    }

    /// Ports of one address.
    package struct Pool: Sendable {
        package let key: Key
        /// Blocks that this host holds, ascending.
        package internal(set) var blocks: [UInt32] = [] {
            didSet {
                let returned = Set(oldValue).subtracting(blocks)
                blocksToLend.subtract(returned)
            }
        }
        /// Blocks that are set aside for ``LentBlock``s. This host may have yet to get them.
        var blocksToLend: Set<UInt32> = [] {
            didSet {
                spareBlocks.formIntersection(blocksToLend)
                spareGroups.removeAll { !blocksToLend.isSuperset(of: $0.portBlocks) }
                rowBlocks = blocks.filter { !blocksToLend.contains($0) }
                holds = [Bool](repeating: false, count: Int(PortBlock.count))
                for block in rowBlocks { holds[Int(block)] = true }
                used = rowBlocks.reduce(0) { $0 + Int(uses[Int($1)]) }
            }
        }
        /// Those of them that haven't been lent. The others go back to the cluster a while after their use, because edges remember
        /// a lent block longer than its host does.
        var spareBlocks: Set<UInt32> = []
        /// The unused halves of the windows that this host has given loans from.
        var spareGroups: [PortLoan.Group] = []
        /// The other ``blocks``, whose ports go to single connections.
        private(set) var rowBlocks: [UInt32] = []
        /// Whether a block is among ``rowBlocks``, by block.
        private(set) var holds = [Bool](repeating: false, count: Int(PortBlock.count))
        /// Number of connections whose ports are in ``rowBlocks``.
        package internal(set) var used = 0
        /// Number of connections by block. Blocks of other hosts are counted too: blocks change hands, and this host may learn of
        /// connections before it learns which blocks it holds.
        var uses = [UInt32](repeating: 0, count: Int(PortBlock.count))
        /// Time when a connection last began or ended in a block, or when this host got it, by block.
        var touched = [UInt64](repeating: 0, count: Int(PortBlock.count))
        /// Number of blocks to request.
        var wanted = 0
        /// Blocks that would help the source that found no port; `nil`: any of the address.
        var usable: Range<UInt32>?
        /// Whether traffic needs the blocks now or soon. Otherwise they are requested as a reserve.
        var isNeeded = false
        /// Time and range of requests that the cluster had no blocks for.
        var exhausted: [(at: UInt64, blocks: Range<UInt32>)] = []
        var blockDemands: [BlockDemand] = []
        /// The sizes that were requested since the last grant or ``forgetExhausted(before:)``.
        var requestedSizes: Set<[Int]> = []
        /// Whether the cluster had no free blocks of the address at the last look.
        package internal(set) var isScarce = false
    }

    /// Request for blocks of an address.
    package struct Wanted: Sendable {
        package var key: Key
        package var count: Int
        /// Blocks that would help; `nil`: any of the address.
        package var blocks: Range<UInt32>?
        /// Whether traffic needs them now or soon. Otherwise they are a reserve.
        package var isNeeded: Bool
    }

    /// Addresses that this host has or had ports of. Their indices never change.
    package private(set) var pools: [Pool] = []
    private var index: [Key: Int32] = [:]
    /// Index of the pool used last. Packets come in bursts, so the next one probably needs it too.
    private var last: Int32 = -1
    /// Number of searches that found no port, or took long.
    package private(set) var shortages: UInt64 = 0
    /// Whether ``takeWanted()`` has anything to return.
    package private(set) var isWanting = false

    package init() {}

    /// Maximum number of blocks that a host requests ahead of need: an eighth of an address. Packets without a free port may add
    /// more.
    static let maxBlocksAheadOfNeed = 128
    /// The fewest blocks that a host keeps of each address that it may need.
    package static let reserveBlocks = 4

    /// The blocks that a host holds in advance, because only a leader grants new ones. The hosts share half of an address's.
    package static func reserve(of blocks: Range<UInt32>, hosts: Int) -> Int {
        max(reserveBlocks, blocks.count / 2 / max(2, hosts))
    }

    package subscript(_ key: Key) -> Pool? { index[key].map { pools[Int($0)] } }

    /// Index of an address's pool, which is created if it doesn't exist.
    mutating func pool(_ zone: Tag, _ address: IPAddress) -> Int32 {
        if last >= 0, pools[Int(last)].key.address == address, pools[Int(last)].key.zone == zone { return last }
        let key = Key(zone: zone, address: address)
        if let known = index[key] {
            last = known
        } else {
            last = Int32(pools.count)
            index[key] = last
            pools.append(Pool(key: key))
        }
        return last
    }

    /// Blocks of this host that hold ports of a range; `nil`: none.
    func blocks(of pool: Int32, in range: PortRange) -> [UInt32]? {
        let blocks = pools[Int(pool)].rowBlocks
        let wanted = PortBlock.blocks(of: range)
        guard let first = blocks.first, let last = blocks.last else { return nil }
        if wanted.contains(first), wanted.contains(last) { return blocks }
        let inside = blocks.filter(wanted.contains)
        return inside.isEmpty ? nil : inside
    }

    /// Whether this host holds the block of a port.
    @inline(__always)
    func holds(_ pool: Int32, _ port: UInt16) -> Bool { pools[Int(pool)].holds[Int(port) / PortBlock.size] }

    /// Requests more blocks of a range. Returns false if the cluster had none lately.
    mutating func want(_ pool: Int32, _ count: Int, of blocks: Range<UInt32>) -> Bool {
        shortages &+= 1
        if pools[Int(pool)].exhausted.contains(where: { $0.blocks.contains(blocks) }) { return false }
        ask(Int(pool), min(max(count, 1), TranslationPorts.maxBlocksAheadOfNeed), of: blocks)
        return true
    }

    private mutating func ask(_ place: Int, _ count: Int, of blocks: Range<UInt32>? = nil, isNeeded: Bool = true) {
        // If two rules have different ranges, request the smaller one first. Its blocks may serve both, and the next packet
        // requests the other.
        let size = pools[place].usable?.count ?? .max
        if pools[place].wanted == 0 || (blocks?.count ?? .max) < size { pools[place].usable = blocks }
        pools[place].wanted = max(pools[place].wanted, count)
        if isNeeded { pools[place].isNeeded = true }
        isWanting = true
    }

    /// Repeats a request that failed.
    package mutating func wantAgain(_ key: Key, _ count: Int, of blocks: Range<UInt32>?) {
        if let place = index[key] { ask(Int(place), count, of: blocks) }
    }

    /// Counts a connection whose source became a port. Returns the index of the port's pool.
    mutating func use(_ zone: Tag, _ address: IPAddress, _ port: UInt16, now: UInt64) -> Int32 {
        let place = Int(pool(zone, address))
        let block = Int(port) / PortBlock.size
        pools[place].uses[block] += 1
        pools[place].touched[block] = max(pools[place].touched[block], now)
        guard pools[place].holds[block] else { return last }
        pools[place].used += 1
        // More than half of the ports would be taken if all connections had the same remote end: request more ahead of need.
        let held = pools[place].rowBlocks.count
        if Int(pools[place].uses[block]) * 2 > PortBlock.size, pools[place].used * 2 > held * PortBlock.size,
            pools[place].wanted == 0, pools[place].exhausted.isEmpty, held < TranslationPorts.maxBlocksAheadOfNeed
        {
            ask(place, max(1, min(held, TranslationPorts.maxBlocksAheadOfNeed - held)))
        }
        return last
    }

    /// Uncounts a connection that ended.
    mutating func leave(_ pool: Int32, _ port: UInt16, now: UInt64) {
        let block = Int(port) / PortBlock.size
        guard pools[Int(pool)].uses[block] > 0 else { return }
        pools[Int(pool)].uses[block] -= 1
        if pools[Int(pool)].holds[block] { pools[Int(pool)].used -= 1 }
        pools[Int(pool)].touched[block] = max(pools[Int(pool)].touched[block], now)
    }

    /// Requests a reserve of an address that may be needed.
    package mutating func prepare(_ key: Key) {
        let place = Int(pool(key.zone, key.address))
        if pools[place].rowBlocks.isEmpty, pools[place].exhausted.isEmpty { ask(place, 1, isNeeded: false) }
    }

    /// Returns the blocks to request, and counts them as requested.
    package mutating func takeWanted() -> [Wanted] {
        guard isWanting else { return [] }
        isWanting = false
        var list: [Wanted] = []
        for place in pools.indices where pools[place].wanted > 0 {
            let pool = pools[place]
            list.append(Wanted(key: pool.key, count: pool.wanted, blocks: pool.usable, isNeeded: pool.isNeeded))
            (pools[place].wanted, pools[place].usable, pools[place].isNeeded) = (0, nil, false)
        }
        return list
    }

    /// Replaces the blocks that this host holds of an address.
    package mutating func set(_ key: Key, _ blocks: [UInt32], now: UInt64) {
        if blocks.isEmpty, index[key] == nil { return }
        let place = Int(pool(key.zone, key.address))
        guard pools[place].blocks != blocks else { return }
        for block in blocks where !pools[place].blocks.contains(block) { pools[place].touched[Int(block)] = now }
        pools[place].blocks = blocks
        pools[place].exhausted = []
        pools[place].requestedSizes = []
    }

    /// Keeps rows out of blocks, and makes them available for lending. Call this before requesting them.
    package mutating func setAside(_ blocks: Range<UInt32>, of key: Key, now: UInt64) {
        noteLent(blocks, of: key, now: now)
        pools[Int(pool(key.zone, key.address))].spareBlocks.formUnion(blocks)
    }

    /// Keeps rows and further clients out of blocks that are lent.
    package mutating func noteLent(_ blocks: some Collection<UInt32>, of key: Key, now: UInt64) {
        let place = Int(pool(key.zone, key.address))
        if !pools[place].blocksToLend.isSuperset(of: blocks) { pools[place].blocksToLend.formUnion(blocks) }
        pools[place].spareBlocks.subtract(blocks)
        for block in blocks { pools[place].touched[Int(block)] = max(pools[place].touched[Int(block)], now) }
    }

    /// The blocks that this host can lend now.
    func spareBlocks(of index: Int32) -> Set<UInt32> {
        let pool = pools[Int(index)]
        if pool.isScarce || pool.spareBlocks.isEmpty { return [] }
        return pool.spareBlocks.intersection(pool.blocks).filter { pool.uses[Int($0)] == 0 }
    }

    mutating func addSpareGroup(_ group: PortLoan.Group, to pool: Int32) { pools[Int(pool)].spareGroups.append(group) }

    mutating func takeSpareGroup(of pool: Int32, where fits: (PortLoan.Group) -> Bool) -> PortLoan.Group? {
        guard !pools[Int(pool)].isScarce, let index = pools[Int(pool)].spareGroups.firstIndex(where: fits) else {
            return nil
        }
        return pools[Int(pool)].spareGroups.remove(at: index)
    }

    mutating func wantSpareBlocks(_ pool: Int32, sizes: [Int], _ demand: () -> BlockDemand) {
        guard pools[Int(pool)].requestedSizes.insert(sizes).inserted else { return }
        pools[Int(pool)].blockDemands.append(demand())
        isWanting = true
    }

    /// Returns the requests for blocks to lend, and forgets them.
    package mutating func takeBlockDemands() -> [(key: Key, demand: BlockDemand)] {
        pools.indices.flatMap { place in
            exchange(&pools[place].blockDemands, with: []).map { [key = pools[place].key] in (key, $0) }
        }
    }

    /// Notes that the cluster has no free blocks in a range of an address.
    package mutating func noteExhausted(_ key: Key, _ blocks: Range<UInt32>, now: UInt64) {
        guard let place = index[key] else { return }
        pools[Int(place)].exhausted.removeAll { blocks.contains($0.blocks) }
        pools[Int(place)].exhausted.append((now, blocks))
    }

    /// Allows requests for ranges that were exhausted before `time`, as blocks may have come free.
    package mutating func forgetExhausted(before time: UInt64) {
        for place in pools.indices {
            pools[place].exhausted.removeAll { $0.at < time }
            pools[place].requestedSizes = []
        }
    }

    /// Notes which of this host's blocks are lent, and gives up those for lending that haven't been since `time`.
    ///
    /// - Parameter isLent: whether a client or one of its connections has a block. An earlier run may have lent it.
    package mutating func takeUnlent(before time: UInt64, now: UInt64, isLent: (UInt32, Key) -> Bool) -> [(
        key: Key, blocks: [UInt32]
    )] {
        pools.indices.compactMap { place in
            let key = pools[place].key
            noteLent(pools[place].blocks.filter { isLent($0, key) }, of: key, now: now)
            let pool = pools[place]
            let unlent = pool.blocksToLend.filter { pool.touched[Int($0)] < time }
            if unlent.isEmpty { return nil }
            // Some were never granted. Others have connections that were handed over, and serve rows from now on.
            let idle = pool.blocks.filter { unlent.contains($0) && pool.uses[Int($0)] == 0 }
            pools[place].blocksToLend.subtract(unlent)
            pools[place].blocks.removeAll(where: Set(idle).contains)
            return idle.isEmpty ? nil : (key, idle)
        }
    }

    /// Gives up the blocks for rows that are unused since `time`, and returns them by address.
    ///
    /// - Parameters:
    ///   - scarce: addresses without free blocks in the cluster. Their blocks are given up sooner, the last one included.
    ///   - soon: replaces `time` for scarce addresses.
    ///   - keeping: the number of blocks to keep of an address that may still be needed.
    package mutating func takeIdle(
        before time: UInt64, scarce: Set<Key> = [], before soon: UInt64 = 0, keeping: (Key) -> Int
    ) -> [(key: Key, blocks: [UInt32])] {
        var list: [(key: Key, blocks: [UInt32])] = []
        for place in pools.indices {
            let pool = pools[place]
            let isScarce = scarce.contains(pool.key)
            pools[place].isScarce = isScarce
            let time = isScarce ? soon : time
            var idle = pool.rowBlocks.filter { pool.uses[Int($0)] == 0 && pool.touched[Int($0)] < time }
            if !isScarce { idle = idle.suffix(max(0, pool.rowBlocks.count - keeping(pool.key))) }
            guard !idle.isEmpty else { continue }
            list.append((pool.key, idle))
            pools[place].blocks.removeAll { idle.contains($0) }
        }
        return list
    }
}
