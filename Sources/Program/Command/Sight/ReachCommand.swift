// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Reachability

/// `selvage reach`.
struct ReachCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "reach", abstract: "List all connections that can be opened, with the rules that allow them.",
        discussion: """
            An end is a port, a bridge, 'group NAME', an address, a network, or outside. Nothing is sent.

              selvage reach --to acme/db/sql1
              selvage reach --from outside --tenant acme
            """)
    @OptionGroup(title: "Connection") var client: ClientOptions
    @OptionGroup var output: OutputOptions
    @Option(help: "The clients. Default: all.") var from: String?
    @Option(help: "The servers. Default: all.") var to: String?
    @Option(help: "Only connections with an end in this tenant.") var tenant: String?
    @Flag(help: "Read the node's local state.") var stale = false

    func perform() async throws {
        let answer: ReachAnswer = try await client.value(
            "GET", "/v1/reach", query: given(["from": from, "to": to, "tenant": tenant, "stale": stale]))
        try output.show(answer) {
            let rows = answer.items.map {
                $0.cells(most: output.format == .wide ? .max : 3) + [
                    $0.rules.isEmpty ? "no rule is against it" : $0.rules.joined(separator: "; ")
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
        let details = [family.map { "by \($0)" }, sourcePort.map { "from port \($0)" }].compactMap(\.self)
        return [
            from.words("as", most), to.words("at", most),
            ([services.joined(separator: ", ")] + details).joined(separator: " "),
        ]
    }
}

extension Opening.End {
    fileprivate func words(_ preposition: String, _ most: Int) -> String {
        func list(_ items: [String], of count: Int) -> String {
            items.prefix(most).joined(separator: ", ")
                + (count > min(most, items.count) ? " and \(count - min(most, items.count)) more" : "")
        }
        // The ports of one device name it once.
        let parts = names.map { $0.split(separator: "/") }
        let short = parts.indices.map {
            $0 > 0 && parts[$0].count == 3 && parts[$0].dropLast() == parts[$0 - 1].dropLast()
                ? String(parts[$0][2]) : names[$0]
        }
        let start =
            kind == "ports" ? "" : kind == "outside" && count > 0 ? "outside by " : kind + (count > 0 ? " " : "")
        return start + list(short, of: count)
            + (addresses.isEmpty ? "" : " \(preposition) \(list(addresses, of: addresses.count))")
    }
}
