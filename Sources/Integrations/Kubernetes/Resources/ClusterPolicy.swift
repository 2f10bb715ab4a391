// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Topology
import Wire

/// The policies' own types named `Rule` hide that of chains.
typealias ChainAction = Rule.Action

/// A ClusterNetworkPolicy.
package struct ClusterPolicy: Sendable, Equatable {
    enum Tier: String, CaseIterable {
        case admin = "Admin"
        case baseline = "Baseline"
    }

    struct Rule: Sendable, Equatable {
        var name: String
        var action: ChainAction
        var peers: [NetworkPolicy.Peer] = []
        var ports: [NetworkPolicy.Ports] = []
        /// If set, the rule fails closed: one that accepts matches nothing, and any other denies everything.
        var defect: Explanation?
    }

    package let uid: String
    let tier: Tier
    let priority: Int
    /// `nil` if the policy can't be placed, so that it has no effect.
    private(set) var subject: PodSelection?
    private(set) var defect: Explanation?
    private(set) var rules: [NetworkPolicy.Direction: [Rule]] = [:]

    package init(_ value: Value) {
        let spec = value["spec"] ?? .null
        let given = spec["tier"]?.text.flatMap(Tier.init)
        (uid, tier, priority) = (value.uid, given ?? .admin, spec["priority"]?.text.flatMap { Int($0) } ?? 0)
        do throws(Explanation) {
            guard given != nil else { throw Explanation("its tier isn't Admin or Baseline") }
            guard case .pods(let selection) = try Self.peer(spec["subject"] ?? .null, among: Self.podKeys) else {
                throw Explanation("its subject isn't a set of pods")
            }
            subject = selection
        } catch { defect = error }
        for direction in NetworkPolicy.Direction.allCases {
            rules[direction] = spec.list(direction.rawValue).map { Self.rule($0, direction) }
        }
    }

    var namesPorts: Bool {
        rules.values.joined().flatMap(\.ports).contains { if case .named = $0 { true } else { false } }
    }

    private static let podKeys = ["namespaces", "pods"]

    private static func rule(_ value: Value, _ direction: NetworkPolicy.Direction) -> Rule {
        let actions: [String?: ChainAction] = ["Accept": .accept, "Deny": .drop, "Pass": .return]
        let action = actions[value["action"]?.text]
        var rule = Rule(name: value["name"]?.text ?? "", action: action ?? .drop)
        do throws(Explanation) {
            guard action != nil else { throw Explanation("its action isn't Accept, Deny or Pass") }
            let keys = podKeys + (direction == .ingress ? [] : ["networks", "nodes", "domainNames"])
            for item in value.list(direction == .ingress ? "from" : "to") {
                let peer = try peer(item, among: keys)
                if case .domains = peer, action != .accept { throw Explanation("domainNames work only with Accept") }
                rule.peers.append(peer)
            }
            if rule.peers.isEmpty { throw Explanation("it has no peers") }
            rule.ports = try ports(value.list("protocols"))
        } catch { rule.defect = error }
        return rule
    }

    /// The API server removes the keys that its CRD lacks, so a peer of a later version may also be empty.
    private static func peer(_ value: Value, among keys: [String]) throws(Explanation) -> NetworkPolicy.Peer {
        let members = value.members.filter { !$0.value.isNull }
        guard members.count == 1, keys.contains(members[0].key) else {
            throw Explanation("a peer or subject isn't one of \(keys.joined(separator: ", "))")
        }
        let given = members[0].value
        switch members[0].key {
        case "namespaces": return .pods(PodSelection(scope: .matching(try LabelSelector(given))))
        case "pods":
            let scope = PodSelection.Scope.matching(try LabelSelector(given["namespaceSelector"] ?? .null))
            return .pods(PodSelection(scope: scope, pods: try LabelSelector(given["podSelector"] ?? .null)))
        case "nodes": return .nodes(try LabelSelector(given))
        case "networks":
            let networks = given.items.map(\.network)
            guard !networks.contains(nil) else { throw Explanation("a peer has an invalid network") }
            return .networks(Set(networks.compactMap(\.self)))
        default:
            let patterns = given.items.map { try? DomainPattern(parsing: $0.text ?? "") }
            guard !patterns.contains(nil), (1...DomainPattern.perRule).contains(patterns.count) else {
                throw Explanation("a peer has an invalid domain name")
            }
            return .domains(Set(patterns.compactMap(\.self)))
        }
    }

    private static func ports(_ items: [Value]) throws(Explanation) -> [NetworkPolicy.Ports] {
        if items.isEmpty { return [.all] }
        var (others, ranges): ([NetworkPolicy.Ports], [PublishedPort.Transport: Set<PortRange>]) = ([], [:])
        for item in items {
            let members = item.members.filter { !$0.value.isNull }
            if members.count == 1, let name = item["destinationNamedPort"]?.text {
                others += PublishedPort.Transport.allCases.map { .named($0, name) }
                continue
            }
            guard members.count == 1, let transport = PublishedPort.Transport(rawValue: members[0].key),
                members[0].value.members.allSatisfy({ $0.key == "destinationPort" })
            else { throw Explanation("a protocol isn't tcp, udp, sctp or destinationNamedPort") }
            guard let port = members[0].value["destinationPort"] else {
                others.append(.numbered(transport, []))
                continue
            }
            guard let first = (port["number"] ?? port["range"]?["start"])?.port,
                let last = (port["number"] ?? port["range"]?["end"])?.port, first <= last
            else { throw Explanation("a destinationPort is neither a number nor a range") }
            ranges[transport, default: []].insert(PortRange(first, last))
        }
        return PublishedPort.Transport.allCases.compactMap { transport in
            ranges[transport].map { .numbered(transport, $0) }
        } + others
    }
}
