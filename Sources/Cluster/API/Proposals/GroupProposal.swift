// SPDX-License-Identifier: Apache-2.0
import Answers
import Endpoints
import Fields
import Reachability
import Store
import Topology
import Wire

/// The result of `suggest`: a manifest with new groups, offered only if the observed traffic still passes after it.
struct GroupProposal {
    /// A fragment for `apply --merge`; empty if the check has failed.
    private(set) var manifest = ""
    private(set) var caveats: [String] = []
    private(set) var impact: Impact?
    private(set) var failures: [String] = []

    private static let maxListedOpenings = 20

    /// - Parameters:
    ///   - wanted: the workloads, with the start of each group's name.
    ///   - closedToDomains: see ``Topology/networksClosedToDomains(of:)``.
    init(
        for wanted: [GroupSuggestion.Subject], _ captured: ObservedTraffic, closedToDomains: Set<Prefix>,
        on node: any ReplicatedNode, _ call: Call
    ) async throws {
        let topology = node.replica.state.topology
        let analyzed = node.forAnalysis(topology)
        let tenant = wanted[0].ports[0].path.device.tenant
        let workloads = Self.workloads(of: tenant, in: topology, withLeases: analyzed)
        var subjects = Self.subjects(wanted, of: tenant, in: topology)
        let watched = Set(subjects.flatMap(\.ports).map(\.path))
        let traffic = try await node.search(for: call.caller) {
            var traffic = captured
            traffic.trace(watched, workloads: Set(workloads.keys), in: analyzed, viewer: call.caller.tenant)
            traffic.addHealthChecks(of: watched, workloads: workloads, in: analyzed)
            return traffic
        }
        for index in subjects.indices {
            subjects[index].external = traffic.external
            for port in subjects[index].ports {
                subjects[index].uses.merge(traffic.uses[port.path] ?? [:], uniquingKeysWith: min)
                subjects[index].names.merge(traffic.names[port.path] ?? [:]) { $0.union($1) }
            }
        }
        let suggestion = GroupSuggestion(subjects: subjects, workloads: workloads, closedToDomains: closedToDomains)
        caveats = suggestion.caveats
        if subjects.count > wanted.count {
            caveats.append(
                "Some workloads got separate groups, because pools or rules treat their old groups differently.")
        }
        if traffic.untraced > 0 { caveats.append("\(traffic.untraced) kinds of connections were too many to replay.") }
        if subjects.isEmpty {
            failures = ["the workloads have stopped"]
            return
        }
        do {
            var succession = GroupSuccession(of: subjects, tenant: tenant, in: topology)
            for port in subjects.flatMap(\.ports) {
                let addresses = try traffic.furtherAddresses(of: port, in: topology)
                if !addresses.isEmpty { succession.allowed[port.path] = addresses }
            }
            caveats += succession.caveats
            let sections = try succession.sections(with: suggestion.groups)
            let text =
                Self.lines(of: ["tenants": Value(.object([.init(tenant, sections)]))]).joined(separator: "\n") + "\n"
            let check = TrafficCheck(of: tenant, observed: traffic.attempts)
            let plan = try await PlanAnswer(for: call.asDryRun, on: node, check: check) { draft in
                try ChangeEndpoints.merge(text, call.asDryRun, &draft)
            }
            failures = (plan.failures ?? []) + (plan.breaches ?? []).filter(\.isCertain).map(\.text)
            if failures.isEmpty { (manifest, impact) = (text, plan.impact) }
        } catch let error as any ExplainedError {
            failures = ["\(error.explanation)"]
        }
    }

    /// What the manifest opens and closes, in a line each.
    var effects: [String] {
        guard let impact else { return [] }
        let lists = [("Opens", impact.opens), ("Closes", impact.closes)].flatMap { verb, openings -> [String] in
            let lines = openings.prefix(Self.maxListedOpenings).map { opening in
                "\(verb) \(opening.from.summary) -> \(opening.to.summary): \(opening.traffic)"
            }
            let more = openings.count - lines.count
            return openings.isEmpty ? ["\(verb) nothing."] : lines + (more > 0 ? ["\(verb) \(more) more paths."] : [])
        }
        return lists + impact.gaps.map { "These lists are incomplete: \($0)." }
    }

    /// The workloads by the addresses that only one of them has.
    private static func workloads(of tenant: String, in topology: Topology, withLeases analyzed: Topology)
        -> [IPAddress: Port]
    {
        let ports = topology.bridges.keys.filter { $0.tenant == tenant }.flatMap(topology.ports.ports(of:))
        let holders = ports.filter(\.isOfWorkload).flatMap { port in
            (analyzed.ports[port.path] ?? port).addresses.map { ($0.address, port) }
        }
        return Dictionary(grouping: holders, by: \.0).compactMapValues { $0.count == 1 ? $0[0].1 : nil }
    }

    /// Gives each subject a free name, or that of its own earlier suggestion. Its workloads are split where one group would add
    /// some of them to a pool or a rule.
    private static func subjects(_ wanted: [GroupSuggestion.Subject], of tenant: String, in topology: Topology)
        -> [GroupSuggestion.Subject]
    {
        let named = GroupSuccession.namedGroups(of: tenant, in: topology)
        // A merge would add to an existing group.
        var taken = Set(
            topology.securityGroups.values(of: tenant).map(\.path.name)
                + topology.portGroups.values(of: tenant).map(\.path.name))
        return wanted.flatMap { subject in
            let ports = subject.ports.compactMap { topology.ports[$0.path] }
            let parts = Dictionary(grouping: ports) { topology.security(of: $0).intersection(named) }.values
            return parts.sorted { ($1.count, $0[0].path) < ($0.count, $1[0].path) }.map { ports in
                let names = (1...).lazy.map { "\(subject.group.prefix(48))-observed" + ($0 == 1 ? "" : "\($0)") }
                let name = earlierSuggestion(for: ports, in: topology) ?? names.first { taken.insert($0).inserted }
                return GroupSuggestion.Subject(
                    group: name ?? subject.group, ports: ports,
                    // A pattern can give later workloads only one group: that of the workloads which it decides now.
                    selector: parts.count > 1 ? .group : subject.selector)
            }
        }
    }

    /// The only group of these ports, if `suggest` has named it and no other port is in it.
    private static func earlierSuggestion(for ports: [Port], in topology: Topology) -> String? {
        let groups = Set(ports.flatMap(topology.security))
        guard groups.count == 1, let name = groups.first,
            String(name.reversed().drop(while: \.isNumber).reversed()).hasSuffix("-observed"),
            topology.members(ofGroup: name, in: ports[0].path.device.tenant) == Set(ports.map(\.path))
        else { return nil }
        return name
    }

    /// YAML with a line for each rule, member and workload.
    private static func lines(of value: Value) -> [String] {
        if value.isArray { return value.items.map { "- " + $0.yaml } }
        return value.members.flatMap { member -> [String] in
            let isShort =
                member.value["security"]?["replace"] != nil || member.value.isArray && member.value.items.isEmpty
            if isShort { return ["\(quoted(member.key)): \(member.value.yaml)"] }
            return ["\(quoted(member.key)):"] + lines(of: member.value).map { "  " + $0 }
        }
    }
}
