// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// The chains for the NetworkPolicies of one namespace.
///
/// Each pod's port has its namespace's two chains, which are empty until a policy isolates in that direction. Then they jump to
/// the chain of each policy that selects the pod, and end with a drop rule for each policy. They judge every request packet,
/// so a changed policy also applies to open connections.
struct NamespacePolicy: Sendable {
    typealias Direction = NetworkPolicy.Direction

    private(set) var chains: [Chain] = []
    /// The port groups that the chains name, besides that of the namespace.
    private(set) var selections: [String: PodSelection] = [:]
    private(set) var problems: [Origin: String] = [:]

    /// Limits of a namespace. Older policies get their share first.
    static let maxPolicies = 1024
    static let maxEntries = 16_384
    static let maxSelections = 2048

    static func chain(of namespace: String, _ direction: Direction) -> String {
        ObjectNames.fitted("\(namespace)_\(direction)")
    }

    /// - Parameter attachments: the address of a node's attachment, by the Node's own addresses of the same family.
    init(_ namespace: String, of tenant: String, in inventory: Inventory, attachments: [IPAddress: IPAddress]) {
        let policies = inventory.policies[namespace, default: [:]].sorted {
            ($0.value.created, $0.key) < ($1.value.created, $1.key)
        }
        var (jumps, drops): ([Direction: [Rule]], [Direction: [Rule]]) = ([:], [:])
        var room = Self.maxEntries
        for (name, policy) in policies.prefix(Self.maxPolicies) {
            let origin = Origin(.policy, ResourceName(namespace, name))
            let target = policy.target.group
            if !policy.target.isWholeNamespace { selections[target] = policy.target }
            var expansion = Expansion(inventory: inventory, attachments: attachments, room: room)
            do {
                try expansion.add(policy)
                if selections.count + expansion.selections.keys.count(where: { selections[$0] == nil })
                    > Self.maxSelections
                {
                    throw Explanation(
                        "the namespace's policies have more than \(Self.maxSelections) different selectors")
                }
                selections.merge(expansion.selections) { $1 }
                room = expansion.room
            } catch {
                expansion.rules = [:]
                problems[origin] = "the policy isolates its pods, but allows nothing: \(error)"
            }
            for direction in policy.directions {
                let isSelected = Condition { $0[keyPath: direction.ownGroup] = Match(target) }
                drops[direction, default: []].append(
                    Rule(id: ObjectNames.fitted(name), condition: isSelected, action: .drop))
                guard let rules = expansion.rules[direction] else { continue }
                let chain = Chain(ObjectNames.name(origin.name, direction.rawValue), of: tenant, for: origin, rules)
                chains.append(chain)
                jumps[direction, default: []].append(
                    Rule(id: ObjectNames.fitted("\(name)_rules"), condition: isSelected, action: .jump(chain.path.name))
                )
            }
        }
        let surplus = policies.dropFirst(Self.maxPolicies)
        for (name, _) in surplus {
            problems[Origin(.policy, ResourceName(namespace, name))] =
                "the policy isolates its whole namespace, which has more than \(Self.maxPolicies) policies"
        }
        for direction in Direction.allCases {
            if surplus.contains(where: { $0.value.directions.contains(direction) }) {
                drops[direction, default: []].append(Self.dropAll)
            }
            addChain(of: namespace, tenant, direction, jumps[direction, default: []] + drops[direction, default: []])
        }
    }

    /// Isolates all pods in the directions of their namespace's policies, because the cluster doesn't store those.
    init(closing namespace: String, of tenant: String, in inventory: Inventory, because reason: String) {
        let policies = inventory.policies[namespace, default: [:]]
        for name in policies.keys {
            problems[Origin(.policy, ResourceName(namespace, name))] = "the whole namespace is isolated: \(reason)"
        }
        for direction in Direction.allCases {
            addChain(
                of: namespace, tenant, direction,
                policies.values.contains { $0.directions.contains(direction) } ? [Self.dropAll] : [])
        }
    }

    private static let dropAll = Rule(id: "untranslated_policies", action: .drop)

    private mutating func addChain(of namespace: String, _ tenant: String, _ direction: Direction, _ rules: [Rule]) {
        let first = Rule(id: "always_allowed", action: .jump(direction.exemptions))
        chains.append(
            Chain(
                Self.chain(of: namespace, direction), of: tenant, for: Origin(.namespace, namespace),
                rules.isEmpty ? [] : [first] + rules))
    }

