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
                "security group \(group.path)", "has the same name as a port group",
                remedy: "choose another name: security groups and port groups share a namespace")
        }
        for (word, rules) in [("in", group.inward), ("out", group.outward)] {
            let list = "security group \(group.path) \(word)"
            if rules.count > SecurityGroup.rulesPerGroup {
                found.add(
                    list, "has \(rules.count) rules, but the limit is \(SecurityGroup.rulesPerGroup)",
                    remedy: "use address groups, or several groups")
            }
            var ids: Set<String> = []
            for rule in rules {
                let name = "\(list) rule \(rule.id)"
                if !ids.insert(rule.id).inserted {
                    found.add(name, "appears twice", remedy: "give each rule in the list a unique id")
                }
                if case .group(let other) = rule.remote,
                    securityGroups[DevicePath(tenant: tenant, name: other)] == nil
                {
                    found.add(
                        name, "security group \(other) does not exist",
                        remedy: "add it to tenant \(tenant), or specify another")
                    continue
                }
                // Security rules are a subset of chain conditions.
                var condition = rule.condition(isInward: word == "in") { _ in "" }
                if case .group = rule.remote {
                    (condition.ingressPortGroup, condition.destinationGroup) = (nil, nil)
                }
                check(condition, name, tenant, allowsDomains: word == "out", &found)
            }
        }
    }

    func checkSecurity(of port: Port, _ found: inout [Problem]) {
        func problem(_ reason: String, _ remedy: String) { found.add(port.path, reason, remedy: remedy) }
        if port.security.count > SecurityGroup.groupsPerPort {
            problem(
                "is in \(port.security.count) security groups, but the limit is \(SecurityGroup.groupsPerPort)",
                "merge related rules into one group")
        }
        if port.allowed.count > SecurityGroup.allowedPerPort {
            problem(
                "has \(port.allowed.count) allowed addresses, but the limit is \(SecurityGroup.allowedPerPort)",
                "allow networks in place of addresses")
        }
        var isLinked = false
        if case .peer = port.attachment { isLinked = true }
        if !port.security.isEmpty, port.kind == .router || isLinked {
            problem(
                "has security groups, but is not a workload port",
                "use inbound and outbound chains to filter router ports and links")
        }
        if !port.allowed.isEmpty, port.security.isEmpty {
            problem(
                "has allowed addresses, but no security group",
                "set security on the port itself, or remove allowed")
        }
    }
}
