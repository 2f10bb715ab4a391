// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Fields
import Foundation
import Topology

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
    @Argument(help: "The kind.", completion: .list(ObjectKind.all.map(\.plural) + tables)) var kind: String
    @Argument(help: "The object: tenant/device/port, tenant/device, or a unique end of that.", completion: .objectNames)
    var name: String?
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
    @Argument(help: "The kind.", completion: .objectKinds) var kind: String
    @Argument(help: "The object.", completion: .objectNames) var name: String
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
