// SPDX-License-Identifier: Apache-2.0

/// The jumps between a tenant's chains. Chains are numbered in order of name, and every search is linear in the jumps.
struct JumpGraph {
    let chains: [Chain]
    /// The existing targets of each chain, in the order of its rules, with repetitions.
    private let jumps: [[Int]]

    init(of tenant: String, in topology: Topology) {
        chains = topology.chains.values(of: tenant).sorted { $0.path.name < $1.path.name }
        let numbers = Dictionary(uniqueKeysWithValues: zip(chains.map(\.path.name), 0...))
        jumps = chains.map {
            $0.rules.compactMap { if case .jump(let name) = $0.action { numbers[name] } else { nil } }
        }
    }

    /// The chains from which jumps lead more than ``Chain/depth`` chains deep, or into a cycle.
    var invalid: [Int] {
        var isDeep = chains.map { _ in true }
        for _ in 0..<Chain.depth { isDeep = jumps.map { $0.contains { isDeep[$0] } } }
        return chains.indices.filter { isDeep[$0] }
    }

    /// The number of rules in each chain with all jumps expanded.
    var expandedSizes: [Double] {
        var sizes = chains.map { _ in 0.0 }
        for _ in 0..<Chain.depth {
            sizes = zip(chains, jumps).map { $1.reduce(Double($0.rules.count)) { $0 + sizes[$1] } }
        }
        return sizes
    }

    /// The first path of a depth-first search that returns to the chain.
    func cycle(from start: Int) -> [Int]? {
        var isSeen = chains.map { _ in false }
        var stack = [(chain: start, next: 0)]
        while let (chain, next) = stack.popLast() {
            guard next < jumps[chain].count else { continue }
            let target = jumps[chain][next]
            stack.append((chain, next + 1))
            if target == start { return stack.map(\.chain) + [start] }
            if !exchange(&isSeen[target], with: true) { stack.append((target, 0)) }
        }
        return nil
    }

    /// The first path that is too deep.
    func deepPath(from start: Int) -> [Int]? {
        var deepest = chains.map { _ in 0 }
        func walk(_ chain: Int, depth: Int) -> [Int]? {
            if depth > Chain.depth { return [chain] }
            if deepest[chain] >= depth { return nil }
            deepest[chain] = depth
            for target in jumps[chain] { if let rest = walk(target, depth: depth + 1) { return [chain] + rest } }
            return nil
        }
        return walk(start, depth: 1)
    }
}
