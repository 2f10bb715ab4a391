// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Fields
import Topology

extension GetCommand {
    /// What `get` lists besides objects.
    static let tables = ["workloads", "nodes", "routes", "leases", "vips", "published"]

    /// Lists workloads, routes, leases, VIPs or published ports. Returns false for other kinds.
    func showTable() async throws -> Bool {
        switch kind {
        case "workload", "workloads": try await showWorkloads()
        case "route", "routes":
            try await show("routes", ["ROUTER", "TO", "FROM", "VIA", "PORT", "ORIGIN", "WEIGHT"]) {
                (route: RouteAnswer) in
                [
                    [
                        route.router, route.to,
                        [route.fromGroup.map { "group \($0)" }, route.from].compactMap(\.self).joined(separator: ", "),
                        route.via.joined(separator: ", "), route.port ?? "",
                        route.origin, route.weight?.description ?? "",
                    ]
                ]
            }
        case "lease", "leases":
            try await show("leases", ["BRIDGE", "ADDRESS", "PORT", "LEFT"]) { (lease: StateAnswer.Lease) in
                [
                    [
                        lease.bridge, lease.address, lease.isTaken ? lease.port : "blocked: another device has it",
                        "\(Int(lease.leftSeconds)) s",
                    ]
                ]
            }
        case "vip", "vips":
            // The name is a router's, or else a VIP object's.
            if let name, let vip = try? await Objects.resolve(name, of: VIP.kind, client, tenant: tenant, stale: true),
                (try? await Objects.one(client, Router.kind, vip, [("stale", "true")])) == nil,
                let object = try? await Objects.one(client, VIP.kind, vip, [("stale", "true")])
            {
                try output.show(object) { output.details(VIP.kind, object) }
                return true
            }
            try await show(
                "vips",
                [
                    "ROUTER", "ADDRESS", "SERVICE", "POOL", "MEMBER", "STATE", "HEALTH", "CONNECTIONS", "REASON",
                    "ANNOUNCED BY",
                ]
            ) { (vip: VirtualAnswer) in
                let start = [vip.router, vip.address, "\(vip.protocol) \(vip.ports.joined(separator: ", "))", vip.pool]
                let hosts = vip.announcedBy.map { $0.isEmpty ? "no host" : $0.joined(separator: ", ") } ?? ""
                return vip.members.isEmpty
                    ? [start + ["none", "", "", "", "", hosts]]
                    : vip.members.map {
                        start + [$0.name, $0.state, $0.health, "\($0.connections)", $0.reason ?? "", hosts]
                    }
            }
        case "published":
            try await show("published", ["HOSTS", "ADDRESS", "SERVICE", "TO", "SET BY"], none: "no published ports") {
                (item: PublishedAnswer) in
                let owner: String = item.origin ?? item.vip.map { "VIP \($0)" } ?? item.owner
                let target = item.pool.map { "pool \($0)" } ?? "\(item.workload ?? "") port \(item.targets)"
                return [
                    [
                        item.hosts.isEmpty ? "all" : item.hosts.joined(separator: ", "), item.address ?? "all",
                        "\(item.protocol) \(item.ports)", target, owner,
                    ]
                ]
            }
        default: return false
        }
        return true
    }

    private func showWorkloads() async throws {
        var port: PortPath?
        if let name {
            port = PortPath(try await Objects.resolve(name, of: Port.kind, client, tenant: tenant, stale: true))
        }
        let answer = try await client.workloads(
            ["tenant": tenant, "device": port?.device.description ?? device, "host": host])
        let items = answer.items.filter { port == nil || $0.port == port?.description }
        if items.isEmpty {
            if let port { throw Complaint("\(port): no such workload: see selvage get workloads", ExitStatus.notFound) }
            var filtered = self
            if let device {
                filtered.device = try await Objects.resolve(
                    device, of: Bridge.kind, client, tenant: tenant, stale: true)
            }
            try await filtered.checkFilters()
        }
        try output.show(items) { output.table(items) }
        answer.noteOmittedRows()
    }

    private func show<Item: Codable & Sendable>(
        _ table: String, _ header: [String], none: String? = nil, _ rows: (Item) -> [[String]]
    )
        async throws
    {
        if host != nil { throw Complaint("--host is for ports: all hosts have the same \(table)", ExitStatus.usage) }
        var filtered = self
        filtered.device = name ?? device
        let answer: TableAnswer<Item> = try await client.value(
            "GET", "/v1/\(table)", query: given(["tenant": tenant, "device": filtered.device]))
        if answer.items.isEmpty, filtered.device?.contains("/") != false { try await filtered.checkFilters() }
        try output.show(answer.items) { output.table(header, answer.items.flatMap(rows), none: none ?? "no \(table)") }
        answer.noteOmittedRows()
    }
}

extension TableAnswer {
    fileprivate func noteOmittedRows() {
        if count > items.count { note("\(count - items.count) more not shown: use --tenant or --device") }
    }
}
