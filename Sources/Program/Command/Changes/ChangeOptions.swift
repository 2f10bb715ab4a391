// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Editing
import Fields
import Topology

/// The options of all commands that print a plan and apply it.
struct ChangeOptions: ParsableArguments {
    @OptionGroup var preview: DryRunOptions
    @Flag(help: "Skip the list of connections that the change opens and closes.") var noImpact = false
    @Option(
        help: .init(
            "Roll the change back after this time, such as 90 or 2m, unless you run selvage confirm.",
            valueName: "seconds"),
        transform: seconds)
    var confirm: Int?
    @OptionGroup var forcing: OverrideOptions
    @OptionGroup var waiting: WaitOptions
    @OptionGroup var output: OutputOptions

    var query: [(String, String)] {
        waiting.query + forcing.query + preview.query + given(["confirm": confirm, "impact": noImpact ? false : nil])
    }

    func report(_ plan: PlanAnswer) throws {
        try output.show(plan) { Plans.show(plan) }
        try waiting.report(plan.wait)
    }

    @Sendable private static func seconds(_ text: String) throws -> Int {
        guard let seconds = Int(text) ?? milliseconds(in: text).map({ Int($0 / 1000) }) else {
            throw ValidationError("expected a duration such as 90, 90s, 2m or 1h")
        }
        return seconds
    }
}

/// `--dry-run` and its variant for CI jobs.
struct DryRunOptions: ParsableArguments {
    @Flag(help: "Show the changes without applying them.") var dryRun = false
    @Flag(help: "With --dry-run: fail if a protection or an expectation would refuse the change.") var enforce = false

    var query: [(String, String)] { given(["dryRun": dryRun ? true : nil, "enforce": enforce ? true : nil]) }

    func validate() throws { if enforce, !dryRun { throw ValidationError("--enforce needs --dry-run") } }
}

extension ClientOptions {
    func edit(_ action: Edit.Action, _ kind: ObjectKind, _ name: String, _ arguments: Value, query: [(String, String)])
        async throws -> PlanAnswer
    {
        var edit: Value = ["action": .string(action.rawValue), "kind": .string(kind.name), "name": .string(name)]
        edit.members += arguments.members
        return try await value("POST", "/v1/edits", query: query, body: ["edits": [edit]] as Value)
    }
}
