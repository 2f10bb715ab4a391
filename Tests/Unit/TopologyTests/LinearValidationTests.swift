// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Testing
import Wire

@testable import Topology

/// The Raft log must give the verdicts of released versions, which compared all pairs and searched from every chain.
struct LinearValidationTests {
    private func address(_ random: inout SeededRandom) -> IPAddress {
        IPAddress(
            high: UInt64.random(in: 0..<64, using: &random) << 58, low: 0,
            family: Bool.random(using: &random) ? .ipv4 : .ipv6)
    }

    @Test func `overlaps are those that a comparison of all pairs finds`() {
        var random = SeededRandom(seed: 1)
        for _ in 0..<500 {
            let prefixes = (0..<12).map { _ in Prefix(address(&random), length: Int.random(in: 1...6, using: &random)) }
            let (index, probe) = (PrefixIndex(prefixes), address(&random))
            #expect(index.firstOverlaps == prefixes.compactMap { prefixes.firstIndex(where: $0.overlaps) })
            #expect(index.first(containing: probe) == prefixes.firstIndex { $0.contains(probe) })
            let ranges = (0..<6).map { _ in DHCPRange(address(&random), address(&random)) }
            let expected = ranges.enumerated().map { place, own in
                ranges[..<place].contains { $0.first <= own.last && own.first <= $0.last }
            }
            #expect(ranges.overlapsEarlier == expected)
            let ports = (0..<8).map { _ in
                PortRange(.random(in: 0...20, using: &random), .random(in: 0...20, using: &random))
            }
            let first = ports.map { own in ports.firstIndex { $0.first <= own.last && own.first <= $0.last } ?? .max }
            #expect(ports.firstOverlaps == first)
        }
    }

    @Test func `jumps are reported with the paths of a plain depth-first search`() {
        var random = SeededRandom(seed: 2)
        for _ in 0..<200 {
            let jumps = (0..<30).map { own in
                (0..<Int.random(in: 1...2, using: &random)).map { _ in
                    own + (Int.random(in: 0..<40, using: &random) == 0 ? -3 : Int.random(in: 1...3, using: &random))
                }.filter((0..<30).contains)
            }
            var topology = Topology()
            for (number, targets) in jumps.enumerated() {
                var chain = Chain(path: DevicePath(tenant: "t", name: "c\(100 + number)"))
                chain.rules = targets.map { Rule(id: "r", condition: Condition(), action: .jump("c\(100 + $0)")) }
                topology.chains[chain.path] = chain
            }
            func cycle(_ path: [Int], _ seen: inout Set<Int>) -> [Int]? {
                for next in jumps[path[path.count - 1]] {
                    if next == path[0] { return path + [next] }
                    if seen.insert(next).inserted, let found = cycle(path + [next], &seen) { return found }
                }
                return nil
            }
            func deep(_ path: [Int]) -> [Int]? {
                if path.count > Chain.depth { return path }
                for next in jumps[path[path.count - 1]] { if let found = deep(path + [next]) { return found } }
                return nil
            }
            let graph = JumpGraph(of: "t", in: topology)
            #expect(graph.invalid == jumps.indices.filter { deep([$0]) != nil })
            for start in graph.invalid {
                var seen: Set<Int> = []
                #expect(
                    graph.cycle(from: start) == cycle([start], &seen) && graph.deepPath(from: start) == deep([start]))
            }
        }
    }
}
