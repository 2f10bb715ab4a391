// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import FoundationEssentials
import Wire

/// `selvage observe`.
struct ObserveCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "observe", abstract: "Show recent connections and drops on all hosts, with the matching rules.",
        discussion: """
            Hosts keep traffic records for five minutes. A record is shown only if it matches every filter term.

                selvage observe acme/db --dropped
                selvage observe vm1 tcp 5432 -f
                selvage observe namespace:shop service:shop/web
                selvage observe --top
            """)
    @OptionGroup var output: OutputOptions
    @Argument(
        help: """
            Filter terms: tenants, devices, ports, Kubernetes resources, DNS names, addresses, networks, protocols, port numbers \
            or hosts.
            """)
    var filter: [String] = []
    @Option(help: "Show only traffic to or from this tenant.", completion: .tenants) var tenant: String?
    @Flag(help: "Show only dropped packets.") var dropped = false
    @Flag(name: .shortAndLong, help: "Stream new traffic as it is observed.") var follow = false
    @Flag(help: "Show top talkers: port pairs sorted by byte count.") var top = false
    @Flag(help: "Include health checks.") var checks = false
    @Option(help: "How far to look back, in seconds.") var seconds = 300
    @OptionGroup var client: ClientOptions

    /// The time that each question of `--follow` looks back.
    private static let overlapSeconds = 3

    func validate() throws { if follow, top { throw ValidationError("--top can't be combined with --follow") } }

    func perform() async throws {
        if follow { return try await followLive() }
        let answer = try await ask(top ? "top" : "list", seconds)
        try output.show(answer) {
            let none =
                """
                nothing \(dropped ? "was dropped" : "was seen") in the last \(seconds) \
                s\(filter.isEmpty ? "" : " that matches the filter")
                """
            guard top else {
                return output.table(
                    ["LAST", "FROM", "TO", "SERVICE", "PACKETS", "HOST", "VERDICT", "REASON"],
                    answer.items.map(Self.cells), none: none)
            }
            let rows = answer.items.map {
                [
                    $0.what.sender, $0.what.to == $0.what.from ? "its own port" : $0.what.receiver ?? "elsewhere",
                    $0.what.verdict, "\($0.amount.packets)",
                    "\($0.amount.bytes)",
                ]
            }
            output.table(["FROM", "TO", "VERDICT", "PACKETS", "BYTES"], rows, none: none)
        }
        if answer.leftOut > 0 { note("\(answer.leftOut) packets were omitted because of high traffic volume") }
        noteSilent(answer.silent)
    }

    private func ask(_ view: String, _ seconds: Int) async throws -> ObserveAnswer {
        let query = [
            ("view", view), ("seconds", "\(seconds)"), ("dropped", "\(dropped)"), ("checks", "\(checks)"),
            ("filter", filter.joined(separator: " ")),
        ]
        return try await client.value("GET", "/v1/observe", query: query + given(["tenant": tenant]))
    }

    private func followLive() async throws {
        var printed: [String?: (amount: Amount, time: ContinuousClock.Instant)] = [:]
        var last: ObserveAnswer?
        while true {
            let answer = try await ask("live", Self.overlapSeconds)
            let news = answer.items.compactMap { item -> Sighting? in
                let before = printed.updateValue((item.amount, .now), forKey: item.id)?.amount ?? Amount()
                var new = item
                new.amount = Amount(
                    packets: item.amount.packets &- before.packets, bytes: item.amount.bytes &- before.bytes)
                return new.amount.packets > 0 ? new : nil
            }
            let lines =
                output.isTable
                ? Columns.lines(news.map(Self.cells), width: output.width)
                : try news.map { String(decoding: try JSONEncoder().encode($0), as: UTF8.self) }
                    .map(\.escapingControlCharactersInJSON)
            guard writeOut(Array(lines.map { $0 + "\n" }.joined().utf8)) else { return }
            if case let before = last?.leftOut ?? 0, answer.leftOut > before {
                note("at least \(answer.leftOut - before) packets were omitted because of high traffic volume")
            }
            if answer.silent != last?.silent { noteSilent(answer.silent) }
            last = answer
            printed = printed.filter { $0.value.time + .seconds(30) > .now }
            try await Task.sleep(for: .seconds(1))
        }
    }

    private static func cells(_ item: Sighting) -> [String] {
        let what = item.what
        let policies = what.policies?.map { policy in what.policyRules?[policy].map { "\(policy) rule \($0)" } ?? policy
        }
        let cause: String? = policies?.joined(separator: ", ") ?? what.rule ?? what.reason
        let service = what.query.map { "dns \($0)" } ?? words(what.protocol, what.port?.description)
        func words(_ parts: String?...) -> String { parts.compactMap(\.self).joined(separator: " ") }
        return [
            String(rfc3339(Int64(item.last / 1000)).dropFirst(11)), words(what.sender, what.source),
            words(
                what.to == what.from && what.reason != nil ? nil : what.receiver,
                what.vipOrigin.map { "via \($0)" } ?? what.destination, what.domain.map { "(\($0))" }),
            what.isSummary ? "flood (aggregated)" : service,
            "x \(item.amount.packets)", what.host ?? "", what.verdict, cause ?? "",
        ]
    }
}

extension Sighting.Packets {
    fileprivate var sender: String { fromOrigin ?? from ?? "outside" }
    fileprivate var receiver: String? { toOrigin ?? to }
}
