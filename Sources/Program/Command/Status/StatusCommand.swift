// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Fields
import Topology

/// `selvage status`.
struct StatusCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Show cluster health, including any problems and what they affect.",
        discussion: """
            Reports with the same cause are shown as one problem. -o wide lists every report, host and port binding. \
            With a tenant's key, it shows that tenant's problems.

                selvage status
                selvage status --host h2 -o wide
            """)

    @OptionGroup var output: OutputOptions
    @Flag(help: "Include all hosts in JSON and YAML output. Default: only the queried host.") var all = false
    @Flag(help: "Exit with status 1 if any of the shown hosts has a problem.") var strict = false
    @OptionGroup var node: NodeOptions

    /// A silent host must not hold back the problems of the others.
    private static let timeout = Duration.seconds(3)

    func perform() async throws {
        do {
            try await showHosts()
        } catch let refusal as APIRefusal where refusal.status == 403 && node.host == nil {
            try await showTenant()
        }
    }

    /// All that a tenant's key may know.
    private struct TenantStatus: Codable {
        struct Problem: Codable {
            var cause: String
            var remedy: String?
            var isWarning: Bool
        }

        var problems: [Problem]
    }

    private func showTenant() async throws {
        let status: TenantStatus = try await node.client.value("GET", "/v1/overview")
        let count = status.problems.count { !$0.isWarning }
        try output.show(status) {
            print(count == 0 ? "OK: no problems" : "DEGRADED: \(counted(count, "problem"))")
            for problem in status.problems {
                let words = [problem.isWarning ? "warning" : "problem", problem.cause, problem.remedy]
                print(words.compactMap(\.self).joined(separator: ": "))
            }
        }
        if strict, count > 0 { throw ExitCode(ExitStatus.failed) }
    }

    private func showHosts() async throws {
        let incomplete = strict ? ExitStatus.failed : ExitStatus.unavailable
        if all || output.isTable, try node.meansCluster {
            let answers = try await node.askEverywhere(Reports.status, timeout: Self.timeout)
            var summary = await summary(of: answers)
            summary.mismatches = try await mismatches(Set(answers.map(\.host)))
            try show(summary)
        } else if output.isTable, node.host == nil, case let places = try await node.places(), places.count > 1 {
            var answers: [(host: String, answer: StatusAnswer?)] = []
            for (host, client) in places { answers.append((host, try? await client.ask(Reports.status))) }
            var summary = await summary(of: answers)
            summary.isLab = true
            try show(summary)
            if !summary.silent.isEmpty { throw ExitCode(incomplete) }
        } else {
            try await node.report(Reports.status, incomplete: incomplete) {
                try show(StatusSummary(answers: $0.map(\.answer), brevity: output.brevity))
            }
        }
    }

    private func summary(of answers: [(host: String, answer: StatusAnswer?)]) async -> StatusSummary {
        var summary = StatusSummary(answers: answers.compactMap(\.answer), brevity: output.brevity)
        summary.silent = answers.filter { $0.answer == nil }.map(\.host)
        for host in summary.silent where output.isTable {
            // All nodes of a lab may be down.
            let ports = (try? await ports(on: host)) ?? []
            summary.strandedPorts += ports.filter { PortPath($0)?.isMonitor == false }
        }
        return summary
    }

    private func ports(on host: String) async throws -> [String] {
        try await Objects.list(node.client, Port.kind, [("stale", "true"), ("host", host)]).compactMap {
            $0["name"]?.text
        }
    }

    /// Hosts whose ports have no node, and nodes without a host.
    private func mismatches(_ nodes: Set<String>) async throws -> [Symptom] {
        let hosts = Set(
            try await Objects.list(node.client, Host.kind, [("stale", "true")]).compactMap { $0["name"]?.text })
        var found = nodes.subtracting(hosts).sorted().map {
            Symptom(host: $0, "its host was deleted: apply  { hosts: { \($0): { address: ADDRESS } }, tenants: {} }")
        }
        for host in hosts.subtracting(nodes).sorted() where try await !ports(on: host).isEmpty {
            found.append(
                Symptom(
                    host: host,
                    """
                    has bound ports but no node: join it again, or move the ports listed by selvage get ports --host \
                    \(host)
                    """))
        }
        return found
    }

    private func show(_ summary: StatusSummary) throws {
        if !output.isTable {
            // The JSON has no place for these.
            for host in summary.silent {
                note("problem: \(host): its node isn't responding: run selvage doctor on \(host)")
            }
            for mismatch in summary.mismatches { note("problem: \(mismatch.text(.unlimited))") }
        }
        try output.show(summary.answers) { for line in summary.lines { print(line) } }
        if strict, summary.hasProblems { throw ExitCode(ExitStatus.failed) }
    }
}
