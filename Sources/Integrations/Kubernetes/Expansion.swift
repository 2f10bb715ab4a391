// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// The rules of one policy: one for each pair of a peer and a protocol or named port.
struct Expansion {
    let inventory: Inventory
    let attachments: [IPAddress: IPAddress]
    var room: Int
    /// Says what happened when ``room`` runs out.
    var limit = "the namespace's policies expand to more than \(NamespacePolicy.maxEntries) rules, networks and ports"
    var rules: [NetworkPolicy.Direction: [Rule]] = [:]
    var selections: [String: PodSelection] = [:]

    mutating func add(_ policy: NetworkPolicy) throws(Explanation) {
        if let defect = policy.defect { throw defect }
        for direction in policy.directions {
            for (number, rule) in policy.rules[direction, default: []].enumerated() {
                let start = rules[direction]?.count ?? 0
                let receivers = PodSelection(scope: policy.target.scope)
                let conditions = try conditions(rule.peers, rule.ports, direction, receivers, after: start)
                rules[direction, default: []] += conditions.enumerated().map {
                    Rule(id: "\(direction)-\(number).\($0)", condition: $1, action: .accept)
                }
                if rules[direction]?.isEmpty == true { rules[direction] = nil }
            }
        }
    }

    /// - Parameters:
    ///   - own: the pods among which an ingress rule looks for a named port.
    ///   - earlier: the rules that the chain has already.
    mutating func conditions(
        _ peers: [NetworkPolicy.Peer], _ ports: [NetworkPolicy.Ports], _ direction: NetworkPolicy.Direction,
        _ own: PodSelection, after earlier: Int
    ) throws(Explanation) -> [Condition] {
        var all: [Condition] = []
        for peer in peers {
            for ports in ports {
                try spend(1)
                for condition in conditions(peer, ports, direction, own) {
                    guard earlier + all.count < Chain.rulesPerChain else {
                        throw Explanation("it expands to more than \(Chain.rulesPerChain) rules")
                    }
                    try spend(
                        ((condition.sources ?? condition.destinations)?.value.count ?? 0)
                            + (condition.destinationPorts?.value.count ?? 0) + (condition.domains?.count ?? 0))
                    all.append(condition)
                }
            }
        }
        return all
    }

    private mutating func spend(_ entries: Int) throws(Explanation) {
        room -= entries
        if room < 0 { throw Explanation(limit) }
    }

    private mutating func group(_ selection: PodSelection) -> Match<String> {
        let name = selection.group
        if !selection.isWholeNamespace { selections[name] = selection }
        return Match(name)
    }

    private mutating func conditions(
        _ peer: NetworkPolicy.Peer, _ ports: NetworkPolicy.Ports, _ direction: NetworkPolicy.Direction,
        _ own: PodSelection
    ) -> [Condition] {
        var condition = Condition()
        var receivers = direction == .ingress ? own : PodSelection(scope: .matching(LabelSelector()))
        switch (peer, direction) {
        case (.anyone, _): break
        case (.networks(let networks), _) where networks.isEmpty: return []
        case (.networks(let networks), .egress): condition.destinations = Match(networks)
        case (.networks(let networks), .ingress):
            let nodes = attachments.filter { own, _ in networks.contains { $0.contains(own) } }.values
            condition.sources = Match(
                networks.union(nodes.filter { node in !networks.contains { $0.contains(node) } }.map { Prefix($0) }))
        case (.nodes(let selector), _):
            let listed = inventory.nodes.values.filter { selector.matches($0.labels) }.flatMap(\.addresses)
            if listed.isEmpty { return [] }
            // Pods also reach a node at its attachment.
            condition.destinations = Match(Set((listed + listed.compactMap { attachments[$0] }).map { Prefix($0) }))
        case (.domains(let patterns), _): condition.domains = patterns
        case (.pods(let selection), .ingress): condition.ingressPortGroup = group(selection)
        case (.pods(let selection), .egress): (condition.outPortGroup, receivers) = (group(selection), selection)
        }
        switch ports {
        case .all: return [condition]
        case .numbered(let transport, let ranges):
            (condition.ipProtocol, condition.destinationPorts) = (
                Match(transport.number), ranges.isEmpty ? nil : Match(ranges)
            )
            return [condition]
        case .named(let transport, let name):
            // Each receiver may have another number for the name.
            let known = inventory.namedPorts.filter { receivers.covers($0.key, inventory.namespaces[$0.key]) }.values
                .flatMap(\.keys)
            return Set(known.filter { $0.name == name && $0.transport == transport }).sorted { $0.number < $1.number }
                .map { port in
                    receivers.port = port
                    (condition.ipProtocol, condition.destinationPorts) = (
                        Match(transport.number), Match([PortRange(port.number, port.number)])
                    )
                    condition.outPortGroup = group(receivers)
                    return condition
                }
        }
    }
}
