// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Fields
import FoundationEssentials
import Topology

/// `selvage describe`.
struct DescribeCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "describe", abstract: "Show the details of an object and its related objects.",
        discussion: """
                selvage describe port vm1
                selvage describe security-group acme/web
            """)
    @OptionGroup var output: OutputOptions
    @Argument(help: "The object kind, such as bridge, router or port.", completion: .objectKinds) var kind: String
    @Argument(help: "The name of the object.", completion: .objectNames) var name: String
    @Flag(help: "Read the node's local state, which works without a quorum but may be out of date.") var stale = false
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let isNode = kind == "node" || kind == "nodes"
        let kind = try Objects.kind(isNode ? "host" : ["workload", "workloads"].contains(kind) ? "port" : kind)
        let query = stale ? [("stale", "true")] : []
        let status = kind.naming == .ofDevice ? try await portStatus() : nil
        let name = isNode ? name : try await Objects.resolve(status?.port ?? name, of: kind, client, stale: stale)
        var object = isNode ? try await node() : try await Objects.one(client, kind, name, query)
        if kind == VIP.kind, let path = DevicePath(name), let hosts = try await announcers(of: path) {
            object["announcedBy"] = hosts
        }
        if kind == SecurityGroup.kind, output.isTable, let path = DevicePath(name) {
            return await SecurityGroupPrinter(client: client, output: output).show(object, at: path)
        }
        // Ports can be listed by the device or the host that they are on.
        let filter = kind.layout == .devices ? "device" : kind.name
        let parts = ObjectKind.all.filter { $0.naming == .ofDevice && ["device", "host"].contains(filter) }
        var whole = object
        if let status { whole["live"] = try Value(json: Array(JSONEncoder().encode(status))) }
        for part in parts {
            whole[part.plural] = .array(try await Objects.list(client, part, query + [(filter, name)]))
        }
        try output.show(whole) {
            for line in (output.format == .wide ? object : Self.readable(object)).yamlLines { print(line) }
            if let status { output.details(status) }
            for part in parts {
                let items = whole[part.plural]?.items ?? []
                print("\(part.plural)\(filter == "host" ? " on it" : ""): \(items.isEmpty ? "none" : "")")
                if !items.isEmpty { output.table(part, items) }
            }
        }
    }

    /// The name comes first, and the cluster's internal numbers are left to `-o wide`.
    private static func readable(_ object: Value) -> Value {
        let members = object.members.filter { !["floodKey", "tunnelKey", "entryPort"].contains($0.key) }
        let first = ["name", "description"].compactMap { key in members.first { $0.key == key } }
        return Value(.object(first + members.filter { !first.contains($0) }))
    }

    /// `nil` if the node lacks the port. The request for the object then reports that.
    private func portStatus() async throws -> PortAnswer? {
        do { return try await client.value("GET", "/v1/port-status", query: [("port", name)]) as PortAnswer } catch let
            refusal as APIRefusal where refusal.status == 404 && PortPath(name) != nil
        { return nil }
    }

    /// The hosts by address; `nil` for a VIP without `announce`.
    private func announcers(of vip: DevicePath) async throws -> Value? {
        let table: TableAnswer<VirtualAnswer> = try await client.value(
            "GET", "/v1/vips", query: [("tenant", vip.tenant)])
        let members = table.items.filter { $0.vip == "\(vip)" }.compactMap { row in
            row.announcedBy.map { Value.Member(row.address, .array($0.map { .string($0) })) }
        }
        return members.isEmpty ? nil : Value(.object(members))
    }

    private func node() async throws -> Value {
        let cluster: ClusterAnswer = try await client.value("GET", "/v1/cluster")
        return try Value(json: Array(JSONEncoder().encode(cluster.node(named: name))))
    }
}
