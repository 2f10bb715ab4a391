// SPDX-License-Identifier: Apache-2.0
import Topology

/// A rule of a compiled rule list, in one ``Fabric``.
package struct RuleReference: Sendable, Hashable {
    package var chain: Int32
    /// Position of the rule in the list.
    package var rule: Int32

    package init(chain: Int32, rule: Int32) { (self.chain, self.rule) = (chain, rule) }
}

/// A rule and its list as users know them.
package struct RuleName: Sendable, Hashable {
    package var listName: RuleListName
    package var rule: String
    package var text: String
    /// See ``SecurityRuleLabel/isBuiltIn``.
    package var isBuiltIn = false
    /// The rule's `domains`, if it has any.
    package var domains: Set<DomainPattern>?

    package var list: String { listName.description }
    package var tenant: String { listName.path.tenant }

    /// Leaves out the text and the domains, which can be long.
    package func hash(into hasher: inout Hasher) {
        hasher.combine(listName)
        hasher.combine(rule)
    }
}

/// A compiled security group rule as users see it.
package struct SecurityRuleLabel: Sendable {
    package var id: String
    package var text: String
    /// Whether all security groups have this rule implicitly, such as the rule that accepts ARP.
    var isBuiltIn: Bool
    var domains: Set<DomainPattern>?
}

extension Fabric {
    /// The chain and id of a rule, in this snapshot.
    package func rule(_ reference: RuleReference) -> (chain: DevicePath, id: String)? {
        guard let path = tables.policy.path(reference.chain), let rules = topology.chains[path]?.rules,
            rules.indices.contains(Int(reference.rule))
        else { return nil }
        return (path, rules[Int(reference.rule)].id)
    }

    /// The list and name of a rule as users know them, in this snapshot.
    package func name(of reference: RuleReference) -> RuleName? {
        guard let path = tables.policy.path(reference.chain) else { return nil }
        let place = Int(reference.rule)
        switch tables.policy.kind(reference.chain) {
        case .chain:
            guard let rules = topology.chains[path]?.rules, rules.indices.contains(place) else { return nil }
            return RuleName(
                listName: .init(.chain, path), rule: rules[place].id, text: rules[place].description,
                domains: rules[place].condition.domains)
        case .translation:
            guard let translation = topology.routers[path]?.translation, let rule = translation.rule(place) else {
                return nil
            }
            return RuleName(listName: .init(rule.list, path), rule: rule.id, text: rule.text)
        case .security(let rules):
            guard rules.indices.contains(place) else { return nil }
            let rule = rules[place]
            return RuleName(
                listName: .init(.securityGroup, path), rule: rule.id, text: rule.text, isBuiltIn: rule.isBuiltIn,
                domains: rule.domains)
        }
    }
}
