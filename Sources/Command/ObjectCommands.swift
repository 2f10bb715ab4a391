// SPDX-License-Identifier: Apache-2.0
import API
import ArgumentParser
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
        throw ExitCode(ExitStatus.failed)
    }

    private func note(_ text: String) { FileHandle.standardError.write(Data((text + "\n").utf8)) }
}

/// `selvage apply`.
struct ApplyCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "apply", abstract: "Update tenants to match a manifest.",
        discussion: """
            Devices and ports of the tenants in the manifest are updated to match it; other tenants stay as they are, and
            so do hosts and zones that it does not name. The change is atomic. Applying it again changes nothing.

              selvage apply network.yaml --dry-run
              selvage apply network.yaml --wait

            \(ExitStatus.help)
            """)
    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var waiting: WaitOptions
    @Argument(help: "The manifest; \"-\" reads it from standard input.") var file: String
    @Flag(help: "Show the changes without applying them.") var dryRun = false
    @Flag(help: "Keep devices and ports that the manifest omits.") var keep = false

    func perform() async throws {
        let plan = try await Plans.ask(client, file, dryRun: dryRun, keep: keep, waiting.query)
        try output.show(plan) { Plans.show(plan) }
        try waiting.report(plan.wait)
    }
}

/// `selvage diff`.
struct DiffCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "diff", abstract: "Show the changes that a manifest would make.",
        discussion: "Exit status 0 when nothing would change, 1 when something would.")
    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions
    @Argument(help: "The manifest; \"-\" reads it from standard input.") var file: String
    @Flag(help: "Keep devices and ports that the manifest omits.") var keep = false

    func perform() async throws {
        let plan = try await Plans.ask(client, file, dryRun: true, keep: keep, [])
        try output.show(plan) { Plans.show(plan) }
        if !plan.items.isEmpty { throw ExitCode(1) }
    }
}

/// `selvage get`.
struct GetCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "get", abstract: "List objects of a kind, or show one.",
        discussion: """
            Kinds: \(ObjectKind.all.map(\.plural).joined(separator: ", ")) (or in the singular), and nodes.

              selvage get ports --tenant acme
              selvage get port acme/web/vm1 -o yaml
            """)
    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions
    @Argument(help: "The kind.") var kind: String
    @Argument(help: "The object, as tenant/device/port, tenant/device or a name.") var name: String?
    @Option(help: "Only this tenant's objects.") var tenant: String?
    @Option(help: "Only ports of this device.") var device: String?
    @Option(help: "Only ports on this host.") var host: String?
    @Flag(help: "Read the node's local state: works without a quorum.") var stale = false

    func perform() async throws {
        if kind == "node" || kind == "nodes" {
            var list = try ClusterCommand.List.parse([])
            list.client = client
            list.output = output
            return try await list.perform()
        }
        let kind = try Objects.kind(kind)
        var query = stale ? [("stale", "true")] : []
        if let name {
            let object = try await Objects.one(client, kind, name, query)
            return try output.showJSON(object) { Objects.table(kind, [object]) }
        }
        for (key, value) in [("tenant", tenant), ("device", device), ("host", host)] {
            if let value { query.append((key, value)) }
        }
        let all = try await Objects.list(client, kind, query)
        try output.showJSON(all) {
            if all.isEmpty { return note("no \(kind.plural)") }
            Objects.table(kind, all)
        }
    }
}

/// `selvage describe`.
struct DescribeCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "describe", abstract: "Show one object and its related objects.")
    @OptionGroup var client: ClientOptions
    @Argument(help: "The kind.") var kind: String
    @Argument(help: "The object.") var name: String
    @Flag(help: "Read the node's local state.") var stale = false

    func perform() async throws {
        let kind = try Objects.kind(kind)
        let query = stale ? [("stale", "true")] : []
        let object = try await Objects.one(client, kind, name, query)
        print(YAMLText.write(object), terminator: "")
        // Ports can be listed by the device or the host that they are on.
        let filter = kind.layout == .devices ? "device" : kind.name
        for part in ObjectKind.all where part.naming == .ofDevice && ["device", "host"].contains(filter) {
            let parts = try await Objects.list(client, part, query + [(filter, name)])
            print("\(part.plural)\(filter == "host" ? " on it" : ""): \(parts.isEmpty ? "none" : "")")
            if !parts.isEmpty { Objects.table(part, parts) }
        }
    }
}

/// `selvage delete`.
struct DeleteCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Delete an object.", discussion: ExitStatus.help)
    @OptionGroup var client: ClientOptions
    @OptionGroup var waiting: WaitOptions
    @Argument(help: "The kind.") var kind: String
    @Argument(help: "The object.") var name: String
    @Flag(help: "Also delete dependent objects: ports, and the other ends of links.") var cascade = false

    func perform() async throws {
        let kind = try Objects.kind(kind)
        let query = waiting.query + (cascade ? [("cascade", "true")] : [])
        let answer: ChangeAnswer = try await client.value(
            "DELETE", "/v1/\(kind.plural)/\(percentEncoded(try Objects.name(name, of: kind)))", query: query)
        print("\(kind.name) \(name) is gone, revision \(answer.revision)")
        try waiting.report(answer.wait)
    }
}