    /// The traffic that no policy restricts. Egress chains never see replies.
    static func exemptions(of tenant: String) -> [Chain] {
        func accept(_ id: String, _ match: (inout Condition) -> Void) -> Rule {
            Rule(id: id, condition: Condition(match), action: .accept)
        }
        let ingress = [
            accept("reply") { $0.direction = .return }, accept("related") { $0.states = [.related] },
            accept("own-node") { ($0.ingressPortGroup, $0.sender) = (Match(ObjectNames.nodes), .sameHost) },
            accept("arp") { $0.etherType = Match(EtherType.arp) },
        ]
        return Direction.allCases.map { direction in
            let discovery = [ICMPv6.neighborSolicitation, ICMPv6.neighborAdvertisement].map { type in
                accept("ndp-\(type)") {
                    ($0.ipProtocol, $0.icmp) = (Match(IPProtocol.icmpv6), Match(ICMPMatch(type: type)))
                    // Not through a router.
                    if direction == .egress { $0.inPortGroup = Match(ObjectNames.pods) }
                }
            }
            let own = direction == .ingress ? ingress + [accept("later-fragment") { $0.fragment = .nonheader }] : []
            return Chain(
                direction.exemptions, of: tenant, for: nil,
                own + [accept("itself") { $0.sender = .samePort }] + discovery)
        }
    }
}

/// The rules of one policy: one for each pair of a peer and a protocol or named port.
private struct Expansion {
    let inventory: Inventory
    let attachments: [IPAddress: IPAddress]
    var room: Int
    var rules: [NetworkPolicy.Direction: [Rule]] = [:]
    var selections: [String: PodSelection] = [:]

    mutating func add(_ policy: NetworkPolicy) throws(Explanation) {
        if let defect = policy.defect { throw defect }
        for direction in policy.directions {
            for (number, rule) in policy.rules[direction, default: []].enumerated() {
                let start = rules[direction]?.count ?? 0
                for peer in rule.peers {
                    for ports in rule.ports {
                        try spend(1)
                        for condition in conditions(peer, ports, direction, policy.target) {
                            let count = rules[direction]?.count ?? 0
                            guard count < Chain.rulesPerChain else {
                                throw Explanation("it expands to more than \(Chain.rulesPerChain) rules")
                            }
                            try spend(
                                ((condition.sources ?? condition.destinations)?.value.count ?? 0)
                                    + (condition.destinationPorts?.value.count ?? 0))
                            rules[direction, default: []].append(
                                Rule(
                                    id: "\(direction)-\(number).\(count - start)", condition: condition, action: .accept
                                ))
                        }
                    }
                }
            }
        }
    }

    private mutating func spend(_ entries: Int) throws(Explanation) {
        room -= entries
        if room < 0 {
            throw Explanation(
                "the namespace's policies expand to more than \(NamespacePolicy.maxEntries) rules, networks and ports")
        }
    }

    private mutating func group(_ selection: PodSelection) -> Match<String> {
        let name = selection.group
        if !selection.isWholeNamespace { selections[name] = selection }
        return Match(name)
    }

    private mutating func conditions(
        _ peer: NetworkPolicy.Peer, _ ports: NetworkPolicy.Ports, _ direction: NetworkPolicy.Direction,
        _ target: PodSelection
    ) -> [Condition] {
        var condition = Condition()
        var receivers =
            direction == .ingress ? PodSelection(scope: target.scope) : PodSelection(scope: .matching(LabelSelector()))
        switch (peer, direction) {
        case (.anyone, _): break
        case (.networks(let networks), _) where networks.isEmpty: return []
        case (.networks(let networks), .egress): condition.destinations = Match(networks)
        case (.networks(let networks), .ingress):
            let nodes = attachments.filter { own, _ in networks.contains { $0.contains(own) } }.values
            condition.sources = Match(
                networks.union(nodes.filter { node in !networks.contains { $0.contains(node) } }.map { Prefix($0) }))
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

extension NetworkPolicy.Direction {
    fileprivate var exemptions: String { "kubernetes_allowed_\(self)" }
    /// The condition on the pod that a policy is for.
    fileprivate var ownGroup: WritableKeyPath<Condition, Match<String>?> {
        self == .ingress ? \.outPortGroup : \.ingressPortGroup
    }
}

extension Condition {
    fileprivate init(_ fill: (inout Condition) -> Void) {
        self.init()
        fill(&self)
    }
}

extension Chain {
    fileprivate init(_ name: String, of tenant: String, for origin: Origin?, _ rules: [Rule]) {
        self.init(path: DevicePath(tenant: tenant, name: name))
        (self.rules, ownership) = (rules, Ownership(origin))
    }
}

extension Ownership {
    init(_ origin: Origin?) { self.init(owner: KubernetesCluster.owner, origin: origin?.description) }
}
