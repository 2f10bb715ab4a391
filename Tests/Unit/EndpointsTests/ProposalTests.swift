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

    @Test(arguments: [
        ("{ type: tcp, port: 9000 }", ["tcp 9000"]), ("{ type: ping }", ["icmp 8"]),
        ("{ type: udp }", ["udp 8080", "icmp 8"]),
    ])
    func `health checks pass even if the capture saw none`(check: String, services: [String]) async throws {
        try await withShop { site, traffic in
            try #require(
                await site.merge("tenants: { shop: { pools: { www: { healthCheck: \(check) } } } }").status == 200)
            let proposal = try await site.suggest("web-*", seeing: traffic)
            try #require(await site.merge(proposal.manifest).status == 200)
            let group = try #require(site.topology.securityGroups[DevicePath(tenant: "shop", name: "web-observed")])
            let rules = group.inward.map { $0.value(.manifest) }.filter {
                $0["network"]?.text?.hasPrefix("10.0.1.1") == true
            }
            let found = rules.map { "\($0["protocol"]?.text ?? "") \(($0["port"] ?? $0["icmp"])?.text ?? "")" }
            #expect(Set(found) == Set(services), "\(proposal.manifest)")
        }
    }

    @Test func `a first group allows a workload's further addresses, and is refused for further MACs`() async throws {
        try await withShop { site, traffic in
            try await site.start("vpn")
            let port = try site.port("vpn")
            let own = TrafficProfile.Sender(mac: port.mac, address: port.addresses[0].address)
            let bridged = TrafficProfile.Sender(
                mac: try #require(MACAddress("02:00:00:00:00:09")), address: own.address)
            let routed = try (1...17).map {
                TrafficProfile.Sender(mac: port.mac, address: try #require(IPAddress("10.8.0.\($0)")))
            }
            for (senders, reason) in [([own, bridged], "other MACs"), (routed, "many addresses")] {
                let proposal = try await site.suggest("vpn", seeing: traffic, senders: Set(senders))
                #expect(proposal.manifest == "" && proposal.failures.first?.contains(reason) == true)
            }
            let proposal = try await site.suggest("vpn*", seeing: traffic, senders: [own, routed[0]])
            try #require(await site.merge(proposal.manifest).status == 200, "\(proposal.failures)")
            #expect(try site.port("vpn").allowed.map(\.description) == ["10.8.0.1/32"])
            try await site.start("vpn-2")
            #expect(try site.port("vpn-2").allowed == [] && site.port("vpn-2").security == ["vpn-observed"])
        }
    }

    @Test func `a second suggestion replaces the rules of the first`() async throws {
        try await withShop { site, traffic in
            for seen in [traffic, [traffic[0]]] {
                let proposal = try await site.suggest("web-* db", seeing: seen)
                try #require(proposal.failures == [])
                try #require(await site.merge(proposal.manifest).status == 200, "\(proposal.manifest)")
            }
            #expect(Array(site.topology.securityGroups.values(of: "shop")).count == 4)
            #expect(try site.services(of: site.port("db").path) == [])
            #expect(try site.reaches(site.port("web-2").path, at: 80, from: traffic[0].party))
        }
    }

    @Test func `an expectation about an old group holds for its successor`() async throws {
        try await withShop { site, traffic in
            try #require(
                await site.merge("tenants: { shop: { expect: [group web reaches db tcp 5432] } }").status == 200)
            let proposal = try await site.suggest("web-* db", seeing: traffic)
            try #require(proposal.failures == [])
            #expect(proposal.caveats.contains { $0.hasPrefix("The group web stays") })
            #expect(await site.merge(proposal.manifest).status == 200)
        }
    }

    @Test func `the check finds cut connections and emptied pools`() async throws {
        try await withShop { site, traffic in
            let before = site.topology
            let moved = """
                tenants:
                  shop:
                    securityGroups: { other: { in: [{ protocol: tcp, port: 8080 }] } }
                    bridges: { lan: { workloads: { web-*: { security: { replace: other } } } } }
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
            let mistakes: [(String, Value, String)] = [
                ("port", .integer(70_000), "65535"), ("from", "shop/lan/gone", "gone"),
            ]
            for (key, value, reason) in mistakes {
                let answer = await site.client(.operator).call(
                    "POST", "/v1/allow", ["connection": traffic[1].value.merging([key: value])])
                #expect(answer.status == 422 && answer.text.contains(reason), "\(answer.text)")
            }
            for role in [AccessRole.viewer, .tenant("other")] {
                #expect(await site.allow(traffic[0], as: role).status == 403)
            }
        }
    }
}
