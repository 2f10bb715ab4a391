// SPDX-License-Identifier: Apache-2.0
import Answers
import Topology

/// The text of `selvage status`: a verdict, pending changes, problems by cause, and hosts.
struct StatusSummary {
    var answers: [StatusAnswer]
    /// Hosts whose node doesn't answer, and the ports that are bound to them.
    var silent: [String] = []
    var strandedPorts: [String] = []
    /// Hosts without a node, and nodes without a host.
    var mismatches: [Symptom] = []
    var isLab = false
    var brevity = Brevity()

    private var symptoms: [Symptom] { mismatches + answers.flatMap(Symptom.all) }

    var hasProblems: Bool { !silent.isEmpty || !symptoms.isEmpty }

    var lines: [String] {
        let triage = Triage(symptoms, silent: silent)
        let warnings = Triage(
            answers.flatMap { status in (status.warnings ?? []).map { Symptom(host: status.host, $0) } })
        let sections = [
            [verdict(problems: triage.problems.count + (silent.isEmpty ? 0 : 1))] + pending + drained + stale,
            outage(triage.effects) + lines(of: triage.problems, "problem") + lines(of: warnings.problems, "warning"),
            hosts + closedInterfaces,
        ]
        return Array(sections.filter { !$0.isEmpty }.joined(separator: [""]))
    }

    private func verdict(problems: Int) -> String {
        let total = counted(answers.count + silent.count, "host")
        let ports = answers.flatMap(\.userPorts)
        let portCount = counted(ports.count + strandedPorts.count, "port")
        return (problems == 0 ? "OK: " : "DEGRADED: \(counted(problems, "problem")), ")
            + "\(answers.count) of \(total) up, \(ports.count { $0.isBound && $0.state == nil }) of \(portCount) up"
    }

    private var pending: [String] {
        brevity.lines(answers.max { $0.revision < $1.revision }?.unconfirmed ?? [], upTo: \.examples) {
            [
                "pending: revision \($0.revision) will be rolled back \($0.confirmSeconds) s after its commit; to keep it: selvage confirm \($0.revision)"
            ]
        }
    }

    private var drained: [String] {
        let hosts = answers.max { $0.revision < $1.revision }?.drainedHosts ?? []
        return hosts.isEmpty
            ? []
            : [
                "drained: \(brevity.list(hosts)); after the maintenance: selvage undrain \(hosts.count == 1 ? hosts[0] : "HOST")"
            ]
    }

    private var stale: [String] {
        guard let seconds = answers.compactMap(\.staleSeconds).max() else { return [] }
        let hosts = answers.filter { $0.staleSeconds != nil }.map(\.host)
        return ["STALE: no leader for \(Int(seconds)) s on \(brevity.list(hosts))"]
    }

    private func outage(_ effects: [[Symptom]]) -> [String] {
        guard let first = silent.first else { return [] }
        let cause = silent.count == 1 ? "its node isn't responding" : "their nodes aren't responding"
        let remedy = isLab ? "selvage lab start \(first)" : "start \(first), or run selvage doctor there"
        return ["problem: \(brevity.list(silent)): \(cause): \(remedy)"]
            + (strandedPorts.isEmpty ? [] : ["  affects: \(brevity.list(strandedPorts))"])
            + brevity.lines(effects: effects, indent: 2)
    }

    private func lines(of groups: [[Symptom]], _ label: String) -> [String] {
        brevity.lines(groups, upTo: \.items) { group in
            let reports = group.enumerated().map { "\($0 == 0 ? label : "  also"): \($1.text(brevity))" }
            return brevity.lines(reports, upTo: \.examples, indent: 2) { [$0] }
        }
    }

    private var hosts: [String] {
        let groups = answers.count > brevity.items ? answers.groups(by: \.datapath) : answers.map { [$0] }
        return groups.flatMap { group in
            let name = group.count == 1 ? group[0].host : counted(group.count, "host")
            let (revision, uptime) = (range(group.map(\.revision)), range(group.map { Int($0.uptimeSeconds) }))
            let count = counted(group.flatMap(\.userPorts).count, "port")
            return ["\(name)  \(group[0].datapath) datapath, revision \(revision), up \(uptime) s, \(count)"]
                + ports(of: group).map { "  " + $0 }
        }
    }

    private func range(_ numbers: [some BinaryInteger]) -> String {
        let (low, high) = (numbers.min() ?? 0, numbers.max() ?? 0)
        return low == high ? "\(low)" : "\(low) to \(high)"
    }

    private func ports(of hosts: [StatusAnswer]) -> [String] {
        let all = hosts.flatMap(\.ports)
        if brevity.isUnlimited {
            return Columns.lines(all.map { [$0.port, $0.interface, $0.isBound ? $0.state ?? "" : "not bound"] })
        }
        return all.filter(\.isBound).groups(by: \.state).compactMap { ports in
            ports[0].state.map { "\($0): \(brevity.list(ports.map(\.port)))" }
        }
    }

    private var closedInterfaces: [String] {
        let closed = answers.flatMap { status in status.closed.map { (status.host, $0.interface) } }
        return brevity.lines(closed, upTo: \.examples) {
            ["\($1) is isolated from the host until you run: selvage release \($0) \($1)"]
        }
    }
}

extension StatusAnswer {
    /// Without the ports that nodes make for health checks and egress.
    fileprivate var userPorts: [Binding] {
        ports.filter { PortPath($0.port).map { !$0.isMonitor && !$0.isOutside } ?? false }
    }
}
