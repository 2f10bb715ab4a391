// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Foundation
import Simulation
import Testing
import Topology

@testable import API

struct ReportTests {
    @Test func `questions are forwarded in the form that released nodes read`() throws {
        #expect(try Questions.status.request(["host": "h2"]) == Array(#"{"status":{}}"#.utf8))
        #expect(try Questions.rules.request(["matching": "drop"]) == Array(#"{"rules":{"matching":"drop"}}"#.utf8))
    }

    @Test func `answers and failures of released nodes are told apart`() throws {
        func read(_ text: String) throws -> String { try Questions.metrics.read(response: Array(text.utf8)) }
        #expect(try read(#"{"metrics":{"_0":"up 1"}}"#) == "up 1")
        let failure = #expect(throws: APIError.self) { try read(#"{"failure":{"_0":"no port"}}"#) }
        #expect(failure?.status == 422 && failure?.detail == "no port")
        let other = #expect(throws: APIError.self) { try read(#"{"flows":{"_0":[]}}"#) }
        #expect(other?.status == 502)
    }

    @Test func `counters and drop reasons that clients classify keep their released names`() {
        #expect(ReleasedText.failureCounters.subtracting(PacketCounts.counters.compactMap(\.name)) == ["last refusal"])
        #expect(DropReason.consumed.rawValue == ReleasedText.consumedDropReason)
        let decodedByConsole: [DropReason] = [.filtered, .filterRejected, .nobodyElse]
        #expect(
            decodedByConsole.map(\.rawValue) == [
                "dropped by a rule", "rejected by a rule", "no other port in the network",
            ])
    }

    private struct Example: Counts {
        static let packets = Metric.by("way", "packets_total", "Packets.")
        static let counters: [Counter<Self>] = [
            Counter("in", { _ in 1 }, packets("in")), Counter("rows", { _ in 2 }, Metric("rows", "Rows.")),
            Counter(nil, { _ in 3 }, packets("out")), Counter("lost", { _ in nil }, packets("lost")),
            Counter("lines", { _ in 4 }, help: "Lines."),
        ]
    }

    @Test func `one list of counters makes the rows of commands and the metrics`() {
        #expect(Example().rows == [["in", "1"], ["rows", "2"], ["lines", "4"]])
        var metrics = MetricsText()
        Example().write(to: &metrics)
        let expected = """
            # HELP packets_total Packets.
            # TYPE packets_total counter
            packets_total{way="in"} 1
            packets_total{way="out"} 3
            # HELP rows Rows.
            # TYPE rows gauge
            rows 2

            """
        #expect(metrics.text == expected)
    }

    private func section<Source>(_ command: String, _ counters: [Counter<Source>]) -> String {
        let rows = counters.map { counter in
            let metric = counter.metric.map { "`\($0.name)\($0.labels.map { "{\($0)=\"\($1)\"}" }.joined())`" }
            return "| \(counter.name ?? "-") | \(metric ?? "-") | \(counter.help) |\n"
        }
        return "\n## `\(command)`\n\n| Counter | Metric | Meaning |\n|---|---|---|\n" + rows.joined()
    }

    @Test func `the manual lists the counters as they are declared`() throws {
        let file = URL(filePath: #filePath).appending(path: "../../../../docs/reference/metrics.md").standardized
        let page = try String(contentsOf: file, encoding: .utf8)
        let handwritten = try #require(page.range(of: "\n## Drop reasons"))
        let generated =
            page.components(separatedBy: "\n## ")[0] + section("selvage datapath", PacketCounts.counters)
            + section("selvage state peers", ReplicationCounts.counters)
        let expected = generated + String(page[handwritten.lowerBound...])
        if getenv("SELVAGE_WRITE_REFERENCE") != nil {
            return try expected.write(to: file, atomically: true, encoding: .utf8)
        }
        #expect(page == expected, "update it: make reference")
    }
}
