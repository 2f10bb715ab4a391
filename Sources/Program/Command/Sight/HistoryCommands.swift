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
        commandName: "history", abstract: "Show who changed what, latest first.",
        discussion: """
            Kinds are those of selvage get, and keys, certificates, tokens and nodes. -o wide shows all lines of long changes.

                selvage history security-group acme/db
            """)
    @OptionGroup var output: OutputOptions
    @Argument(help: "The kind.", completion: .objectKinds) var kind: String?
    @Argument(help: "The object, or the end of its name.", completion: .objectNames) var name: String?
    @Option(help: "Only this tenant's objects.") var tenant: String?
    @Flag(help: "Include what nodes and plugins did by themselves.") var all = false
    @Option(help: "The number of changes.") var limit = 20
    @Option(help: "Only earlier revisions.") var before: UInt64?
    @Flag(help: "Read the node's local state.") var stale = false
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
                let trial = change.confirmSeconds.map { ", taken back after \($0) s unless confirmed" } ?? ""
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
        commandName: "undo", abstract: "Take back one change of the history.",
        discussion: """
            It is refused if one of its objects was changed again. Without a revision, it asks first on a terminal.

                selvage undo
                selvage undo 42 --dry-run

            \(ExitStatus.help)
            """)
    @OptionGroup var output: OutputOptions
    @OptionGroup var waiting: WaitOptions
    @OptionGroup var forcing: ForceOption
    @Argument(help: "The change, as selvage history numbers it. Default: your latest that is not undone.") var revision:
        UInt64?
    @Flag(help: "Show the changes without applying them.") var dryRun = false
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let revision =
            if let revision { revision } else {
                try await client.latestChange("undoable", or: "you have no change to undo")
            }
        if self.revision == nil, !dryRun, isatty(STDIN_FILENO) == 1 {
            // All users of a node's socket are one caller.
            let preview: PlanAnswer = try await client.value(
                "POST", "/v1/history/\(revision)/undo", query: [("dryRun", "true")])
            for line in Plans.lines(preview.items).prefix(20) { note(line) }
            try confirm("Undo revision \(revision)?", false)
        }
        let plan: PlanAnswer = try await client.value(
            "POST", "/v1/history/\(revision)/undo", query: waiting.query + forcing.query + given(["dryRun": dryRun]))
        try output.show(plan) { Plans.show(plan) }
        try waiting.report(plan.wait)
    }
}

/// `selvage confirm`.
struct ConfirmCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "confirm", abstract: "Keep a change that was made with --confirm.",
        discussion: "    selvage confirm")
    @OptionGroup var output: OutputOptions
    @Argument(help: "The change. Default: your latest unconfirmed one.") var revision: UInt64?
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let revision =
            if let revision { revision } else {
                try await client.latestChange("unconfirmed", or: "no change of yours waits for confirmation")
            }
        let answer = try await client.call("POST", "/v1/history/\(revision)/confirm")
        try output.show(Value(json: answer.body)) { print("revision \(revision) stays") }
    }
}

extension ClientOptions {
    fileprivate func latestChange(_ key: String, or absence: String) async throws -> UInt64 {
        guard let revision = try await get("/v1/history/latest")[key]?.text.flatMap(UInt64.init) else {
            throw Complaint("\(absence)\n    selvage history lists all changes", ExitStatus.notFound)
        }
        return revision
    }
}
