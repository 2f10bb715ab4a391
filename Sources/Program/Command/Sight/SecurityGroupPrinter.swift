// SPDX-License-Identifier: Apache-2.0
import Answers
import Fields
import Topology

/// Prints a security group's rules with their hits, and its members.
struct SecurityGroupPrinter {
    let client: ClientOptions
    let output: OutputOptions

    /// The rules are shown even if the node can't report hits or members.
    func show(_ object: Value, at path: DevicePath) async {
        let list = RuleListName(.securityGroup, path).description
        let counts: HostsAnswer<RuleAnswer>? = try? await client.value(
            "GET", "/v1/rule-counts", query: [("matching", list + " ")])
        let hits = counts?.items.filter { $0.list == list }
        let key = ObjectKey(SecurityGroup.kind, path)
        let read = TopologyObject(
            key, from: object, Reading(.api), in: Topology(), besides: ["name", "created", "revision"])
        let group = read.as(SecurityGroup.self) ?? SecurityGroup(path: path)
        print(lines: "security group \(path), revision \(object["revision"]?.text ?? "0")\n")
        output.table(
            ["DIRECTION", "RULE", "ACTION", "TRAFFIC", "PEER", "PACKETS", "BYTES"],
            rows(group.inward, isIngress: true, hits) + rows(group.outward, isIngress: false, hits))
        print("")
        do {
            let members = try await client.workloads(["tenant": path.tenant, "group": path.name])
            print("members: \(members.count)")
            if !members.items.isEmpty { output.table(members.items) }
        } catch {
            note(lines: "members: \(error)")
        }
        noteSilent(counts?.silent ?? [])
    }

    private func rows(_ rules: [SecurityRule], isIngress: Bool, _ hits: [RuleAnswer]?) -> [[String]] {
        let direction = isIngress ? "in" : "out"
        if rules.isEmpty, !isIngress { return [[direction, "(default)", "allow", "any", "any", "-", "-"]] }
        func amount(where matches: (RuleAnswer) -> Bool) -> [String] {
            guard let hits else { return ["-", "-"] }
            let hit = hits.first(where: matches)
            return ["\(hit?.packets ?? 0)", "\(hit?.bytes ?? 0)"]
        }
        let allowed = rules.map { rule in
            var traffic = rule
            traffic.remote = .anyone
            let text = ReleasedText.securityRule("\(rule)", isIngress: isIngress)
            return [direction, rule.id, "allow", "\(traffic)", peer(rule.remote)]
                + amount { $0.rule == rule.id && $0.text == text }
        }
        let dropped = amount { $0.text == ReleasedText.defaultDeny(isIngress: isIngress) }
        return allowed + [[direction, "(default)", "drop", "any", "any"] + dropped]
    }

    private func peer(_ remote: SecurityRule.Remote) -> String {
        switch remote {
        case .anyone: "any"
        case .networks(let networks): networks.sorted().map { "\($0)" }.joined(separator: ", ")
        case .group(let name): "group \(name)"
        case .addressGroup(let name): "address group \(name)"
        case .domains(let patterns): patterns.sorted().map(\.description).joined(separator: ", ")
        }
    }
}
