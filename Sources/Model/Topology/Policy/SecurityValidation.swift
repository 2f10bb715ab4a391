// SPDX-License-Identifier: Apache-2.0
import Wire

/// Validation of security groups.
extension Topology {
    /// Whether a name is that of a group of ports, with rules or without.
    func isPortGroup(_ name: String, of tenant: String) -> Bool {
        let path = DevicePath(tenant: tenant, name: name)
        return portGroups[path] != nil || securityGroups[path] != nil
    }

    func check(_ group: SecurityGroup, _ found: inout [Problem]) {
        let tenant = group.path.tenant
        if portGroups[group.path] != nil {
            found.add(
                "security group \(group.path)", "is a port group already",
                remedy: "both share one set of names: choose another")
        }
        for (word, rules) in [("in", group.inward), ("out", group.outward)] {
            let list = "security group \(group.path) \(word)"
            if rules.count > SecurityGroup.rulesPerGroup {
                found.add(
                    list, "has \(rules.count) rules, \(SecurityGroup.rulesPerGroup) at most",
                    remedy: "use address groups, or several groups")
            }
            var ids: Set<String> = []
            for rule in rules {
                let name = "\(list) rule \(rule.id)"
                if !ids.insert(rule.id).inserted {
                    found.add(name, "is there twice", remedy: "give each rule of a list an id of its own")
                }
                if case .group(let other) = rule.remote,
                    securityGroups[DevicePath(tenant: tenant, name: other)] == nil
                {
                    found.add(
                        name, "security group \(other) does not exist",
                        remedy: "add it to tenant \(tenant), or name another")
                    continue
                }
                // Security rules are a subset of chain conditions.
                var condition = rule.condition(isInward: word == "in") { _ in "" }
                if case .group = rule.remote {
                    (condition.ingressPortGroup, condition.destinationGroup) = (nil, nil)
                }
                check(condition, name, tenant, &found)
            }
        }
    }

    func checkSecurity(of port: Port, _ found: inout [Problem]) {
        func problem(_ reason: String, _ remedy: String) { found.add(port.path, reason, remedy: remedy) }
        if port.security.count > SecurityGroup.groupsPerPort {
            problem(
                "is in \(port.security.count) security groups, \(SecurityGroup.groupsPerPort) at most",
                "put rules that go together into one group")
        }
        if port.allowed.count > SecurityGroup.allowedPerPort {
            problem(
                "has \(port.allowed.count) allowed addresses, \(SecurityGroup.allowedPerPort) at most",
                "allow networks in place of addresses")
        }
        var isLinked = false
        if case .peer = port.attachment { isLinked = true }
        if !port.security.isEmpty, port.kind == .router || isLinked {
            problem(
                "is in security groups and has no machine behind it",
                "filter ports of routers and links with chains: inbound and outbound")
        }
        if !port.allowed.isEmpty, port.security.isEmpty {
            problem(
                "has allowed addresses and is in no security group",
                "name its groups in its own security, or leave allowed out")
        }
    }
}
