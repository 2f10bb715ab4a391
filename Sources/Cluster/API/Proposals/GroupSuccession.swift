// SPDX-License-Identifier: Apache-2.0
import Fields
import Manifest
import Topology
import Wire

/// Moves workloads from their security groups into new ones, without changing how other objects treat them. Each pool, rule,
/// route and expectation that names an old group gets a copy that names the new one. Pure.
struct GroupSuccession {
    let tenant: String
    let topology: Topology
    let subjects: [GroupSuggestion.Subject]
    /// The source addresses that port security must allow besides the ports' own.
    var allowed: [PortPath: [IPAddress]] = [:]
    /// The new groups that take members of each old one.
    private let successors: [String: [String]]

    private static var groupConditions: [WritableKeyPath<Condition, Match<String>?>] {
        [\.inPortGroup, \.outPortGroup, \.ingressPortGroup]
    }

    /// - Parameter subjects: the ports of each must be in the same ``namedGroups(of:in:)``.
    init(of subjects: [GroupSuggestion.Subject], tenant: String, in topology: Topology) {
        var successors: [String: [String]] = [:]
        for subject in subjects {
            for old in Set(subject.ports.flatMap(topology.security)) where old != subject.group {
                successors[old, default: []].append(subject.group)
            }
        }
        self.tenant = tenant
        self.topology = topology
        self.subjects = subjects
        self.successors = successors
    }

    /// The groups whose members other objects single out.
    static func namedGroups(of tenant: String, in topology: Topology) -> Set<String> {
        let routers = topology.routers.values.filter { $0.path.tenant == tenant }
        let conditions =
            topology.chains.values(of: tenant).flatMap { $0.rules.map(\.condition) }
            + routers.flatMap { $0.translation.rules.map(\.condition) }
        var found = Set(
            conditions.flatMap { condition in groupConditions.compactMap { condition[keyPath: $0]?.value } })
        found.formUnion(routers.flatMap(\.routes).compactMap(\.group))
        found.formUnion(topology.pools.values(of: tenant).flatMap(\.members).compactMap(\.group))
        for group in topology.securityGroups.values(of: tenant) {
            for case .group(let name) in (group.inward + group.outward).map(\.remote) { found.insert(name) }
        }
        for claim in (topology.expectations(of: tenant)?.claims ?? []).compactMap({ Claim($0, in: tenant) }) {
            for case .group(let path) in [claim.from, claim.to] { found.insert(path.name) }
        }
        return found
    }

    /// The old groups that all their members leave.
    private var vacated: Set<String> {
        let moved = Set(subjects.flatMap(\.ports).map(\.path))
        return Set(successors.keys.filter { topology.members(ofGroup: $0, in: tenant).isSubset(of: moved) })
    }

    var caveats: [String] {
        let sources = allowed.sorted { $0.key < $1.key }.map { port, addresses in
            "\(port) also sends from \(addresses.map(\.description).joined(separator: ", ")), so its allowed key lists that. "
                + "Remove any address that isn't its own."
        }
        return sources
            + vacated.sorted().map {
                "The group \($0) stays, without running members. Delete it and the rules that name it once no stopped workload needs them."
            }
    }

    /// The tenant's sections of a manifest for `apply --merge`.
    ///
    /// - Parameter groups: the new groups.
    func sections(with groups: [Value.Member]) throws(Problem) -> Value {
        let groups = groups.map { group -> Value.Member in
            guard topology.securityGroups[DevicePath(tenant: tenant, name: group.key)] != nil else { return group }
            return .init(group.key, Value(.object(group.value.members.map { .init($0.key, ["replace": $0.value]) })))
        }
        let all: [(String, [Value.Member])] = [
            ("securityGroups", groups + groupRules), ("chains", try chains()), ("pools", pools),
            ("routers", try routers()), ("bridges", bridges),
        ]
        var sections = Value(.object(all.filter { !$1.isEmpty }.map { .init($0, Value(.object($1))) }))
        if !expectations.isEmpty { sections["expect"] = .array(expectations.map(Value.string)) }
        return sections
    }

