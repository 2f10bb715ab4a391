// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Fields
import Glibc
import Topology

/// `selvage history`.
struct HistoryCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "history", abstract: "Show the change history, newest first, with the author of each change.",
        discussion: """
            You can filter by the object kinds of selvage get, and by keys, certificates, tokens and nodes. Long \
            changes are truncated unless you pass -o wide.

                selvage history security-group acme/db
            """)
    @OptionGroup var output: OutputOptions
    @Argument(help: "Show only changes to objects of this kind.", completion: .objectKinds) var kind: String?
    @Argument(help: "Show only changes to this object, specified by its name or a suffix.", completion: .objectNames)
    var name: String?
    @Option(help: "Show only this tenant's objects.") var tenant: String?
    @Flag(help: "Include automatic changes made by nodes and plugins.") var all = false
    @Option(help: "The maximum number of changes to show.") var limit = 20
    @Option(help: "Show only changes before this revision.") var before: UInt64?
    @Flag(help: "Read the node's local state, which works without a quorum but may be out of date.") var stale = false
    @OptionGroup var client: ClientOptions

    private static let mostLines = 8

    func perform() async throws {
        let kind = try kind.map { word in
            try ["key", "certificate", "token", "node"].first { [$0, $0 + "s"].contains(word) }
                ?? Objects.kind(word).name
        }
        let query = given([
            "kind": kind, "name": name, "tenant": tenant, "all": all, "limit": limit, "before": before, "stale": stale,
        ])
        let changes: [HistoryAnswer] = try await client.value("GET", "/v1/history", query: query)
        try output.show(changes) {
            if changes.isEmpty { note("no such changes") }
            for change in changes {
                let trial = change.confirmSeconds.map { ", rolled back after \($0) s unless confirmed" } ?? ""
                print(
                    "revision \(change.revision)  \(change.time)  \(change.who)\(change.origin.map { " (\($0))" } ?? "")\(trial)"
                )
                let shown = Array(change.items.prefix(output.format == .wide ? .max : Self.mostLines))
                for line in Plans.lines(shown) { print("  " + line) }
                if change.count > shown.count { print("  and \(change.count - shown.count) more") }
            }
        }
    }
}

/// `selvage undo`.
struct UndoCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "undo", abstract: "Undo a change from the history.",
        discussion: """
            Fails if any of the affected objects has been changed since. If you omit the revision in a terminal, the \
            command shows the change and prompts for confirmation.

                selvage undo
                selvage undo 42 --dry-run

            \(ExitStatus.help)
            """)
    @OptionGroup var output: OutputOptions
    @OptionGroup var waiting: WaitOptions
    @OptionGroup var forcing: OverrideOptions
    @Argument(help: "The revision to undo, from selvage history. Default: your latest change that hasn't been undone.")
    var revision: UInt64?
    @OptionGroup var preview: DryRunOptions
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let revision =
            if let revision { revision } else {
                try await client.latestChange("undoable", or: "you have no change to undo")
            }
        if self.revision == nil, !preview.dryRun, isatty(STDIN_FILENO) == 1 {
            // All users of a node's socket are one caller.
            let planned: PlanAnswer = try await client.value(
                "POST", "/v1/history/\(revision)/undo", query: [("dryRun", "true")])
            for line in Plans.lines(planned.items).prefix(20) { note(line) }
            try confirm("Undo revision \(revision)?", false)
        }
        let plan: PlanAnswer = try await client.value(
            "POST", "/v1/history/\(revision)/undo", query: waiting.query + forcing.query + preview.query)
        try output.show(plan) { Plans.show(plan) }
        try waiting.report(plan.wait)
    }
}

/// `selvage confirm`.
struct ConfirmCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "confirm", abstract: "Confirm a change made with --confirm, so that it isn't rolled back.",
        discussion: "    selvage confirm")
    @OptionGroup var output: OutputOptions
    @Argument(help: "The revision to confirm. Default: your latest unconfirmed change.") var revision: UInt64?
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let revision =
            if let revision { revision } else {
                try await client.latestChange("unconfirmed", or: "you have no unconfirmed change")
            }
        let answer = try await client.call("POST", "/v1/history/\(revision)/confirm")
        try output.show(Value(json: answer.body)) { print("revision \(revision) is confirmed") }
    }
}

extension ClientOptions {
    fileprivate func latestChange(_ key: String, or absence: String) async throws -> UInt64 {
        guard let revision = try await get("/v1/history/latest")[key]?.text.flatMap(UInt64.init) else {
            throw Complaint("\(absence)", remedy: "selvage history lists all changes", ExitStatus.notFound)
        }
        return revision
    }
}
