// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// The `domains` of each tenant's rules, as DNS queries and replies need them. Tenants without any have no entry.
struct DomainTables: Sendable {
    fileprivate struct Tenant: Sendable {
        /// The ID of the first rule with each pattern, for each chain and security group that has some.
        var lists: [RuleListName: [DomainPattern: String]] = [:]
        var patterns: Set<DomainPattern> = []
        var hasChains = false
        /// See ``Topology/networksClosedToDomains(of:)``.
        var closed: AddressGroupProgram?
    }

    fileprivate var tenants: [Tag: Tenant] = [:]
    /// The security groups with an `out` rule to any address.
    fileprivate var openGroups: Set<DevicePath> = []

    /// - Parameter networks: the tenants whose own networks may have changed.
    mutating func update(
        _ topology: Topology, chains: Set<DevicePath>, groups: Set<DevicePath>, networks: Set<String> = []
    ) {
        var changed: Set<String> = []
        func set(_ list: RuleListName, _ rules: [(id: String, patterns: Set<DomainPattern>)]) {
            let tenant = Tag.tenant(list.path.tenant)
            guard !rules.isEmpty || tenants[tenant]?.lists[list] != nil else { return }
            let ids = Dictionary(rules.flatMap { rule in rule.patterns.map { ($0, rule.id) } }) { first, _ in first }
            tenants[tenant, default: Tenant()].lists[list] = ids.isEmpty ? nil : ids
            changed.insert(list.path.tenant)
        }
        for path in chains {
            let rules = topology.chains[path]?.rules ?? []
            set(RuleListName(.chain, path), rules.compactMap { rule in rule.condition.domains.map { (rule.id, $0) } })
        }
        for path in groups {
            let rules = topology.securityGroups[path]?.outward ?? []
            set(RuleListName(.securityGroup, path), rules.compactMap { rule in rule.domains.map { (rule.id, $0) } })
            if rules.contains(where: \.allowsAnyAddress) { openGroups.insert(path) } else { openGroups.remove(path) }
        }
        for name in changed.union(networks) {
            guard var tenant = tenants[.tenant(name)] else { continue }
            if changed.contains(name) {
                tenant.patterns = Set(tenant.lists.values.flatMap(\.keys))
                tenant.hasChains = tenant.lists.keys.contains { $0.kind == .chain }
            }
            if tenant.closed == nil || networks.contains(name) {
                tenant.closed = AddressGroupProgram(
                    .ownNetworks(of: .tenant(name)), topology.networksClosedToDomains(of: name))
            }
            tenants[.tenant(name)] = tenant.lists.isEmpty ? nil : tenant
        }
    }
}

extension SecurityRule {
    fileprivate var allowsAnyAddress: Bool {
        if case .networks(let networks) = remote { networks.contains { $0.length == 0 } } else { remote == .anyone }
    }
}

extension Fabric {
    /// Whether rules or routes treat the hosts' addresses differently from others.
    package var needsHostAddresses: Bool { !tables.domains.tenants.isEmpty || !tables.groupRouteExceptions.isEmpty }

    /// The most specific pattern in a tenant's rules that matches a name.
    package func pattern(matching name: String, of tenant: Tag) -> DomainPattern? {
        guard let patterns = tables.domains.tenants[tenant]?.patterns else { return nil }
        return DomainPattern.longest(matching: name, where: patterns.contains)
    }

    /// Whether the tenant's `domains` never match an address.
    package func isClosedToDomains(_ address: IPAddress, of tenant: Tag) -> Bool {
        tables.domains.tenants[tenant]?.closed?.view.holds(address).isMember ?? true
    }

    /// The security groups of a port whose `domains` apply to its DNS queries, and whether they restrict the queries.
    package func queryRules(of index: PortIndex) -> (groups: [RuleListName], restricts: Bool) {
        let record = ports[Int(index.value)]
        guard record.sentChain >= 0, let lists = tables.domains.tenants[record.tenant]?.lists,
            let port = topology.ports[path(index)]
        else { return ([], false) }
        let paths = port.security.sorted().map { DevicePath(tenant: port.path.device.tenant, name: $0) }
        let groups = paths.map { RuleListName(.securityGroup, $0) }.filter { lists[$0] != nil }
        return (groups, !groups.isEmpty && !paths.contains(where: tables.domains.openGroups.contains))
    }

    /// Whether a tenant has a chain with `domains`.
    @inline(__always)
    package func hasChainsWithDomains(_ tenant: Tag) -> Bool {
        !tables.domains.tenants.isEmpty && tables.domains.tenants[tenant]?.hasChains == true
    }

    /// The chains of a tenant that have `domains`, in order.
    package func chainsWithDomains(of tenant: Tag) -> [RuleListName] {
        (tables.domains.tenants[tenant]?.lists ?? [:]).keys.filter { $0.kind == .chain }.sorted { $0.path < $1.path }
    }

    /// The ID of a list's rule whose `domains` match a name.
    package func rule(matching name: String, in list: RuleListName, of tenant: Tag) -> String? {
        guard let rules = tables.domains.tenants[tenant]?.lists[list] else { return nil }
        return DomainPattern.longest(matching: name) { rules[$0] != nil }.flatMap { rules[$0] }
    }
}

extension Tag {
    /// A tenant's ``Topology/networksClosedToDomains(of:)``, except for the hosts' addresses, which ``tunnelEnds`` covers.
    package static func ownNetworks(of tenant: Tag) -> Tag { Tag(bits: mix(tenant.bits, 0xd05a_0000_0000_004d)) }
}
