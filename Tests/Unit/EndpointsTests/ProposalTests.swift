// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Fields
import Reachability
import Store
import Testing
import Topology
import Wire

@testable import API

private let shop = """
    hosts: { h1: { address: 192.0.2.1 } }
    tenants:
      shop:
        securityGroups:
          web: { in: [{ protocol: tcp, port: 8080 }] }
          db: { in: [{ protocol: tcp, port: 5432, group: web }, { protocol: tcp, port: 22 }] }
        bridges:
          lan:
            subnet: 10.0.1.0/24
            workloads: { web-*: { security: web }, db: { address: 10.0.1.20, security: db } }
        pools: { www: { members: [{ group: web, port: 8080 }] } }
        routers: { gw: { links: lan, outside: hosts, publish: [{ port: 80, pool: www }] } }
    """

struct ProposalTests {
    /// An outside client uses port 80, and `web-1` uses the database.
    private func withShop(_ body: (Site, [ConnectionAttempt]) async throws -> Void) async throws {
        try await Site.with(shop) { site in
            for name in ["web-1", "web-2", "db"] { try await site.start(name) }
            let query = ConnectionAttempt(
                from: try site.port("web-1"), to: try site.port("db").addresses[0].address, port: 5432)
            try await body(site, [try ConnectionAttempt(fromOutside: "198.51.100.7", port: 80), query])
        }
    }

    @Test(arguments: ["web-*", "group:web", "db", "web-* db", "web-1 web-2 db", "web-2"])
    func `the observed traffic passes after a suggestion`(words: String) async throws {
        try await withShop { site, traffic in
            let proposal = try await site.suggest(words, seeing: traffic)
            try #require(proposal.failures == [])
            try #require(await site.merge(proposal.manifest).status == 200)
            // A workload that got no connection admits none.
            for name in words == "web-2" ? ["web-1"] : ["web-1", "web-2"] {
                #expect(try site.reaches(site.port(name).path, at: 80, from: traffic[0].party), "\(proposal.manifest)")
            }
            #expect(try site.reaches(site.port("db").path, at: 5432, from: traffic[1].party))
        }
    }

    @Test func `a suggestion takes a workload out of its old group`() async throws {
        try await withShop { site, traffic in
            let proposal = try await site.suggest("db", seeing: traffic)
            #expect(proposal.effects.contains { $0.hasPrefix("Closes") && $0.contains("tcp 22") })
            try #require(await site.merge(proposal.manifest).status == 200)
            let db = try site.port("db")
            #expect(db.security == ["db-observed"])
            #expect(site.services(of: db.path) == ["tcp 5432"])
            #expect(site.topology.bridges[db.path.device]?.declaredAddresses.map(\.description) == ["10.0.1.20"])
        }
    }

    @Test(arguments: ["web-*", "group:web"])
    func `a later workload gets the suggested group, and the restriction is named`(words: String) async throws {
        try await withShop { site, traffic in
            let proposal = try await site.suggest(words, seeing: traffic)
            #expect(proposal.caveats.contains { $0.contains("tcp 8080 only the outside clients that were seen") })
            try #require(await site.merge(proposal.manifest).status == 200)
            try await site.start("web-3")
            #expect(try site.port("web-3").security == ["web-observed"])
            #expect(try site.reaches(site.port("web-3").path, at: 80, from: traffic[0].party))
        }
    }

    @Test(arguments: [
        ("expect: [group web reaches db tcp 22]", "group web-observed reaches db tcp 22"),
        ("chains: { odd: [{ notIngressPortGroup: web, action: drop }] }", "negated"),
    ])
    func `a suggestion that fails its check has no manifest`(addition: String, reason: String) async throws {
        try await withShop { site, traffic in
            try #require(await site.merge("tenants: { shop: { \(addition) } }").status == 200)
            let proposal = try await site.suggest("web-*", seeing: traffic)
            #expect(proposal.manifest == "")
            #expect(proposal.failures.contains { $0.contains(reason) }, "\(proposal.failures)")
        }
    }

    @Test func `the check finds cut connections and emptied pools`() async throws {
        try await withShop { site, traffic in
            let before = site.topology
            let moved = """
                tenants:
                  shop:
                    securityGroups: { other: { in: [{ protocol: tcp, port: 8080 }] } }
                    bridges: { lan: { workloads: { web-*: { security: { replace: [other] } } } } }
                """
            try #require(await site.merge(moved).status == 200)
            let failures = TrafficCheck(of: "shop", observed: traffic).failures(
                from: before, to: site.topology, viewer: nil)
            #expect(failures.count == 3, "\(failures)")
            #expect(failures.first?.hasPrefix("pool shop/www loses") == true)
        }
    }

    private static let blocking = """
        tenants: { shop: { chains: { edge: [{ source: 198.51.100.0/24, action: drop }] }, routers: { gw: { inbound: edge } } } }
        """

    @Test func `the rule for a dropped client covers the whole pool, also its later members`() async throws {
        try await withShop { site, traffic in
            try #require(await site.merge(Self.blocking).status == 200)
            let proposal = await site.allow(traffic[0], as: .tenant("shop"))
            let edits = try #require(proposal.json["edits"], "\(proposal.text)")
            #expect(edits.items.count == 1)
            #expect(proposal.json["plan"]?["impact"]?["opens"]?.items.isEmpty == false)
            try #require(await site.client(.operator).call("POST", "/v1/edits", ["edits": edits]).status == 200)
            try await site.start("web-3")
            for name in ["web-1", "web-2", "web-3"] {
                #expect(try site.reaches(site.port(name).path, at: 80, from: traffic[0].party))
            }
            let neighbor = try ConnectionAttempt(fromOutside: "198.51.100.8", port: 80)
            #expect(try !site.reaches(site.port("web-1").path, at: 80, from: neighbor.party))
        }
    }

    @Test func `a rule for one member fails the check`() async throws {
        try await withShop { site, traffic in
            try #require(await site.merge(Self.blocking).status == 200)
            let rule: Value = ["destination": .text(try site.port("web-1").addresses[0].address), "action": "accept"]
            let edit: Value = [
                "action": "add", "kind": "chain", "name": "edge", "list": "rules", "before": "1", "items": [rule],
            ]
            let plan = await site.client(.operator).call(
                "POST", "/v1/edits?dryRun=true", ["edits": [edit], "connection": traffic[0].value])
            #expect(plan.json["failures"]?.items.first?.text?.contains("edge") == true, "\(plan.text)")
        }
    }

    @Test func `no rule is proposed where none helps, or to a caller who can't apply it`() async throws {
        try await withShop { site, traffic in
            let unpublished = try ConnectionAttempt(fromOutside: "198.51.100.7", port: 81)
            #expect(await site.allow(unpublished).status == 422)
            for role in [AccessRole.viewer, .tenant("other")] {
                #expect(await site.allow(traffic[0], as: role).status == 403)
            }
        }
    }
}
