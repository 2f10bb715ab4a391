// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// The chains for the NetworkPolicies of one namespace.
///
/// Each pod's port has its namespace's two chains, which are empty until a policy isolates in that direction. Then they jump to
/// the chain of each policy that selects the pod, and end with a drop rule for each policy. They judge every request packet,
/// so a changed policy also applies to open connections. The ``PolicyTiers`` come before and after these rules.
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
    init(
        _ namespace: String, of tenant: String, in inventory: Inventory, attachments: [IPAddress: IPAddress],
        tiers: PolicyTiers.Layout
    ) {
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
            addChain(
                of: namespace, tenant, direction, jumps[direction, default: []], drops[direction, default: []], tiers)
        }
    }

    /// Isolates all pods in the directions of their namespace's policies, because the cluster doesn't store those.
    init(
        closing namespace: String, of tenant: String, in inventory: Inventory, tiers: PolicyTiers.Layout,
        because reason: String
    ) {
        let policies = inventory.policies[namespace, default: [:]]
        for name in policies.keys {
            problems[Origin(.policy, ResourceName(namespace, name))] = "the whole namespace is isolated: \(reason)"
        }
        for direction in Direction.allCases {
            addChain(
                of: namespace, tenant, direction, [],
                policies.values.contains { $0.directions.contains(direction) } ? [Self.dropAll] : [], tiers)
        }
    }

    static let dropAll = Rule(id: "untranslated_policies", action: .drop)

    private mutating func addChain(
        of namespace: String, _ tenant: String, _ direction: Direction, _ jumps: [Rule], _ drops: [Rule],
        _ tiers: PolicyTiers.Layout
    ) {
        let needsDNS = tiers.relaysDNS && namespace == PolicyTiers.dnsNamespace && direction == .ingress
        let dns = needsDNS ? Self.relayedDNS : []
        var rules: [Rule] = []
        if tiers.directions.contains(direction) {
            rules = [Rule(id: "always_allowed", action: .jump(direction.tierExemptions))] + dns
            rules.append(Rule(id: "admin_tier", action: .jump(PolicyTiers.chain(.admin, direction))))
            // Only NetworkPolicies exempt a pod's connections to itself, so the exemption stands with those that select it.
            var selected: Set<Condition> = []
            for (number, drop) in drops.enumerated() where selected.insert(drop.condition).inserted {
                var itself = drop.condition
                itself.sender = .samePort
                rules.append(Rule(id: "itself_\(number)", condition: itself, action: .accept))
            }
            rules += jumps + drops + [Rule(id: "baseline_tier", action: .jump(PolicyTiers.chain(.baseline, direction)))]
        } else if !drops.isEmpty {
            rules =
                [Rule(id: "always_allowed", action: .jump(direction.exemptions))] + dns + jumps + drops
        }
        chains.append(
            Chain(Self.chain(of: namespace, direction), of: tenant, for: Origin(.namespace, namespace), rules))
    }

    /// The queries that nodes relay for pods come from the nodes' attachments.
    private static let relayedDNS = [IPProtocol.udp, IPProtocol.tcp].map { ipProtocol in
        let condition = Condition {
            ($0.ingressPortGroup, $0.ipProtocol) = (Match(ObjectNames.nodes), Match(ipProtocol))
            $0.destinationPorts = Match([PortRange(DNSQuery.port, DNSQuery.port)])
        }
        return Rule(id: "relayed_dns_\(IPProtocol.name(of: ipProtocol))", condition: condition, action: .accept)
    }

    /// The traffic that no policy restricts. Egress chains never see replies.
    ///
    /// - Parameter origin: set for the chains that precede the tiers, which don't exempt a pod's connections to itself.
    static func exemptions(of tenant: String, beforeTiers origin: Origin? = nil) -> [Chain] {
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
            if let origin { return Chain(direction.tierExemptions, of: tenant, for: origin, own + discovery) }
            return Chain(
                direction.exemptions, of: tenant, for: nil,
                own + [accept("itself") { $0.sender = .samePort }] + discovery)
        }
    }
}

extension NetworkPolicy.Direction {
    var exemptions: String { "kubernetes_allowed_\(self)" }
    var tierExemptions: String { "kubernetes_before_tiers_\(self)" }
    /// The condition on the pod that a policy is for.
    var ownGroup: WritableKeyPath<Condition, Match<String>?> {
        self == .ingress ? \.outPortGroup : \.ingressPortGroup
    }
}

extension Condition {
    init(_ fill: (inout Condition) -> Void) {
        self.init()
        fill(&self)
    }
}

extension Chain {
    init(_ name: String, of tenant: String, for origin: Origin?, _ rules: [Rule]) {
        self.init(path: DevicePath(tenant: tenant, name: name))
        (self.rules, ownership) = (rules, Ownership(origin))
    }
}

extension Ownership {
    init(_ origin: Origin?) { self.init(owner: KubernetesCluster.owner, origin: origin?.description) }
}
