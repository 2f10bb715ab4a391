// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Editing
import Fields
import Glibc
import Manifest
import Topology

/// The `--wait` options that several commands share.
struct WaitOptions: ParsableArguments {
    @Flag(help: "Wait until all running nodes have applied the change.") var wait = false
    @Option(help: "Timeout for --wait, in seconds.") var waitSeconds = 10

    var query: [(String, String)] { wait ? [("wait", "true"), ("waitSeconds", "\(waitSeconds)")] : [] }

    /// Reports the nodes that haven't applied the change. Throws if a node lags.
    func report(_ answer: WaitAnswer?) throws {
        guard let answer else { return }
        if !answer.unreachable.isEmpty { note("not reachable: \(answer.unreachable.joined(separator: ", "))") }
        if answer.lagging.isEmpty { return }
        note("not done within \(waitSeconds) s on \(answer.lagging.joined(separator: ", "))")
        for (host, reason) in (answer.reasons ?? [:]).sorted(by: <) { note("    \(host): \(reason)") }
        if answer.reasons != nil { note("the encryption change resumes automatically once this is fixed") }
        throw ExitCode(ExitStatus.failed)
    }

}

/// The `--force` of changes.
struct ForceOption: ParsableArguments {
    @Flag(help: "Apply the change even if it breaks an expectation.") var force = false

    var query: [(String, String)] { force ? [("force", "true")] : [] }
}

/// The options that override the safeguards of a change that may delete ports.
struct OverrideOptions: ParsableArguments {
    @OptionGroup var forcing: ForceOption
    @Flag(help: "Allow deleting ports that are in use, even in a protected tenant.") var allowDisconnect = false

    var query: [(String, String)] { forcing.query + given(["allowDisconnect": allowDisconnect ? true : nil]) }
}

/// `selvage delete`.
struct DeleteCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Delete an object.",
        discussion: """
                selvage delete port shop/lan/vm
                selvage delete bridge shop/lan --cascade --dry-run
                selvage delete tenant shop --all

            \(ExitStatus.help)
            """)
    @OptionGroup var output: OutputOptions
    @OptionGroup var waiting: WaitOptions
    @OptionGroup var forcing: OverrideOptions
    @Argument(help: "The object kind, such as bridge, router or port.", completion: .objectKinds) var kind: String
    @Argument(help: "The name of the object, or a unique suffix.", completion: .objectNames) var name: String
    @Flag(help: "Also delete dependent objects: ports, and the other ends of links.") var cascade = false
    @Flag(help: "For a tenant: delete all of its objects. Otherwise only its limits and timeouts are deleted.")
    var all = false
    @Flag(name: .shortAndLong, help: "Don't ask before disconnecting workloads.") var yes = false
    @OptionGroup var preview: DryRunOptions
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let kind = try Objects.kind(kind)
        if all, kind.layout != .inTenant { throw Complaint("--all is only for tenants", ExitStatus.usage) }
        let name = try await Objects.resolve(name, of: kind, client)
        func edit(_ query: [(String, String)]) async throws -> PlanAnswer {
            let cascades = kind.layout == .inTenant ? all : cascade
            return try await client.edit(
                .delete, kind, name, ["cascade": .boolean(cascades)], query: query + forcing.query)
        }
        // The deletion itself explains any error better.
        if !preview.dryRun, !yes, !forcing.allowDisconnect, isatty(STDIN_FILENO) == 1, isatty(STDOUT_FILENO) == 1,
            let plan = try? await edit([("dryRun", "true"), ("impact", "false")]), let ports = plan.disconnects,
            plan.isProtected != true
        {
            try confirm(
                "This disconnects \(ports.prefix(5).joined(separator: ", "))\(ports.count > 5 ? " and more" : ""). Continue?",
                false)
        }
        if preview.dryRun || all {
            let plan = try await edit(preview.query + waiting.query)
            try output.show(plan) { Plans.show(plan) }
            return try waiting.report(plan.wait)
        }
        let query = waiting.query + forcing.query + (cascade ? [("cascade", "true")] : [])
        let answer: ChangeAnswer = try await client.value(
            "DELETE", "/v1/\(kind.plural)/\(percentEncoded(name))", query: query)
        try output.show(answer) {
            print("\(kind.name) \(name) was deleted, revision \(answer.revision)")
            for dependent in answer.dependents ?? [] { print("  also deleted: \(dependent)") }
            Plans.showDisconnected(answer.disconnects, by: answer.revision)
            if kind.layout == .inTenant {
                note("its networks remain: selvage delete tenant \(name) --all deletes them")
            }
        }
        for line in answer.note?.split(separator: "\n") ?? [] { note(String(line)) }
        try waiting.report(answer.wait)
    }
}

/// `selvage export`.
struct ExportCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "export", abstract: "Export the topology as a manifest.",
        discussion: "    selvage export --tenant shop > shop.yaml")
    @OptionGroup var output: OutputOptions
    @Option(help: "Export only this tenant.") var tenant: String?
    @Flag(help: "Include managed ports, such as those created by plugins, as ordinary ports.") var managed = false
    @Flag(help: "Read the node's local state, which works without a quorum but may be out of date.") var stale = false
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        var query = stale ? [("stale", "true")] : []
        if let tenant { query.append(("tenant", tenant)) }
        if managed { query.append(("managed", "true")) }
        let answer = try await client.call("GET", "/v1/export", query: query)
        let text = String(decoding: answer.body, as: UTF8.self)
        if answer.body.count > ManifestLimits.bytes {
            note(
                "warning: this is too large for selvage apply: use --tenant for each tenant, or selvage cluster snapshot save"
            )
        }
        guard output.format == .json else { return printVerbatim(ManifestWriter.compacting(text), terminator: "") }
        try output.show(YAMLReader.parse(text, file: "export", isBounded: false)) {}
    }
}
