// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Reachability

/// `selvage reach`.
struct ReachCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "reach", abstract: "List all connections that can be opened, with the rules that allow them.",
        discussion: """
            An end is a port, a bridge, 'group NAME', a Kubernetes resource, an address, a network, or outside. Nothing is sent. \
            -o wide lists ports and address ranges in place of summaries.

                selvage reach --to acme/db/sql1
                selvage reach --from outside --tenant acme
                selvage reach namespace:shop service:db/postgres
            """)
    @OptionGroup var output: OutputOptions
    @Argument(help: "The clients and the servers, in place of --from and --to.", completion: .ports) var ends:
        [String] = []
    @Option(help: "The clients. Default: all.", completion: .ports) var from: String?
    @Option(help: "The servers. Default: all.", completion: .ports) var to: String?
    @Option(help: "Only connections with an end in this tenant.", completion: .tenants) var tenant: String?
    @Flag(help: "Read the node's local state.") var stale = false
    @OptionGroup var client: ClientOptions

    func validate() throws {
        guard ends.isEmpty || ends.count == 2 && from == nil && to == nil else {
            throw ValidationError("name both the clients and the servers, or use --from and --to")
        }
    }

    func perform() async throws {
        let (from, to) = (ends.first ?? from, ends.last ?? to)
        let answer: ReachAnswer = try await client.value(
            "GET", "/v1/reach", query: given(["from": from, "to": to, "tenant": tenant, "stale": stale]))
        try output.show(answer) {
            let rows = answer.items.map {
                $0.cells(most: output.format == .wide ? .max : Opening.End.briefCount) + [
                    $0.rules.isEmpty ? "no rule blocks it" : $0.rules.joined(separator: "; ")
                ]
            }
            output.table(
                ["FROM", "TO", "MAY OPEN", "BECAUSE"], rows, none: answer.gaps.isEmpty ? "nothing" : "nothing was found"
            )
            if let obstacle = answer.obstacle { print(obstacle) }
            for gap in answer.gaps { print("incomplete: \(gap)") }
        }
    }
}

extension Opening {
    /// Clients, servers and services.
    func cells(most: Int) -> [String] {
        func words(_ end: End, _ preposition: String) -> String {
            (most > End.briefCount ? nil : end.summary) ?? end.words(preposition, most: most)
        }
        let details = [family.map { "by \($0)" }, sourcePort.map { "from port \($0)" }].compactMap(\.self)
        return [
            words(from, "as"), words(to, "at"),
            ([services.joined(separator: ", ")] + details).joined(separator: " "),
        ]
    }
}
