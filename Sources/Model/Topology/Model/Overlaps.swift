// SPDX-License-Identifier: Apache-2.0
import Wire

/// Finds overlaps in a list of prefixes without comparing all pairs. Results are the lowest positions in the list.
struct PrefixIndex {
    private let prefixes: [Prefix]
    private let positions: [Prefix: Int]
    private let lengths: Set<Int>

    init(_ prefixes: [Prefix]) {
        self.prefixes = prefixes
        positions = Dictionary(zip(prefixes, 0...)) { first, _ in first }
        lengths = Set(prefixes.map(\.length))
    }

    func first(containing address: IPAddress) -> Int? {
        lengths.compactMap { $0 <= address.family.width ? positions[Prefix(address, length: $0)] : nil }.min()
    }

    /// Whether one prefix contains both addresses.
    func hasPrefix(from first: IPAddress, to last: IPAddress) -> Bool {
        lengths.contains { length in
            guard length <= first.family.width, case let prefix = Prefix(first, length: length) else { return false }
            return positions[prefix] != nil && prefix.contains(last)
        }
    }

    /// For each prefix, the first one that overlaps it. That may be the prefix itself.
    var firstOverlaps: [Int] {
        var first = Array(prefixes.indices)
        // Prefixes nest, so in this order each follows those that contain it.
        var enclosing: [(key: Prefix, value: Int)] = []
        for own in positions.sorted(by: {
            ($0.key.family.width, $0.key.address, $0.key.length) < ($1.key.family.width, $1.key.address, $1.key.length)
        }) {
            while enclosing.last?.key.overlaps(own.key) == false { enclosing.removeLast() }
            for outer in enclosing {
                first[own.value] = min(first[own.value], outer.value)
                first[outer.value] = min(first[outer.value], own.value)
            }
            enclosing.append(own)
        }
        return prefixes.compactMap { positions[$0].map { first[$0] } }
    }
}

extension [DHCPRange] {
    /// Whether each range overlaps an earlier one.
    var overlapsEarlier: [Bool] {
        let starts = map(\.first).sorted()
        func rank(_ address: IPAddress) -> Int { starts.indices.partitionPoint { starts[$0] <= address } }
        // A Fenwick tree over the starts, with the highest end of the ranges so far.
        var ends = [IPAddress?](repeating: nil, count: count + 1)
        return map { range in
            let below = sequence(first: rank(range.last)) { $0 > 0 ? $0 & ($0 - 1) : nil }
            let overlaps = below.contains { ends[$0].map { range.first <= $0 } ?? false }
            var node = rank(range.first)
            while node <= count {
                ends[node] = Swift.max(ends[node] ?? range.last, range.last)
                node += node & -node
            }
            return overlaps
        }
    }
}

extension [PortRange] {
    /// For each range, the position of the first one that overlaps it; `Int.max` if none does.
    var firstOverlaps: [Int] {
        // Sweeps over the ends. A Fenwick tree, ordered by descending end, has the ranges that have started.
        let ends = map { $0.last }.sorted(by: >)
        func rank(_ port: UInt16) -> Int { ends.indices.partitionPoint { ends[$0] >= port } }
        var (tree, first) = ([Int](repeating: .max, count: count + 1), [Int](repeating: .max, count: count))
        var pending = indices.sorted { self[$0].first > self[$1].first }
        for own in indices.sorted(by: { self[$0].last < self[$1].last }) {
            while let other = pending.last, self[other].first <= self[own].last {
                var node = rank(self[pending.removeLast()].last)
                while node <= count { (tree[node], node) = (Swift.min(tree[node], other), node + (node & -node)) }
            }
            var node = rank(self[own].first)
            while node > 0 { (first[own], node) = (Swift.min(first[own], tree[node]), node & (node - 1)) }
        }
        return first
    }
}
