// SPDX-License-Identifier: Apache-2.0
import API
import Foundation
import Manifest

/// Applies a manifest or plans its changes, and prints them.
enum Plans {
    static func ask(
        _ client: ClientOptions, _ file: String, dryRun: Bool, keep: Bool, _ more: [(String, String)]
    ) async throws -> PlanAnswer {
        let data = try ManifestFile.text(at: file).utf8
        var query = more + [("file", file == "-" ? "standard input" : file)]
        if dryRun { query.append(("dryRun", "true")) }
        if keep { query.append(("keep", "true")) }
        let sent = query
        return try await client.ask { client in
            let response = try await client.call(
                "POST", "/v1/apply", query: sent, body: Array(data), type: "application/yaml")
            return try JSONDecoder().decode(PlanAnswer.self, from: Data(response.body))
        }
    }

    static func show(_ plan: PlanAnswer) {
        for line in lines(plan.items) { print(line) }
        let counts = ["create", "update", "delete"].map { action in plan.items.count { $0.action == action } }
        if let text = plan.note { note(text) }
        if plan.items.isEmpty { return print("nothing to change, revision \(plan.revision)") }
        let text = "\(counts[0]) to create, \(counts[1]) to change, \(counts[2]) to delete"
        let done = "\(counts[0]) created, \(counts[1]) changed, \(counts[2]) deleted"
        print(plan.applied ? "done: \(done), revision \(plan.revision)" : "plan: \(text)")
    }

    /// One line for each object. A single change is on the same line; several changes follow below.
    static func lines(_ items: [PlanAnswer.Item]) -> [String] {
        let signs = ["create": "+", "update": "~", "delete": "-"]
        let kinds = Columns.width(items.map(\.kind), least: 7)
        let names = items.map { $0.name.count }.max() ?? 0
        return items.flatMap { item -> [String] in
            let line = "\(signs[item.action] ?? "?") \(pad(item.kind, kinds))\(pad(item.name, names))"
            if item.action == "update", item.changes.count > 1 {
                return [line] + item.changes.map { "            \($0)" }
            }
            return [item.changes.isEmpty ? line : "\(line)  \(item.changes.joined(separator: ", "))"]
        }
    }
}
