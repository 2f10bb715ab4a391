// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Fields
import Reachability
import Store
import TestSupport
import Testing
import Topology
import Wire

@testable import API

/// A random tenant with containers, declarations, fixed ports, a pool and filters.
private struct RandomShop {
    var random: SeededRandom

    static let ports: [UInt16] = [22, 5432, 8080]
    static let containers = [
        ("web-1", "lan"), ("web-2", "lan"), ("web-3", "dmz"), ("app-1", "dmz"), ("app-2", "dmz"), ("db", "lan"),
    ]
    private static let groups = ["web", "app", "db"]

    mutating func pick<Item>(_ items: [Item]) -> Item { items[Int.random(in: items.indices, using: &random)] }

    private mutating func several(upTo most: Int, _ make: (inout Self) -> String) -> String {
        (0..<pick(Array(0...most))).map { _ in make(&self) }.joined(separator: ", ")
    }

    /// Only `out` rules have the port of the VIP, so that `reach` lists it for no direct connection.
    private mutating func groupRule(isOutbound: Bool = false) -> String {
        let peer = pick(["", "", ", group: web", ", group: app", ", network: 10.0.2.0/24"])
        return "{ protocol: tcp, port: [\(pick(Self.ports)), \(pick(Self.ports + (isOutbound ? [81] : [])))]\(peer) }"
    }

    private mutating func chainRule() -> String {
        let condition = pick([
            "ingressPortGroup: \(pick(Self.groups))", "source: 198.51.100.0/24", "source: 10.0.2.0/24",
            "destination: 10.0.1.0/24",
        ])
        let service = pick(["", ", destinationPort: \(pick(Self.ports))"])
        return "{ protocol: tcp, \(condition)\(service), action: \(pick(["drop", "reject", "accept"])) }"
    }

    private mutating func bridge(_ number: Int, workloads names: [String]) -> String {
        var declarations: [String] = []
        for name in names where pick([true, true, false]) {
            let group = pick([String(name.prefix { $0 != "-" }), String(name.prefix { $0 != "-" }), pick(Self.groups)])
            declarations.append("\"\(name)\": { security: \(pick([group, group, "[\(group), ssh]"])) }")
        }
        let fallback = pick(["", "", "security: \(pick(Self.groups)), "])
        let vm = "vm\(number): { address: 10.0.\(number).200, security: [\(pick(["", "ssh"] + Self.groups))] }"
        return """
            { subnet: 10.0.\(number).0/24, \(fallback)workloads: { \(declarations.joined(separator: ", ")) }, \
            ports: { \(vm.replacing(" }", with: ", host: h1, interface: tap\(number) }")) } }
            """
    }

    mutating func manifest() -> String {
        let groups = Self.groups.map { name in
            let inbound = (name == "web" ? "{ protocol: tcp, port: 8080 }, " : "") + several(upTo: 3) { $0.groupRule() }
            return
                "\(name): { in: [\(inbound)], out: [\(pick([false, false, true]) ? groupRule(isOutbound: true) : "")] }"
        }
        return """
            hosts: { h1: { address: 192.0.2.1 } }
            tenants:
              shop:
                securityGroups: { ssh: { in: [{ protocol: tcp, port: 22 }] }, \(groups.joined(separator: ", ")) }
                chains: { edge: [\(several(upTo: 3) { $0.chainRule() })] }
                pools: { www: { members: [{ group: web, port: 8080 }\(pick(["", ", { address: 10.0.2.200, port: 8080 }"]))] } }
                bridges:
                  lan: \(bridge(1, workloads: ["web-*", "web-2", "db"]))
                  dmz: \(bridge(2, workloads: ["web-*", "app-*", "app-1"]))
                routers:
                  gw:
                    links: [lan, dmz]
                    outside: hosts
                    inbound: edge
                    publish: [{ port: 80, pool: www }]
                    vips: [{ id: www, address: 10.0.9.9, port: 81, pool: www }]
            """
    }

    /// A connection, with the servers that it is meant for.
    mutating func connection(at site: Site) throws -> (attempt: ConnectionAttempt, servers: [PortPath]) {
        let workloads = site.topology.ports.values.filter(\.isOfWorkload).sorted { $0.path < $1.path }
        let client = pick(workloads)
        switch pick([0, 0, 0, 1, 2]) {
        case 0:
            let server = pick(workloads.filter { $0.path != client.path })
            return (
                ConnectionAttempt(from: client, to: server.addresses[0].address, port: pick(Self.ports)), [server.path]
            )
        case 1:
            let vip = try #require(IPAddress("10.0.9.9"))
            return (ConnectionAttempt(from: client, to: vip, port: 81), site.members.filter { $0 != client.path })
        default: return (try ConnectionAttempt(fromOutside: "198.51.100.\(pick([7, 8]))", port: 80), site.members)
        }
    }
}

