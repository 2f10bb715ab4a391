// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// The chains for all ClusterNetworkPolicies. Each tier and direction is one flat chain, so `Pass` is `return`.
struct PolicyTiers: Sendable {
    typealias Direction = NetworkPolicy.Direction

    /// What the namespaces' chains have to know.
    struct Layout: Equatable {
        /// The directions in which any policy has rules.
        var directions: Set<Direction> = []
        /// Whether nodes relay the DNS queries of some pods.
        var relaysDNS = false
    }

    private(set) var layout = Layout()
    private var rules: [ClusterPolicy.Tier: [Direction: [Rule]]] = [:]
    /// The port groups that the chains name.
    private(set) var selections: [String: PodSelection] = [:]
    /// The subjects of the policies with `domainNames`.
    private(set) var resolvingPods: Set<PodSelection> = []
    private(set) var problems: [Origin: String] = [:]
    /// The port groups that the stored chains name, if those chains are to stay as they are.
    private(set) var keptGroups: Set<String>?
    private var room = PolicyTiers.maxEntries

    /// Limits of the cluster. Policies of higher precedence get their share first.
    static let maxPolicies = 1024
    static let maxEntries = 65_536
    static let maxSelections = 2048
    static let dnsNamespace = "kube-system"
    /// The address of NodeLocal DNSCache in Kubernetes' own manifest.
    static let nodeLocalDNS = IPAddress(IPv4Address(bits: 0xa9fe_140a))

    /// No namespace has an underscore in its name, so no namespace's chain has one of these names.
    static func chain(_ tier: ClusterPolicy.Tier, _ direction: Direction) -> String {
        "kubernetes_\(tier)_\(direction)"
    }

    init() {}

    /// Keeps the stored chains, because the policies can't be read.
    init(keepingThoseOf tenant: String, in topology: Topology) {
        var groups: Set<String> = []
        for direction in Direction.allCases {
            for tier in ClusterPolicy.Tier.allCases {
                for rule in topology.chains[DevicePath(tenant: tenant, name: Self.chain(tier, direction))]?.rules ?? []
                {
                    layout.directions.insert(direction)
                    if rule.condition.domains != nil { layout.relaysDNS = true }
                    groups.formUnion(
                        [rule.condition.ingressPortGroup, rule.condition.outPortGroup].compactMap { $0?.value })
                }
            }
        }
        keptGroups = groups
    }

    init(_ inventory: Inventory, attachments: [IPAddress: IPAddress]) {
        let all = inventory.clusterPolicies.sorted {
            ($0.value.tier.rawValue, $0.value.priority, $0.key) < ($1.value.tier.rawValue, $1.value.priority, $1.key)
        }
        for (place, (name, policy)) in all.prefix(Self.maxPolicies).enumerated() {
            guard let subject = policy.subject else {
                problems[Origin(.clusterPolicy, name)] = policy.defect.map { "the policy has no effect: \($0)" }
                continue
            }
            let expansion = Expansion(
                inventory: inventory, attachments: attachments, room: room,
                limit: "the policies expand to more than \(Self.maxEntries) rules, networks, names and ports")
            // Each later policy needs room for the one rule by which it fails closed, and so does the surplus.
            let reserved = min(all.count, Self.maxPolicies + 1) - place
            for direction in Direction.allCases where policy.rules[direction]?.isEmpty == false {
                layout.directions.insert(direction)
                selections[subject.group] = subject
                add(name, policy, subject, direction, expansion, reserved: reserved)
            }
        }
        for (name, policy) in all.dropFirst(Self.maxPolicies) {
            problems[Origin(.clusterPolicy, name)] =
                "the cluster has more than \(Self.maxPolicies) policies, so this one allows nothing, and what it would deny or pass is denied for all pods"
            close(policy)
        }
        layout.relaysDNS = !resolvingPods.isEmpty
    }

    /// The same tiers without any port group, because the cluster doesn't store them as they are.
    func closed(in inventory: Inventory, because reason: String) -> PolicyTiers {
        var tiers = PolicyTiers()
        for (name, policy) in inventory.clusterPolicies {
            tiers.problems[Origin(.clusterPolicy, name)] =
                "the policy allows nothing, and what it would deny or pass is denied for all pods: \(reason)"
            tiers.close(policy)
        }
        return tiers
    }

    func chains(of tenant: String) -> [Chain] {
        NamespacePolicy.exemptions(of: tenant, beforeTiers: Origin(.tier, "exemptions"))
            + ClusterPolicy.Tier.allCases.flatMap { tier in
                Direction.allCases.map {
                    Chain(Self.chain(tier, $0), of: tenant, for: Origin(.tier, "\(tier)"), rules[tier]?[$0] ?? [])
                }
            }
    }

    /// Ends a tier with a rule that drops everything, in the directions where a policy doesn't only accept.
    private mutating func close(_ policy: ClusterPolicy) {
        for (direction, own) in policy.rules where own.contains(where: { $0.action != .accept }) {
            layout.directions.insert(direction)
            if rules[policy.tier]?[direction]?.last != NamespacePolicy.dropAll {
                rules[policy.tier, default: [:]][direction, default: []].append(NamespacePolicy.dropAll)
            }
        }
    }

    private mutating func add(
        _ name: String, _ policy: ClusterPolicy, _ subject: PodSelection, _ direction: Direction, _ start: Expansion,
        reserved: Int
    ) {
        var chain = rules[policy.tier, default: [:]].removeValue(forKey: direction) ?? []
        defer { rules[policy.tier]?[direction] = chain }
        // Reports of past packets keep only a rule's ID, so no other policy may get it later.
        let (digest, first) = (ObjectNames.digest(name, bytes: 6), chain.count)
        func append(_ condition: Condition, _ action: ChainAction, label: String) {
            var rule = Rule(id: "\(label)_\(digest)_\(chain.count - first)", condition: condition, action: action)
            if rule.condition[keyPath: direction.ownGroup] == nil {
                rule.condition[keyPath: direction.ownGroup] = Match(subject.group)
            }
            rule.comment = name
            chain.append(rule)
        }
        for (number, rule) in policy.rules[direction, default: []].enumerated() {
            // Reports show the ID up to its first underscore.
            let isUsable = isValidName(rule.name) && rule.name.utf8.count <= 45 && !rule.name.contains("_")
            let label = isUsable ? rule.name : "\(direction)-\(number)"
            var expansion = start
            expansion.room = room
            do throws(Explanation) {
                if let defect = rule.defect { throw defect }
                let conditions = try expansion.conditions(
                    rule.peers, rule.ports, direction, subject, after: chain.count + reserved)
                if selections.count + expansion.selections.keys.count(where: { selections[$0] == nil })
                    > Self.maxSelections
                {
                    throw Explanation("the policies have more than \(Self.maxSelections) different selectors")
                }
                selections.merge(expansion.selections) { $1 }
                room = expansion.room
                if conditions.contains(where: { $0.domains != nil }) { resolvingPods.insert(subject) }
                for condition in conditions { append(condition, rule.action, label: label) }
            } catch {
                let effect = rule.action == .accept ? "allows nothing" : "denies all \(direction) traffic"
                let origin = Origin(.clusterPolicy, name)
                if problems[origin] == nil || rule.action != .accept {
                    problems[origin] = "rule \(label) \(effect): \(error)"
                }
                // No later rule of the policy can match.
                if rule.action != .accept { return append(Condition(), .drop, label: label) }
            }
        }
    }
}
