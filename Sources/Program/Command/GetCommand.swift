// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Fields
import Topology

/// `selvage get`.
struct GetCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "get", abstract: "List objects of a given kind, or show a single object.",
        discussion: """
            Kinds: \(ObjectKind.all.map(\.plural).joined(separator: ", ")), \(tables.joined(separator: ", ")). \
            Singular forms work too. The workloads table lists the ports of VMs and containers with their state, DHCP \
            leases and security groups.

                selvage get workloads
                selvage get ports --tenant acme
                selvage get port acme/web/vm1 -o yaml
            """)
    @OptionGroup var output: OutputOptions
    @Argument(
        help: "The object kind, such as bridge, router or port.",
        completion: .list(ObjectKind.all.map(\.plural) + tables)) var kind: String
    @Argument(help: "The object: tenant/device/port, tenant/device, or a unique suffix.", completion: .objectNames)
    var name: String?
    @Option(help: "Show only this tenant's objects.", completion: .tenants) var tenant: String?
    @Option(help: "Show only ports of this device.", completion: .devices) var device: String?
    @Option(help: "Show only ports on this host.", completion: .hosts) var host: String?
    @Flag(help: "Read the node's local state, which works without a quorum but may be out of date.") var stale = false
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        if kind == "node" || kind == "nodes" { return try await ClusterCommand.List.show(name, client, output) }
        if try await showTable() { return }
        let kind = try Objects.kind(kind)
        var query = stale ? [("stale", "true")] : []
        if let name {
            // Scripts keep the released exit status 64 for a short name.
            if tenant == nil, terminalWidth() == nil { _ = try Objects.name(name, of: kind) }
            let name = try await Objects.resolve(name, of: kind, client, tenant: tenant, stale: stale)
            let object = try await Objects.one(client, kind, name, query)
            return try output.show(object) { output.details(kind, object) }
        }
        for (key, value) in [("tenant", tenant), ("device", device), ("host", host)] {
            if let value { query.append((key, value)) }
        }
        let all = try await Objects.list(client, kind, query)
        if all.isEmpty { try await checkFilters() }
        try output.show(all) {
            output.table(kind, all)
            if kind == Port.kind, output.width != nil { note("For states, leases and groups: selvage get workloads") }
        }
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
