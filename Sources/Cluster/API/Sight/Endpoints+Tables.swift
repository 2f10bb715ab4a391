// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Endpoints
import Fabric
import Fields
import FlowState
import Store
import Topology
import Wire

/// Endpoints for tables that are parts of objects, or learned. Every node has them whole.
struct TableEndpoints {
    let node: any NodeInterface

    static let mostRows = 10_000

    var all: [Endpoint] {
        [
            table("routes", "Routing tables, including learned routes.") { node, isMeant in
                let topology = node.replica.state.topology
                let learned = Dictionary(grouping: node.agent.state.allRoutes, by: \.key.port)
                return Self.routers(topology, isMeant).flatMap { Self.routes(of: $0, in: topology, learned) }
            },
            table("leases", "The addresses that DHCP has leased.") { StateAnswer.Lease.all($0.agent, on: $1) },
            table("vips", "VIPs, with the health of their pool members.") { node, isMeant in
                Self.routers(node.replica.state.topology, isMeant).flatMap { Self.virtualAddresses(of: $0, node) }
            },
            table("published", "Published ports of routers and containers.") {
                Self.published(in: $0.replica.state.topology, $1)
            },
        ]
    }

    private func table<Item: Codable & Sendable>(
        _ name: String, _ summary: String,
        _ rows: @escaping @Sendable (any ReportSource, (DevicePath) -> Bool) -> [Item]
    ) -> Endpoint {
        .typed(
            .get, "/v1/\(name)", id: "list-\(name)", summary,
            [.tenant, .query("device", .string(), "Only those of this `tenant/device`.")]
        ) { [node] call in
            let (tenant, device) = (try call.tenant, call.query["device"])
            return try await node.search(for: call.caller) {
                let all = rows(node.reports) { $0.matches(tenant: tenant, device: device) }
                return TableAnswer(items: Array(all.prefix(Self.mostRows)), count: all.count)
            }
        }
    }

    private static func routers(_ topology: Topology, _ isMeant: (DevicePath) -> Bool) -> [Router] {
        topology.routers.values.filter { isMeant($0.path) }.sorted { $0.path < $1.path }
    }

    private static func routes(
        of router: Router, in topology: Topology, _ learned: [Tag: [(key: RouteKey, route: UplinkRoute)]]
    ) -> [RouteAnswer] {
        let name = "\(router.path)"
        let ports = topology.ports(of: router.path).filter { !$0.isMonitor }
        var rows = ports.flatMap { port in
            port.addresses.map {
                RouteAnswer(router: name, to: "\($0.network)", port: port.path.name, origin: "connected")
            }
        }
        for route in router.routes {
            var row = RouteAnswer(
                router: name, to: "\(route.destination)", from: route.source?.description, origin: "static",
                weight: UInt32(route.weight))
            row.fromGroup = route.group
            switch route.nextHop {
            case .gateway(let address, let port):
                row.via = ["\(address)"]
                row.port = (port ?? ports.first { $0.addresses.contains { $0.network.contains(address) } }?.path)?.name
            case .port(let port): row.port = port.name
            case .blackhole: row.via = ["blackhole"]
            case .reject: row.via = ["reject"]
            }
            rows.append(row)
        }
        if router.outside == .hosts {
            rows += Transit.families.map {
                RouteAnswer(router: name, to: "\(Prefix.all($0))", via: ["hosts"], origin: "outside")
            }
        }
        for port in ports {
            rows += (learned[.port(port.path)] ?? []).sorted { $0.key.prefix < $1.key.prefix }.map { key, route in
                RouteAnswer(
                    router: name, to: "\(key.prefix)", via: route.gateways.map(\.description), port: port.path.name,
                    origin: "learned", weight: route.metric)
            }
        }
        return rows
    }

    private static func published(in topology: Topology, _ isMeant: (DevicePath) -> Bool) -> [PublishedAnswer] {
        let all =
            routers(topology, isMeant).flatMap(topology.frontends)
            + topology.containerFrontends.filter { isMeant($0.device) }
        return all.compactMap { frontend in
            guard let hosts = frontend.hosts else { return nil }
            var address = frontend.address
            // One row stands for the hosts' addresses in both families.
            if frontend.isAtAllAddresses,
                frontend.vip.flatMap({ topology.vips[$0] })?.addresses.count(where: \.isUnspecified) == 2,
                address.take()?.family == .ipv6
            {
                return nil
            }
            var row = PublishedAnswer(
                hosts: hosts.sorted(), address: address?.description,
                protocol: IPProtocol.name(of: frontend.ipProtocol),
                ports: "\(frontend.ports[0])", targets: "\(frontend.targets[0])", owner: frontend.owner)
            row.workload = frontend.workload?.description
            row.pool = frontend.pools.last?.description
            row.vip = frontend.vip?.description
            row.origin = frontend.origin
            return row
        }
    }

    private static func virtualAddresses(of router: Router, _ node: any ReportSource) -> [VirtualAnswer] {
        let topology = node.agent.withCurrentMembers(node.replica.state.topology)
        var answers: [DevicePath: [MemberAnswer]] = [:]
        return topology.frontends(of: router).compactMap { frontend in
            guard let path = frontend.pool else { return nil }
            let vip = frontend.vip.flatMap { topology.vips[$0] }
            let family = vip == nil ? nil : frontend.address?.family
            let known = answers[path] ?? node.members(of: "\(path)")
            answers[path] = known
            let members = zip(topology.pools[path]?.members ?? [], known).filter {
                family == nil || $0.0.address.family == family
            }
            .compactMap { member, answer in
                answer.views.first { $0.router == "\(router.path)" }.map {
                    VirtualAnswer.Member(
                        name: member.name, state: member.state.rawValue, health: $0.health, reason: $0.reason,
                        connections: $0.connections)
                }
            }
            let address = vip != nil && frontend.isAtAllAddresses ? nil : frontend.address
            var row = VirtualAnswer(
                router: "\(router.path)", address: address?.description ?? "hosts",
                protocol: IPProtocol.name(of: frontend.ipProtocol),
                ports: frontend.ports.map(\.description), pool: "\(path)", members: members)
            row.vip = frontend.vip?.description
            row.origin = frontend.origin
            if vip?.isAnnounced == true {
                row.announcedBy = address.map { node.announcers(of: $0, byBGP: router.hostBGP != nil) }
            }
            return row
        }
    }
}

extension DevicePath {
    /// Applies the filters of a table. `device` may omit the tenant.
    func matches(tenant: String?, device: String?) -> Bool {
        [nil, self.tenant].contains(tenant) && [nil, name, description].contains(device)
    }
}
