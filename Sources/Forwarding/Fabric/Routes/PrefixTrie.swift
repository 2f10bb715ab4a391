// SPDX-License-Identifier: Apache-2.0
import Wire

/// Maps prefixes of one family to numbers, and finds the longest prefix that holds an address. It is a path-compressed trie in
/// pages, so that a copy with few changes shares most of them. Lookups are **precise**, as in ``RoutingTable``.
///
/// In dense parts, nodes have a **jump**: the stored results of walks by the next 8 bits, one for each of their values.
/// So the number of prefixes hardly affects the cost of a lookup.
struct PrefixTrie: Sendable {
    /// Bits that a jump covers.
    private static var stride: Int { 8 }
    /// Nodes that a new jump saves on a path, at least.
    private static var densest: Int { 4 }
    /// Prefixes for each jump, at least. This limits the memory that jumps take.
    private static var prefixesPerJump: Int { 32 }

    /// Result of a walk through the next ``stride`` bits below a node, and the node where the lookup continues.
    private struct Step: BitwiseCopyable {
        var next: Int32 = -1
        var value: Int32 = -1
        var length: Int16 = -1
        var bits: UInt8 = 0
    }

    private var nodes = PlainPages<TrieNode>()
    private var free: [Int32] = []
    private var root: Int32 = -1
    /// Steps of all jumps, 256 for each.
    private var steps = PlainPages<Step>()
    private var freeJumps: [Int32] = []
    /// Number of prefixes.
    private(set) var count = 0
    /// Number of jumps.
    var jumpCount: Int { (steps.count >> Self.stride) - freeJumps.count }

    /// Finds the longest prefix that holds `address` and is shorter than `limit`.
    @inline(__always)
    func lookup(_ address: IPAddress, shorterThan limit: Int = .max) -> TrieMatch {
        var match = TrieMatch()
        var at = root
        while at >= 0 {
            let node = nodes[Int(at)]
            guard Int(node.length) < limit, match.visit(node, address) else { break }
            guard node.jump >= 0, Int(node.length) + Self.stride <= limit else {
                at = match.descend(node, address)
                continue
            }
            let step = steps[(Int(node.jump) << Self.stride) + address.byte(at: Int(node.length))]
            match.bits = Int(step.bits)
            if step.value >= 0 { (match.value, match.length) = (step.value, Int(step.length)) }
            at = step.next
        }
        return match
    }

    /// The number of exactly this prefix.
    subscript(_ prefix: Prefix) -> Int32? {
        let match = lookup(prefix.address, shorterThan: prefix.length + 1)
        return match.length == prefix.length ? match.value : nil
    }

    /// Sets the number of a prefix.
    mutating func set(_ prefix: Prefix, _ value: Int32) {
        let parent = insert(prefix, value)
        correctJumps(prefix, below: parent)
        makeJumps(prefix)
    }

    mutating func remove(_ prefix: Prefix) {
        guard let parent = take(prefix) else { return }
        correctJumps(prefix, below: parent)
    }

    /// Inserts a prefix. Returns the node below which the trie changed; -1: the root changed.
    private mutating func insert(_ prefix: Prefix, _ value: Int32) -> Int32 {
        var (parent, at): (Int32, Int32) = (-1, root)
        while at >= 0 {
            let node = nodes[Int(at)]
            let length = Int(node.length)
            let common = min(prefix.address.commonPrefix(node.prefix), length, prefix.length)
            if common < length {
                // Prefix and node differ above the node. The fork is either the prefix itself or a new node.
                let leaf = make(prefix, value)
                count += 1
                var fork = leaf
                if common < prefix.length {
                    fork = make(Prefix(prefix.address, length: common), -1)
                    nodes[Int(fork)][prefix.address.bit(common)] = leaf
                }
                nodes[Int(fork)][node.prefix.bit(common)] = at
                link(parent, prefix, fork)
                return parent
            }
            if length == prefix.length {
                if node.value < 0 { count += 1 }
                nodes[Int(at)].value = value
                return parent
            }
            (parent, at) = (at, node[prefix.address.bit(length)])
        }
        link(parent, prefix, make(prefix, value))
        count += 1
        return parent
    }

