// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Fields
import Topology

/// `selvage status`.
struct StatusCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Show the problems of all hosts, then their datapaths and bindings.")

    @OptionGroup var node: NodeOptions
    @OptionGroup var output: OutputOptions
    @Flag(help: "Include all hosts in JSON and YAML too. Default: only the queried one.") var all = false
    @Flag(help: "End with 1 if any of the shown hosts has a problem.") var strict = false

    /// A silent host must not hold back the problems of the others.
    private static let timeout = Duration.seconds(3)

    func perform() async throws {
        guard all || output.isTable, try node.meansCluster else {
            return try await node.report(
                Reports.status, incomplete: strict ? ExitStatus.failed : ExitStatus.unavailable
            ) {
                try show($0.map(\.answer))
            }
        }
        let answers = try await node.askEverywhere(Reports.status, timeout: Self.timeout)
        let silent = answers.filter { $0.answer == nil }.map {
            "\($0.host): its node doesn't answer: run selvage doctor on \($0.host)"
        }
        try show(answers.compactMap(\.answer), problems: silent + (try await mismatches(Set(answers.map(\.host)))))
    }

    /// Hosts whose ports have no node, and nodes without a host.
    private func mismatches(_ nodes: Set<String>) async throws -> [String] {
        let stale = [("stale", "true")]
        let hosts = Set(try await Objects.list(node.client, Host.kind, stale).compactMap { $0["name"]?.text })
        var found = nodes.subtracting(hosts).sorted().map {
            "\($0): its host was deleted: apply  { hosts: { \($0): { address: ADDRESS } }, tenants: {} }"
        }
        for host in hosts.subtracting(nodes).sorted()
        where try await !Objects.list(node.client, Port.kind, stale + [("host", host)]).isEmpty {
            found.append(
                "\(host): has no node, but ports: join it again, or move those of selvage get ports --host \(host)")
        }
        return found
    }

    private func show(_ answers: [StatusAnswer], problems: [String] = []) throws {
        for line in problems.map({ "problem: \($0)" }) { if output.isTable { print(line) } else { note(line) } }
        try output.show(answers) {
            for status in answers {
                for problem in Self.problems(of: status) { print("problem: \(status.host): \(problem)") }
                for warning in status.warnings ?? [] { print("warning: \(status.host): \(warning)") }
            }
            for status in answers {
                print(
                    "\(status.host)  \(status.datapath) datapath, revision \(status.revision), up \(Int(status.uptimeSeconds)) s"
                )
                for line in Columns.lines(
                    status.ports.map { [$0.port, $0.interface, $0.isBound ? $0.state ?? "" : "not bound"] })
                {
                    print("  " + line)
                }
                for closed in status.closed ?? [] {
                    let remedy = "selvage release \(status.host) \(closed.interface)"
                    print("  \(closed.interface) is closed to the host until: \(remedy)")
                }
            }
        }
        if strict, !problems.isEmpty || answers.contains(where: { !Self.problems(of: $0).isEmpty }) {
            throw ExitCode(ExitStatus.failed)
        }
    }

    private static func problems(of status: StatusAnswer) -> [String] {
        let stale = status.staleSeconds.map { ["STALE: no leader for \(Int($0)) s"] } ?? []
        let unbound = status.ports.filter { !$0.isBound }.map { "\($0.port) is not bound: \($0.problem ?? "?")" }
        return stale + status.problems + unbound
    }
}
