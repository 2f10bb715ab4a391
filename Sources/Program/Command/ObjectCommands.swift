// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Fields
import Foundation
import Manifest
import Topology

/// The `--wait` options that several commands share.
struct WaitOptions: ParsableArguments {
    @Flag(help: "Return when all running nodes have applied the change.") var wait = false
    @Option(help: "Seconds to wait at most.") var waitSeconds = 10

    var query: [(String, String)] { wait ? [("wait", "true"), ("waitSeconds", "\(waitSeconds)")] : [] }

    /// Reports the nodes that haven't applied the change. Throws if a node lags.
    func report(_ answer: WaitAnswer?) throws {
        guard let answer else { return }
        if !answer.unreachable.isEmpty { note("not reachable: \(answer.unreachable.joined(separator: ", "))") }
        if answer.lagging.isEmpty { return }
        note("not done within \(waitSeconds) s on \(answer.lagging.joined(separator: ", "))")
        for (host, reason) in (answer.reasons ?? [:]).sorted(by: <) { note("    \(host): \(reason)") }
        if answer.reasons != nil { note("the switch goes on by itself when that is mended") }
        throw ExitCode(ExitStatus.failed)
    }

}

/// The `--force` of changes.
struct ForceOption: ParsableArguments {
    @Flag(help: "Make the change even if it breaks an expectation.") var force = false

    var query: [(String, String)] { force ? [("force", "true")] : [] }
}

/// `selvage apply`.
struct ApplyCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "apply", abstract: "Update tenants to match a manifest.",
        discussion: """
            Devices and ports of the tenants in the manifest are updated to match it; other tenants stay as they are, and \
            so do hosts and zones that it does not name. The change is atomic. Applying it again changes nothing.

              selvage apply network.yaml --dry-run
              selvage apply network.yaml --wait

            \(ExitStatus.help)
            """)
    @OptionGroup(title: "Connection") var client: ClientOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var waiting: WaitOptions
    @OptionGroup var forcing: ForceOption
    @Argument(help: "The manifest; \"-\" reads it from standard input.") var file: String
    @Flag(help: "Show the changes without applying them.") var dryRun = false
    @Option(help: .init("Take the change back after this time, unless selvage confirm keeps it.", valueName: "seconds"))
    var confirm: Int?
    @Flag(help: "Keep devices and ports that the manifest omits.") var keep = false

    func perform() async throws {
        let plan = try await Plans.ask(
            client, file, dryRun: dryRun, keep: keep, waiting.query + forcing.query + given(["confirm": confirm]))
        try output.show(plan) { Plans.show(plan) }
        try waiting.report(plan.wait)
    }
}

/// `selvage diff`.
struct DiffCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "diff", abstract: "Show the changes that a manifest would make.",
        discussion:
            "Exit status 0 when nothing would change, 1 when something would, 2 for trouble such as mistakes in the file, 5 without a node or quorum."
    )
    @OptionGroup(title: "Connection") var client: ClientOptions
    @OptionGroup var output: OutputOptions
    @Argument(help: "The manifest; \"-\" reads it from standard input.") var file: String
    @Flag(help: "Keep devices and ports that the manifest omits.") var keep = false

    func perform() async throws {
        let plan: PlanAnswer
        do { plan = try await Plans.ask(client, file, dryRun: true, keep: keep, []) } catch
            where ExitStatus.of(error) == ExitStatus.failed
        { throw Complaint("\(error)", ExitStatus.trouble) }
        try output.show(plan) { Plans.show(plan) }
        if !plan.items.isEmpty { throw ExitCode(1) }
    }
}

/// `selvage get`.
struct GetCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "get", abstract: "List objects of a kind, or show one.",
        discussion: """
            Kinds: \(ObjectKind.all.map(\.plural).joined(separator: ", ")) (or in the singular), nodes, routes, leases, vips and published.

              selvage get ports --tenant acme
              selvage get port acme/web/vm1 -o yaml
            """)
    @OptionGroup(title: "Connection") var client: ClientOptions
    @OptionGroup var output: OutputOptions
    @Argument(help: "The kind.") var kind: String
    @Argument(help: "The object, as tenant/device/port, tenant/device or a name.") var name: String?
    @Option(help: "Only this tenant's objects.") var tenant: String?
    @Option(help: "Only ports of this device.") var device: String?
    @Option(help: "Only ports on this host.") var host: String?
    @Flag(help: "Read the node's local state: works without a quorum.") var stale = false

    func perform() async throws {
        if kind == "node" || kind == "nodes" { return try await ClusterCommand.List.show(name, client, output) }
        if try await showTable() { return }
        let kind = try Objects.kind(kind)
        var query = stale ? [("stale", "true")] : []
        if let name {
            let object = try await Objects.one(client, kind, name, query)
            return try output.show(object) { output.details(kind, object) }
        }
        for (key, value) in [("tenant", tenant), ("device", device), ("host", host)] {
            if let value { query.append((key, value)) }
        }
        let all = try await Objects.list(client, kind, query)
        if all.isEmpty { try await checkFilters() }
        try output.show(all) { output.table(kind, all) }
    }

    /// Refuses filters with unknown names: an empty list would hide the typing error.
    func checkFilters() async throws {
        func check(_ option: String, _ name: String?, _ kinds: [ObjectKind]) async throws {
            guard let name else { return }
            for kind in kinds {
                let path = "/v1/\(kind.plural)/\(percentEncoded(name))"
                if try await client.ask({
                    try await $0.send("GET", path, query: [("stale", "true")] + Objects.all(kind))
                }).status != 404 {
                    return
                }
            }
            throw Complaint("--\(option) \(name): there is no such \(option)", ExitStatus.notFound)
        }
        try await check("tenant", tenant, [Objects.kind("tenant")])
        try await check("device", device, ObjectKind.all.filter { $0.layout == .devices })
        try await check("host", host, [Objects.kind("host")])
    }
}