    /// Removes a prefix. Returns the node below which the trie changed; -1: the root changed; `nil`: there was no such prefix.
    private mutating func take(_ prefix: Prefix) -> Int32? {
        var path: [Int32] = []
        var at = root
        while at >= 0 {
            let node = nodes[Int(at)]
            guard Int(node.length) <= prefix.length, prefix.address.commonPrefix(node.prefix) >= Int(node.length)
            else { return nil }
            path.append(at)
            if Int(node.length) == prefix.length { break }
            at = node[prefix.address.bit(Int(node.length))]
        }
        guard at >= 0, nodes[Int(at)].value >= 0 else { return nil }
        nodes[Int(at)].value = -1
        count -= 1
        // Remove nodes that have neither a number nor two children. Their parents may then be unneeded, too.
        while let last = path.popLast() {
            let node = nodes[Int(last)]
            guard node.value < 0, node.child0 < 0 || node.child1 < 0 else {
                return last == at ? path.last ?? -1 : last
            }
            link(path.last ?? -1, prefix, max(node.child0, node.child1))
            if node.jump >= 0 { freeJumps.append(node.jump) }
            free.append(last)
        }
        return -1
    }

    /// Recomputes stored walks that lead towards a prefix below `parent`.
    private mutating func correctJumps(_ prefix: Prefix, below parent: Int32) {
        guard parent >= 0 else { return }
        let changed = Int(nodes[Int(parent)].length)
        let isFork = nodes[Int(parent)].child0 >= 0 && nodes[Int(parent)].child1 >= 0
        var at = root
        while at >= 0 {
            let node = nodes[Int(at)]
            let length = Int(node.length)
            if node.jump >= 0, node.isLeaf {
                freeJumps.append(node.jump)
                nodes[Int(at)].jump = -1
            } else if node.jump >= 0, changed - length < Self.stride {
                // Recompute the values that share the prefix's bits up to the fork at `parent`. If `parent` is no fork, all
                // values below it.
                let free = Self.stride - (changed + (isFork ? 1 : 0) - length)
                let first = (prefix.address.byte(at: length) >> free) << free
                for byte in first..<first + (1 << free) {
                    steps[(Int(node.jump) << Self.stride) + byte] = step(below: node, byte)
                }
            }
            if at == parent { return }
            at = node[prefix.address.bit(length)]
        }
    }

    /// Adds jumps where the path to a prefix has become long.
    private mutating func makeJumps(_ prefix: Prefix) {
        var path: [Int32] = []
        var at = root
        while at >= 0, nodes[Int(at)].length < prefix.length {
            path.append(at)
            at = nodes[Int(at)][prefix.address.bit(Int(nodes[Int(at)].length))]
        }
        var start = 0
        while start < path.count {
            let node = nodes[Int(path[start])]
            let end = Int(node.length) + Self.stride
            let after = path[start...].firstIndex { nodes[Int($0)].length >= end } ?? path.count
            if node.jump < 0 {
                guard after - start > Self.densest, end <= prefix.family.width,
                    jumpCount * Self.prefixesPerJump <= count
                else {
                    start += 1
                    continue
                }
                let jump = freeJumps.popLast() ?? Int32(steps.count >> Self.stride)
                for byte in 0..<1 << Self.stride {
                    let (place, step) = ((Int(jump) << Self.stride) + byte, step(below: node, byte))
                    if place == steps.count { steps.append(step) } else { steps[place] = step }
                }
                nodes[Int(path[start])].jump = jump
            }
            start = after
        }
    }

    /// Walks below a node by the next bits of an address.
    private func step(below node: TrieNode, _ byte: Int) -> Step {
        let end = Int(node.length) + Self.stride
        let address = node.prefix.with(byte, at: Int(node.length))
        var step = Step()
        var bits = Int(node.length) + 1
        var at = node[address.bit(Int(node.length))]
        while at >= 0 {
            let next = nodes[Int(at)]
            let length = Int(next.length)
            let common = address.commonPrefix(next.prefix)
            if common < min(length, end) {
                bits = max(bits, common + 1)
                break
            }
            if length >= end {
                step.next = at
                break
            }
            bits = max(bits, length)
            if next.value >= 0 { (step.value, step.length) = (next.value, Int16(length)) }
            if next.isLeaf { break }
            bits = max(bits, length + 1)
            at = next[address.bit(length)]
        }
        step.bits = UInt8(bits)
        return step
    }

    /// Links a node below another one or as the root, on the side of a prefix.
    private mutating func link(_ parent: Int32, _ prefix: Prefix, _ child: Int32) {
        if parent < 0 {
            root = child
        } else {
            nodes[Int(parent)][prefix.address.bit(Int(nodes[Int(parent)].length))] = child
        }
    }

    private mutating func make(_ prefix: Prefix, _ value: Int32) -> Int32 {
        let node = TrieNode(prefix: prefix.address.masked(prefix.length), length: Int32(prefix.length), value: value)
        if let place = free.popLast() {
            nodes[Int(place)] = node
            return place
        }
        nodes.append(node)
        return Int32(nodes.count - 1)
    }
}
