// SPDX-License-Identifier: Apache-2.0
import Answers
import Reachability

/// Prints plans.
enum Plans {
    static func show(_ plan: PlanAnswer) {
        for line in lines(plan.items) { print(line) }
        if let impact = plan.impact { show(impact) }
        for breach in plan.breaches ?? [] { print(breach.text) }
        let counts = ["create", "update", "delete"].map { action in plan.items.count { $0.action == action } }
        for line in plan.note?.split(separator: "\n") ?? [] { note(String(line)) }
        if plan.items.isEmpty { return print("nothing to change, revision \(plan.revision)") }
        let text = "\(counts[0]) to create, \(counts[1]) to change, \(counts[2]) to delete"
        let done = "\(counts[0]) created, \(counts[1]) changed, \(counts[2]) deleted"
        print(plan.applied ? "done: \(done), revision \(plan.revision)" : "plan: \(text)")
        if let seconds = plan.confirmSeconds {
            print("the change will be rolled back in \(seconds) s, unless you run: selvage confirm \(plan.revision)")
        }
        showDisconnected(plan.disconnects, by: plan.applied ? plan.revision : nil)
        if plan.isProtected == true {
            print("the tenant is protected: this needs --allow-disconnect, or for a partial manifest, apply --merge")
        }
    }

    /// - Parameter revision: `nil` for a dry run.
    static func showDisconnected(_ ports: [String]?, by revision: UInt64?) {
        guard let ports else { return }
        let names = ports.prefix(20).joined(separator: ", ") + (ports.count > 20 ? " and \(ports.count - 20) more" : "")
        print("\(revision == nil ? "would disconnect" : "disconnected"): \(names)")
        if let revision { print("to reconnect: selvage undo \(revision)") }
    }

    private static func show(_ impact: Impact) {
        let most = 20
        for (verb, openings) in [("opens ", impact.opens), ("closes", impact.closes)] {
            // Those in use come first.
            for opening in openings.sorted(by: { $0.connections ?? 0 > $1.connections ?? 0 }).prefix(most) {
                let cells = opening.cells(most: 3)
                let open = opening.connections ?? 0
                print(
                    "\(verb)  \(cells[0]) -> \(cells[1])  \(cells[2])"
                        + (open == 0 ? "" : "  (\(open) open connection\(open == 1 ? "" : "s"))"))
            }
            if openings.count > most { print("\(verb)  \(openings.count - most) more, which --json lists") }
        }
        for gap in impact.gaps { print("incomplete: \(gap)") }
    }

    private static let maxChanges = 50

    /// One line for each object. A single change is on the same line; several changes follow below.
    static func lines(_ items: [PlanAnswer.Item]) -> [String] {
        let signs = ["create": "+", "update": "~", "delete": "-", "event": "*"]
        let kinds = Columns.width(items.map(\.kind), least: 7)
        let names = items.map { $0.name.count }.max() ?? 0
        return items.flatMap { whole -> [String] in
            var item = whole
            if item.changes.count > 2 * maxChanges {
                item.changes =
                    item.changes.prefix(maxChanges) + [
                        "\(item.changes.count - maxChanges) more changes, which --json lists"
                    ]
            }
            let line = "\(signs[item.action] ?? "?") \(pad(item.kind, kinds))\(pad(item.name, names))"
            if item.action == "update", item.changes.count > 1 {
                return [line] + item.changes.map { "            \($0)" }
            }
            return [item.changes.isEmpty ? line : "\(line)  \(item.changes.joined(separator: ", "))"]
        }
    }
}
