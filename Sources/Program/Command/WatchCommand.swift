// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Client
import Fields
import Glibc
import Linux
import NIOCore
import Topology
import Wire

/// `selvage watch`.
struct WatchCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "watch",
        abstract: "Stream topology changes as they happen.",
        discussion: """
            -o wide adds the time and author of each change, and --json also includes the full object.

            Exits with status 4 if the changes after --revision are no longer available. In that case, list the \
            objects again and watch from the current revision.

                selvage watch --tenant acme --kind port
            """
    )
    @Option(help: "Start after this revision. Default: the current one.") var revision: UInt64?
    @Option(help: "Show only objects of this kind.", completion: .objectKinds) var kind: String?
    @Option(help: "Show only this tenant's objects.", completion: .tenants) var tenant: String?
    @OptionGroup var output: OutputOptions
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        var query: [(String, String)] = []
        if let revision { query.append(("revision", "\(revision)")) }
        if let kind { query.append(("kind", try Objects.kind(kind).name)) }
        if let tenant { query.append(("tenant", tenant)) }
        let response = try await client.clients()[0].stream("GET", "/v1/watch", query: query)
        guard response.status == 200 else { throw APIClient.refusal(try await response.collect()) }
        var splitter = ServerSentEventSplitter(maxEventBytes: ClientLimits.bodyBytes)
        try await response.forEachChunk { chunk in
            for event in try splitter.append(Array(buffer: chunk)) { try show(event) }
        }
    }

    private func show(_ event: String) throws {
        var fields: [String: String] = [:]
        for line in event.split(separator: "\n") {
            let parts = line.split(separator: ":", maxSplits: 1)
            if parts.count == 2 { fields[String(parts[0])] = parts[1].trimmed }
        }
        let data = fields["data"] ?? "{}"
        switch fields["event"] {
        case "compacted":
            note("changes after revision \(revision ?? 0) are no longer available: list the objects again")
            throw ExitCode(ExitStatus.conflict)
        case "unauthorized":
            throw Complaint(
                "the watch ended: the key or certificate is no longer valid", remedy: "ask an operator for a new one")
        case "put", "delete":
            if output.format == .json { return try say(data) }
            let object = try Value(json: Array(data.utf8))
            if output.format == .yaml { return try say((["---"] + object.yamlLines).joined(separator: "\n")) }
            let sign = fields["event"] == "put" ? "~" : "-"
            let revision = object["revision"]?.text ?? "?"
            let change = "\(revision)  \(sign) \(object["kind"]?.text ?? "") \(object["name"]?.text ?? "")"
            // Scripts read the short line.
            let details = output.format == .wide ? [object["time"]?.text, object["caller"]?.text] : []
            try say(([change] + details.compactMap(\.self)).joined(separator: "  ").escapingControlCharacters)
        default: break
        }
    }

    /// Writes a line unbuffered, even to a pipe or file.
    private func say(_ line: String) throws {
        try writeAll((line + "\n").utf8, to: STDOUT_FILENO, name: "standard output")
    }
}
