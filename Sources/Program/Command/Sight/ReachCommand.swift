// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Reachability

/// `selvage reach`.
struct ReachCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "reach", abstract: "List the connections that the topology allows, and the rules that allow them.",
        discussion: """
            A source or destination can be a port, a bridge, 'group NAME', a Kubernetes resource, an address, a \
            network, or outside for external networks. No packets are sent. -o wide lists individual ports and address \
            ranges instead of summaries.

                selvage reach --to acme/db/sql1
                selvage reach --from outside --tenant acme
                selvage reach namespace:shop service:db/postgres
            """)
    @OptionGroup var output: OutputOptions
    @Argument(help: "The source and destination, as an alternative to --from and --to.", completion: .ports) var ends:
        [String] = []
    @Option(help: "The source of the connections. Default: any.", completion: .ports) var from: String?
    @Option(help: "The destination of the connections. Default: any.", completion: .ports) var to: String?
    @Option(help: "Show only connections to or from this tenant.", completion: .tenants) var tenant: String?
    @Flag(help: "Read the node's local state, which works without a quorum but may be out of date.") var stale = false
    @OptionGroup var client: ClientOptions

    func validate() throws {
        guard ends.isEmpty || ends.count == 2 && from == nil && to == nil else {
            throw ValidationError("specify both a source and a destination, or use --from and --to")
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
                ["FROM", "TO", "ALLOWED", "REASON"], rows, none: answer.gaps.isEmpty ? "nothing" : "nothing was found"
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
            most > End.briefCount ? end.words(preposition, most: most) : end.summary
        }
        return [words(from, "as"), words(to, "at"), traffic]
    }
}
