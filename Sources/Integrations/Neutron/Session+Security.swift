// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// The rules of security groups.
extension Session {
    /// The id of the group for ports that name none. Its members may reach each other.
    mutating func defaultGroup(of project: String) -> String {
        if let known = cloud.all(.securityGroup, "project_id", project).first(where: { $0["name"] == "default" }) {
            return known.id
        }
        let group = store(
            .securityGroup, blank(.securityGroup), setting: ["name": "default", "project_id": .string(project)])
        addRules(to: group, ["direction": "egress"])
        addRules(to: group, ["direction": "ingress", "remote_group_id": .string(group.id)])
        return group.id
    }

    private mutating func addRules(to group: Value, _ rule: Value) {
        for family: Value in ["IPv4", "IPv6"] {
            store(
                .rule, blank(.rule).overlaid(by: rule),
                setting: [
                    "ethertype": family, "security_group_id": .string(group.id), "project_id": .string(group.project),
                ])
        }
    }

    mutating func settleGroup(_ group: Value, _ old: Value?) throws {
        if group["stateful"] == false { throw NeutronError.invalid("security groups are stateful: leave stateful out") }
        if (group["name"] == "default") != (old?["name"] == "default") {
            throw NeutronError(
                409, "SecurityGroupDefaultAlreadyExists", "each project has one group with the name default")
        }
        if old == nil { addRules(to: group, ["direction": "egress"]) }
    }

    func settleRule(_ rule: inout Value) throws {
        let group = try own(.securityGroup, rule.string("security_group_id"))
        rule["project_id"] = group["project_id"]
        if let remote = rule["remote_group_id"]?.text {
            if rule.network("remote_ip_prefix") != nil {
                throw NeutronError.invalid("set remote_group_id or remote_ip_prefix, not both")
            }
            _ = try find(.securityGroup, remote)
        }
        let match = try Drawing.match(of: rule)
        if rule["ethertype"] == "IPv6", [43, 44, 51, 60].contains(match.number("protocol")) {
            throw NeutronError.invalid(
                "rules can't match IPv6 extension headers: specify the upper-layer protocol")
        }
        for other in cloud.all(.rule, "security_group_id", group.id)
        where other["direction"] == rule["direction"] && (try? Drawing.match(of: other)) == match {
            throw NeutronError(409, "SecurityGroupRuleExists", "an identical rule exists: \(other.id)")
        }
    }
}
