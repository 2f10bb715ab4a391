// SPDX-License-Identifier: Apache-2.0
import Answers
import Fields
import Topology

/// Objects as JSON, for printing.
enum Objects {
    static func kind(_ word: String) throws -> ObjectKind {
        if word == "node" || word == "nodes" {
            throw Complaint("nodes aren't objects of the topology: see selvage cluster --help", ExitStatus.usage)
        }
        if let term = equivalents[word] ?? equivalents[String(word.dropLast())] {
            throw Complaint("\(word): no such kind; use \(term)", ExitStatus.usage)
        }
        guard let kind = ObjectKind.all.first(where: { $0.name == word || $0.plural == word }) else {
            throw Complaint(
                """
                \(word): no such kind; the kinds are \(ObjectKind.all.map(\.plural).joined(separator: ", ")) and \
                nodes; selvage get also lists workloads, vips and published
                """,
                ExitStatus.usage)
        }
        return kind
    }

    /// Kinds by the names that other products have for them.
    private static let equivalents = [
        "acl": "security-group or chain", "firewall": "security-group or chain", "network": "bridge",
        "subnet": "bridge", "switch": "bridge", "switches": "bridge", "vpc": "tenant", "project": "tenant",
        "lb": "vip or pool", "load-balancer": "vip or pool", "vm": "port, or selvage get workloads",
        "egress-ip": "router; an egress IP expands to a router named egress-NAME",
    ]

    /// Validates a name for a kind of object.
    static func name(_ text: String, of kind: ObjectKind) throws -> String {
        if ObjectKey(kind, text) != nil { return text }
        if let part = text.split(separator: "/").first(where: { !isValidName($0) }) {
            throw Complaint("\(text): \"\(part)\" isn't a valid name: \(nameRule)", ExitStatus.usage)
        }
        let form =
            switch kind.naming {
            case .ofTenant: "tenant/\(kind.name)"
            case .ofDevice: "tenant/device/port"
            case .plain: "its name alone"
            }
        throw Complaint("\(text): not the name of a \(kind.name): use \(form)", ExitStatus.usage)
    }

    /// The query that includes tenants without settings.
    static func all(_ kind: ObjectKind) -> [(String, String)] { kind.layout == .inTenant ? [("all", "true")] : [] }

    static func one(
        _ client: ClientOptions, _ kind: ObjectKind, _ name: String, _ query: [(String, String)]
    ) async throws -> Value {
        try await client.get(
            "/v1/\(kind.plural)/\(percentEncoded(try Objects.name(name, of: kind)))", query + all(kind))
    }

    static func list(
        _ client: ClientOptions, _ kind: ObjectKind, _ query: [(String, String)]
    ) async throws -> [Value] {
        var all: [Value] = []
        var after: String?
        repeat {
            let sent = query + Self.all(kind) + [("limit", "5000")] + (after.map { [("after", $0)] } ?? [])
            let page = try await client.get("/v1/\(kind.plural)", sent)
            all += page["items"]?.items ?? []
            after = page["next"]?.text
        } while after != nil
        return all
    }
}

extension OutputOptions {
    /// Prints objects by the columns that their kind declares.
    func table(_ kind: ObjectKind, _ objects: [Value]) {
        let rows = kind == Port.kind ? objects.map(withoutInternals) : objects
        table([Column("name")] + kind.type.columns + [Column("revision")], of: rows, none: "no \(kind.plural)")
    }

    /// Prints the parts of an object, such as rules or members; the object itself if it has none.
    func details(_ kind: ObjectKind, _ object: Value) {
        guard let (columns, rows) = kind.type.details(of: object), !rows.isEmpty else { return table(kind, [object]) }
        table(columns, of: rows, none: "")
    }

    /// Drops a MAC that no NIC is known to have, and the tunnel key unless the table is wide.
    private func withoutInternals(_ port: Value) -> Value {
        var port = port
        if format != .wide { port["tunnelKey"] = nil }
        let origin = port["macSource"]?.text.flatMap(Port.MACOrigin.init)
        if origin == .suggested || port["kind"] == "bridge" && port["peer"] != nil { port["mac"] = nil }
        return port
    }

    private func table(_ columns: [Column], of rows: [Value], none: String) {
        table(columns.map(\.title), rows.map { row in columns.map { $0.cell(row) } }, none: none)
    }
}