/// `selvage export`.
struct ExportCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "export", abstract: "Print the topology as a manifest that recreates it.")
    @OptionGroup var client: ClientOptions
    @Option(help: "Only this tenant's devices.") var tenant: String?
    @Flag(help: "Include ports with an owner, as ordinary ports.") var managed = false
    @Flag(help: "Read the node's local state.") var stale = false

    func perform() async throws {
        var query = stale ? [("stale", "true")] : []
        if let tenant { query.append(("tenant", tenant)) }
        if managed { query.append(("managed", "true")) }
        let answer = try await client.call("GET", "/v1/export", query: query)
        print(String(decoding: answer.body, as: UTF8.self), terminator: "")
    }
}

/// `selvage watch`.
struct WatchCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "watch", abstract: "Print changes as they happen.",
        discussion:
            "Exit status 4 when changes after --revision are not known any more: read everything again, then watch from there."
    )
    @OptionGroup var client: ClientOptions
    @Option(help: "Start after this revision. Default: the current one.") var revision: UInt64?
    @Option(help: "Only objects of this kind.") var kind: String?
    @Option(help: "Only this tenant's objects.") var tenant: String?
    @Option(name: .shortAndLong, help: "Output format: table or json (one object a line).") var output = OutputFormat
        .table

    func perform() async throws {
        var query: [(String, String)] = []
        if let revision { query.append(("revision", "\(revision)")) }
        if let kind { query.append(("kind", try Objects.kind(kind).name)) }
        if let tenant { query.append(("tenant", tenant)) }
        var text = ""
        for try await part in try client.clients()[0].stream("GET", "/v1/watch", query: query) {
            switch part {
            case .head(let status, let headers):
                guard status == 200 else {
                    throw APIClient.refusal(.init(status: status, headers: headers, body: []))
                }
            case .body(let bytes):
                text += String(decoding: bytes, as: UTF8.self)
                while let end = text.range(of: "\n\n") {
                    try show(String(text[..<end.lowerBound]))
                    text = String(text[end.upperBound...])
                }
            }
        }
    }

    private func show(_ event: String) throws {
        var fields: [String: String] = [:]
        for line in event.split(separator: "\n") {
            let parts = line.split(separator: ":", maxSplits: 1)
            if parts.count == 2 { fields[String(parts[0])] = parts[1].trimmingCharacters(in: .whitespaces) }
        }
        let data = fields["data"] ?? "{}"
        switch fields["event"] {
        case "compacted":
            FileHandle.standardError.write(
                Data("changes after revision \(revision ?? 0) are not known any more: read everything again\n".utf8))
            throw ExitCode(ExitStatus.conflict)
        case "put", "delete":
            if output == .json { return say(data) }
            let object = try JSONSerialization.jsonObject(with: Data(data.utf8)) as? [String: Any] ?? [:]
            let sign = fields["event"] == "put" ? "~" : "-"
            // Nodes of version 0.2 send the revision only as the event's id.
            let revision = object["revision"].map { "\($0)" } ?? fields["id"] ?? "?"
            say("\(revision)  \(sign) \(object["kind"] ?? "") \(object["name"] ?? "")")
        default: break
        }
    }

    /// Writes a line unbuffered, even to a pipe or file.
    private func say(_ line: String) { FileHandle.standardOutput.write(Data((line + "\n").utf8)) }
}

/// Objects as JSON, for printing.
enum Objects {
    static func kind(_ word: String) throws -> ObjectKind {
        guard let kind = ObjectKind.all.first(where: { $0.name == word || $0.plural == word }) else {
            throw Complaint(
                "\(word): no such kind; there are \(ObjectKind.all.map(\.plural).joined(separator: ", ")) and nodes",
                ExitStatus.usage)
        }
        return kind
    }

    /// Validates a name for a kind of object.
    static func name(_ text: String, of kind: ObjectKind) throws -> String {
        if ObjectKey(kind, text) != nil { return text }
        let form =
            switch kind.naming {
            case .ofTenant: "tenant/\(kind.name)"
            case .ofDevice: "tenant/device/port"
            case .plain: "its name alone"
            }
        throw Complaint("\(text): not the name of a \(kind.name): write \(form)", ExitStatus.usage)
    }

    static func one(
        _ client: ClientOptions, _ kind: ObjectKind, _ name: String, _ query: [(String, String)]
    ) async throws -> [String: Any] {
        let body = try await client.call(
            "GET", "/v1/\(kind.plural)/\(percentEncoded(try Objects.name(name, of: kind)))", query: query
        ).body
        return try JSONSerialization.jsonObject(with: Data(body)) as? [String: Any] ?? [:]
    }

    static func list(
        _ client: ClientOptions, _ kind: ObjectKind, _ query: [(String, String)]
    ) async throws -> [[String: Any]] {
        var all: [[String: Any]] = []
        var after: String?
        repeat {
            let sent = query + [("limit", "5000")] + (after.map { [("after", $0)] } ?? [])
            let body = try await client.call("GET", "/v1/\(kind.plural)", query: sent).body
            let page = try JSONSerialization.jsonObject(with: Data(body)) as? [String: Any] ?? [:]
            all += page["items"] as? [[String: Any]] ?? []
            after = page["next"] as? String
        } while after != nil
        return all
    }
}