extension Site {
    fileprivate var members: [PortPath] {
        let addresses = topology.resolved(on: nil) { _ in [] }.pools.values.flatMap(\.members).map(\.address)
        return topology.ports.values.filter { $0.addresses.contains { addresses.contains($0.address) } }.map(\.path)
            .sorted()
    }

    fileprivate func reached(_ connection: (attempt: ConnectionAttempt, servers: [PortPath])) -> [PortPath] {
        connection.servers.filter { reaches($0, at: connection.attempt.port ?? 0, from: connection.attempt.party) }
    }
}

struct ProposalSearchTests {
    private func forEachShop(_ body: (Site, inout RandomShop, _ context: String) async throws -> Void) async throws {
        for seed in SeededRandom.seed..<SeededRandom.seed + UInt64(scaled(60)) {
            var shop = RandomShop(random: SeededRandom(seed: seed))
            let manifest = shop.manifest()
            try await Site.with(manifest) { site in
                for (name, bridge) in RandomShop.containers {
                    try await site.start(name, on: bridge, security: shop.pick([[], [], ["ssh"], ["app"]]))
                }
                try await body(site, &shop, "seed \(seed)\n\(manifest)\n")
            }
        }
    }

    @Test func `a suggestion keeps the observed traffic and the pools, and closes all other ports`() async throws {
        var kept = 0
        try await forEachShop { site, shop, context in
            let connections = try (0..<12).map { _ in try shop.connection(at: site) }.filter {
                !site.reached($0).isEmpty
            }
            let words = shop.pick([
                "web-*", "web-* db", "app-* web-* db", "web-1 web-2 web-3", "db vm1", "app-1 vm2 web-*", "*",
            ])
            let watched = try TrafficEndpoints.subjects(named: words, of: "shop", in: site.topology).flatMap(\.ports)
                .map(\.path)
            let seen = connections.filter { connection in
                site.capture([connection.attempt]).uses.keys.contains(where: watched.contains)
            }
            let (members, reached) = (site.members, seen.map(site.reached))
            let proposal = try await site.suggest(words, seeing: connections.map(\.attempt))
            let comment = Comment(rawValue: "\(context)suggest \(words)\n\(proposal.manifest)")
            try #require(proposal.failures == [], comment)
            try #require(await site.merge(proposal.manifest).status == 200, comment)

            #expect(site.members == members, comment)
            for (connection, before) in zip(seen, reached) {
                #expect(Set(before).isSubset(of: site.reached(connection)), "\(connection.attempt.summary)\n\(comment)")
                kept += 1
            }
            for server in watched {
                let group = try #require(site.topology.ports[server]?.security)
                let peers = watched.filter { site.topology.ports[$0]?.security == group }
                var used = Set(
                    connections.filter { $0.servers.contains(where: peers.contains) }.compactMap(\.attempt.port))
                // A member's own connection to the VIP may come back to it.
                if connections.contains(where: { $0.attempt.port == 81 && peers.contains($0.attempt.client) }),
                    members.contains(server)
                {
                    used.insert(81)
                }
                if !used.isDisjoint(with: [80, 81, 8080]) { used.formUnion([80, 81, 8080]) }
                let allowed = used.map { "tcp \($0)" } + (used.contains(80) ? ["tcp 80-81"] : [])
                #expect(site.services(of: server).isSubset(of: allowed), "\(server)\n\(comment)")
            }
        }
        #expect(kept > scaled(100))
    }

    @Test func `after the proposed rules, a connection reaches each of its servers`() async throws {
        var (opened, withSeveralRules) = (0, 0)
        try await forEachShop { site, shop, context in
            for _ in 0..<4 {
                let connection = try shop.connection(at: site)
                if connection.servers.isEmpty { continue }
                let (members, proposal) = (site.members, await site.allow(connection.attempt))
                let comment = Comment(rawValue: "\(context)\(connection.attempt.summary)\n\(proposal.text)")
                let edits = try #require(proposal.json["edits"], comment)
                try #require(
                    await site.client(.operator).call("POST", "/v1/edits", ["edits": edits]).status == 200, comment)
                #expect(site.reached(connection) == connection.servers, comment)
                #expect(site.members == members, comment)
                if edits.items.count > 0 { opened += 1 }
                if edits.items.count > 1 { withSeveralRules += 1 }
            }
        }
        #expect(opened > scaled(60) && withSeveralRules > scaled(10))
    }
}