/// `selvage describe`.
struct DescribeCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "describe", abstract: "Show one object and its related objects.")
    @OptionGroup(title: "Connection") var client: ClientOptions
    @OptionGroup var output: OutputOptions
    @Argument(help: "The kind.") var kind: String
    @Argument(help: "The object.") var name: String
    @Flag(help: "Read the node's local state.") var stale = false

    func perform() async throws {
        let isNode = kind == "node" || kind == "nodes"
        let kind = try Objects.kind(isNode ? "host" : kind)
        let query = stale ? [("stale", "true")] : []
        let status = kind.naming == .ofDevice ? try await portStatus() : nil
        let name = status?.port ?? name
        let object = isNode ? try await node() : try await Objects.one(client, kind, name, query)
        // Ports can be listed by the device or the host that they are on.
        let filter = kind.layout == .devices ? "device" : kind.name
        let parts = ObjectKind.all.filter { $0.naming == .ofDevice && ["device", "host"].contains(filter) }
        var whole = object
        if let status { whole["live"] = try Value(json: Array(JSONEncoder().encode(status))) }
        for part in parts {
            whole[part.plural] = .array(try await Objects.list(client, part, query + [(filter, name)]))
        }
        try output.show(whole) {
            for line in object.yamlLines { print(line) }
            if let status { output.details(status) }
            for part in parts {
                let items = whole[part.plural]?.items ?? []
                print("\(part.plural)\(filter == "host" ? " on it" : ""): \(items.isEmpty ? "none" : "")")
                if !items.isEmpty { output.table(part, items) }
            }
        }
    }

    /// `nil` if the node is too old, or lacks the port. The request for the object then tells which.
    private func portStatus() async throws -> PortAnswer? {
        do { return try await client.value("GET", "/v1/port-status", query: [("port", name)]) as PortAnswer } catch let
            refusal as APIRefusal where refusal.status == 404 && PortPath(name) != nil
        { return nil }
    }

    private func node() async throws -> Value {
        let cluster: ClusterAnswer = try await client.value("GET", "/v1/cluster")
        return try Value(json: Array(JSONEncoder().encode(cluster.node(named: name))))
    }
}

/// `selvage delete`.
struct DeleteCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Delete an object.", discussion: ExitStatus.help)
    @OptionGroup(title: "Connection") var client: ClientOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var waiting: WaitOptions
    @OptionGroup var forcing: ForceOption
    @Argument(help: "The kind.") var kind: String
    @Argument(help: "The object.") var name: String
    @Flag(help: "Also delete dependent objects: ports, and the other ends of links.") var cascade = false

    func perform() async throws {
        let kind = try Objects.kind(kind)
        let query = waiting.query + forcing.query + (cascade ? [("cascade", "true")] : [])
        let answer: ChangeAnswer = try await client.value(
            "DELETE", "/v1/\(kind.plural)/\(percentEncoded(try Objects.name(name, of: kind)))", query: query)
        try output.show(answer) {
            print("\(kind.name) \(name) is gone, revision \(answer.revision)")
            for dependent in answer.dependents ?? [] { print("  with it: \(dependent)") }
        }
        try waiting.report(answer.wait)
    }
}

/// `selvage export`.
struct ExportCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "export", abstract: "Print the topology as a manifest that recreates it.")
    @OptionGroup(title: "Connection") var client: ClientOptions
    @OptionGroup var output: OutputOptions
    @Option(help: "Only this tenant's devices.") var tenant: String?
    @Flag(help: "Include ports with an owner, as ordinary ports.") var managed = false
    @Flag(help: "Read the node's local state.") var stale = false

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
        guard output.format == .json else { return printVerbatim(text, terminator: "") }
        try output.show(YAMLReader.parse(text, file: "export", isBounded: false)) {}
    }
}
