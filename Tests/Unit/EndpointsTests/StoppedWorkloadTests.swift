// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Fields
import Store
import Testing
import Topology

private let shop = """
    hosts: { h1: { address: 192.0.2.1 } }
    tenants:
      shop:
        securityGroups: { db: {}, web: {} }
        bridges: { lan: { subnet: 10.0.1.0/24, workloads: { db: { address: 10.0.1.20, security: db } } } }
        routers: { gw: { links: lan } }
    """

struct StoppedWorkloadTests {
    @Test func `a search finds the declaration that reserves an address, until its workload runs`() async throws {
        try await Site.with(shop) { site in
            func found() async -> [String] {
                let rows =
                    await site.client(.viewer).call("GET", "/v1/search?text=10.0.1.20").json["items"]?.items ?? []
                return rows.map { "\($0["kind"]?.text ?? "") \($0["name"]?.text ?? "")" }
            }
            #expect(await found() == ["declaration shop/lan/db"])
            try await site.start("db")
            #expect(await found() == ["port shop/lan/db"])
        }
    }

    @Test func `an edit of a stopped workload's port names its declaration`() async throws {
        try await Site.with(shop) { site in
            let edit: Value = ["action": "set", "kind": "port", "name": "db", "fields": ["aliases": "pg"]]
            let answer = await site.client(.operator).call("POST", "/v1/edits", ["edits": [edit]])
            #expect(answer.status == 404 && answer.text.contains("is declared on shop"), "\(answer.text)")
        }
    }

    @Test func `renaming a group warns only if a runtime names it`() async throws {
        try await Site.with(shop) { site in
            try await site.start("db")
            try await site.start("www", security: ["web"])
            for (group, warns) in [("db", false), ("web", true)] {
                let edit: Value = [
                    "action": "rename", "kind": "security-group", "name": .string(group), "to": .string(group + "2"),
                ]
                let answer = await site.client(.operator).call("POST", "/v1/edits", ["edits": [edit]])
                #expect(
                    answer.status == 200 && answer.text.contains("network configuration") == warns, "\(answer.text)")
            }
        }
    }
}