    // MARK: - Users of the old groups

    private var groupRules: [Value.Member] {
        topology.securityGroups.values(of: tenant).sorted { $0.path < $1.path }.compactMap { group in
            if subjects.contains(where: { $0.group == group.path.name }) { return nil }
            var lists: Value = [:]
            for (key, rules) in [("in", group.inward), ("out", group.outward)] {
                let copies = rules.flatMap { rule -> [Value] in
                    guard case .group(let old) = rule.remote else { return [] }
                    return successors[old, default: []].map { new in
                        var copy = rule
                        copy.id = ""
                        copy.remote = .group(new)
                        let members = copy.value(.manifest).members
                        return Value(
                            .object(members.map { $0.value.items.count == 1 ? .init($0.key, $0.value.items[0]) : $0 }))
                    }
                }
                if !copies.isEmpty { lists[key] = .array(copies) }
            }
            return lists.members.isEmpty ? nil : .init(group.path.name, lists)
        }
    }

    private var pools: [Value.Member] {
        topology.pools.values(of: tenant).sorted { $0.path < $1.path }.compactMap { pool in
            let copies = pool.members.flatMap { member in
                (member.group.flatMap { successors[$0] } ?? []).map { new in
                    var copy = member
                    copy.group = new
                    return copy.value(.manifest)
                }
            }
            return copies.isEmpty ? nil : .init(pool.path.name, ["members": .array(copies)])
        }
    }

    /// The order of rules matters, so a chain is replaced as a whole, with each copy after its original.
    private func chains() throws(Problem) -> [Value.Member] {
        var found: [Value.Member] = []
        for chain in topology.chains.values(of: tenant).sorted(by: { $0.path < $1.path }) {
            var extended = chain
            extended.rules = []
            var ids = Set(chain.rules.map(\.id))
            for rule in chain.rules {
                extended.rules.append(rule)
                for condition in try copies(of: rule.condition, in: chain.key) {
                    var copy = rule
                    copy.condition = condition
                    let names = (1...).lazy.map { "\(rule.id.prefix(40))-observed" + ($0 == 1 ? "" : "\($0)") }
                    copy.id = names.first { ids.insert($0).inserted } ?? rule.id
                    extended.rules.append(copy)
                }
            }
            if extended.rules.count > chain.rules.count {
                found.append(.init(chain.path.name, ["replace": TopologyObject(extended).value(.manifest)]))
            }
        }
        return found
    }

    private func copies(of condition: Condition, in key: ObjectKey) throws(Problem) -> [Condition] {
        var all = [condition]
        for field in Self.groupConditions {
            guard let match = condition[keyPath: field], let names = successors[match.value] else { continue }
            // "Not in the old group" would have to become "in neither group", which one rule can't say.
            guard !match.isInverted, !condition.isInverted, key.kind == Chain.kind else {
                throw Problem(
                    key, "has a negated or NAT rule for the group \(match.value), which these workloads would leave",
                    remedy: "name a port group in that rule, because a workload keeps its port groups")
            }
            all += all.flatMap { earlier in
                names.map { name in
                    var copy = earlier
                    copy[keyPath: field] = Match(name)
                    return copy
                }
            }
        }
        return Array(all.dropFirst())
    }

    private func routers() throws(Problem) -> [Value.Member] {
        var found: [Value.Member] = []
        for router in topology.routers.values.filter({ $0.path.tenant == tenant }).sorted(by: { $0.path < $1.path }) {
            for rule in router.translation.rules { _ = try copies(of: rule.condition, in: router.key) }
            let routes = router.routes.flatMap { route in
                (route.group.flatMap { successors[$0] } ?? []).map { new in
                    var copy = route
                    copy.group = new
                    return copy.value(.manifest)
                }
            }
            if !routes.isEmpty { found.append(.init(router.path.name, ["routes": .array(routes)])) }
        }
        return found
    }

