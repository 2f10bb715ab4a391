// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

extension Topology {
    /// Warnings about rules that can never match, because an earlier rule decides all of their packets.
    package func shadowedRules(in keys: some Sequence<ObjectKey>) -> [String] {
        keys.sorted().flatMap { key -> [String] in
            guard key.kind == Chain.kind, let chain = chains[key.path], chain.manager == nil else { return [] }
            let rules = chain.rules
            return Self.shadows(rules).map { later, earlier in
                """
                warning: \(key) rule \(rules[later].id) never matches, because rule \(rules[earlier].id) comes first; \
                move it up, as with selvage add --before \(rules[earlier].id)
                """
            }
        }
    }

    /// Bounds the work for a long chain. Each rule is then compared with the first rules, with equal ones, and
    /// with one that matches everything.
    private static let maxComparisons = 200_000

    private static func shadows(_ rules: [Rule]) -> [(later: Int, earlier: Int)] {
        let share = maxComparisons / max(1, rules.count)
        var deciding: [Int] = []
        var identical: [Condition: Int] = [:]
        var found: [(later: Int, earlier: Int)] = []
        for (position, rule) in rules.enumerated() {
            let cover = identical[rule.condition] ?? deciding.first { rules[$0].condition.covers(rule.condition) }
            if let cover {
                found.append((position, cover))
            } else if [.accept, .drop, .reject, .return].contains(rule.action) {
                identical[rule.condition] = position
                if rule.condition == Condition() {
                    deciding = [position]
                } else if deciding.count < share {
                    deciding.append(position)
                }
            }
        }
        return found
    }
}

extension Condition {
    /// Whether this condition matches every packet that another does. It may miss cases, but never errs the other way.
    fileprivate func covers(_ other: Condition) -> Bool {
        if self == Condition() { return true }
        guard !isInverted, !other.isInverted else { return false }
        func same<T: Equatable>(_ path: KeyPath<Condition, T?>) -> Bool {
            self[keyPath: path] == nil || self[keyPath: path] == other[keyPath: path]
        }
        func includes<T>(_ own: Match<Set<T>>?, _ theirs: Match<Set<T>>?, _ contains: (T, T) -> Bool) -> Bool {
            guard let own else { return true }
            guard let theirs, !own.isInverted, !theirs.isInverted else { return own == theirs }
            guard own.value.count * theirs.value.count <= 64 else { return theirs.value.isSubset(of: own.value) }
            return theirs.value.allSatisfy { inner in own.value.contains { contains($0, inner) } }
        }
        func network(_ outer: Prefix, _ inner: Prefix) -> Bool {
            outer.length <= inner.length && outer.contains(inner.address)
        }
        func range(_ outer: PortRange, _ inner: PortRange) -> Bool {
            outer.first <= inner.first && inner.last <= outer.last
        }
        return includes(destinationPorts, other.destinationPorts, range) && includes(sources, other.sources, network)
            && includes(destinations, other.destinations, network) && includes(sourcePorts, other.sourcePorts, range)
            && includes(inPorts, other.inPorts, ==) && includes(outPorts, other.outPorts, ==)
            && states.map { other.states?.isSubset(of: $0) == true } ?? true
            && same(\.ipProtocol) && same(\.inPortGroup) && same(\.outPortGroup) && same(\.ingressPortGroup)
            && same(\.traversed) && same(\.sender) && same(\.etherType) && same(\.sourceMAC) && same(\.destinationMAC)
            && same(\.vlan) && same(\.sourceGroup) && same(\.destinationGroup) && same(\.dscp) && same(\.icmp)
            && same(\.domains) && same(\.tcpFlags) && same(\.direction)
            && (fragment == other.fragment || fragment == nil && !readsTransport)
    }
}