    private var expectations: [String] {
        (topology.expectations(of: tenant)?.claims ?? []).flatMap { claim -> [String] in
            let words = claim.split(whereSeparator: \.isWhitespace).map(String.init)
            var all = [words]
            for index in words.indices.dropFirst() where words[index - 1] == "group" {
                let names = successors[String(words[index].trimmingPrefix(tenant + "/"))] ?? []
                all += all.flatMap { earlier in names.map { Array(earlier[..<index]) + [$0] + earlier[(index + 1)...] }
                }
            }
            return all.dropFirst().map { $0.joined(separator: " ") }
        }
    }

    // MARK: - Members of the new groups

    private var bridges: [Value.Member] {
        let groups = Dictionary(subjects.flatMap { subject in subject.ports.map { ($0.path, subject.group) } }) { $1 }
        func setting(_ group: String) -> Value { ["security": ["replace": [.string(group)]]] }
        return Set(groups.keys.map(\.device)).sorted().compactMap { path in
            guard let bridge = topology.bridges[path] else { return nil }
            let ports = topology.ports.ports(of: path).sorted { $0.path < $1.path }
            var fixed: [String: Value] = [:]
            var declared = declarations(on: bridge, ports.filter(\.takesDeclarations), groups).mapValues(setting)
            for port in ports {
                let sources = allowed[port.path].map { Value.array($0.map(Value.text)) }
                if !port.takesDeclarations, let group = groups[port.path] {
                    fixed[port.path.name] = setting(group)
                    fixed[port.path.name]?["allowed"] = sources
                } else if let sources, let group = groups[port.path] {
                    declared[topology.declarationName(for: port), default: setting(group)]["allowed"] = sources
                }
            }
            var sections: Value = [:]
            for (key, entries) in [("ports", fixed), ("workloads", declared)] where !entries.isEmpty {
                sections[key] = Value(.object(entries.sorted { $0.key < $1.key }.map { .init($0.key, $0.value) }))
            }
            return .init(path.name, sections)
        }
    }

    /// The new group of each declaration. A pattern also gives later workloads the group, but must not move other running ones.
    private func declarations(on old: Bridge, _ ports: [Port], _ groups: [PortPath: String]) -> [String: String] {
        var (bridge, found) = (old, [String: String]())
        func declaring(_ name: String, _ group: String) -> Bridge {
            var declaration = bridge.declaration(named: name) ?? WorkloadSettings(name: name)
            declaration.security = [group]
            var changed = bridge
            changed.setDeclaration(declaration)
            return changed
        }
        for subject in subjects {
            let own = ports.filter { groups[$0.path] == subject.group }
            let patterns: [String] =
                switch subject.selector {
                case .ports: []
                case .pattern(let pattern): own.isEmpty ? [] : [pattern]
                case .group: own.compactMap { old.declarations(for: $0).last { $0.security != nil }?.name }
                }
            for name in Set(patterns).sorted() where found[name] == nil {
                let changed = declaring(name, subject.group)
                let moved = ports.filter { $0.following(changed).security != $0.following(bridge).security }
                guard !moved.isEmpty, moved.allSatisfy({ groups[$0.path] != nil }) else { continue }
                bridge = changed
                found[name] = subject.group
            }
        }
        for port in ports {
            guard let group = groups[port.path], port.following(bridge).security != [group] else { continue }
            let name = topology.declarationName(for: port)
            bridge = declaring(name, group)
            found[name] = group
        }
        return found
    }
}

extension Topology {
    /// The ports in a security group, also by their bridge's default.
    func members(ofGroup name: String, in tenant: String) -> Set<PortPath> {
        let all = bridges.keys.filter { $0.tenant == tenant }.flatMap(ports.ports(of:))
        return Set(all.filter { security(of: $0).contains(name) }.map(\.path))
    }
}
