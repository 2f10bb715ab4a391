// SPDX-License-Identifier: Apache-2.0
import Fields
import Foundation
import Store
import Testing
import Topology

@Suite struct ExpectationTests {
    private static func manifest(
        _ rule: String = "port: 5432",
        expect: String = "web/vm reaches group db tcp 5432, web cannot reach acme/db/sql tcp 22"
    ) -> String {
        """
        tenants:
          acme:
            securityGroups: { db: { in: [{ id: sql, protocol: tcp, \(rule) }] } }
            bridges:
              web: { subnet: 10.0.1.0/24, ports: { vm: { address: 10.0.1.11/24 } } }
              db: { subnet: 10.0.2.0/24, ports: { sql: { address: 10.0.2.21/24, security: db } } }
            routers: { gw: { links: [{ bridge: web }, { bridge: db }] } }
            expect: [\(expect)]
        """
    }

    @Test func `a change that breaks an expectation is refused with its packet, unless it is forced`() async throws {
        try await Site.with(Self.manifest()) { site in
            let client = site.client(.operator)
            let revision = site.topology.revision
            #expect(
                await site.apply(Self.manifest("port: 5433")).text.contains(
                    "10.0.1.11:40000 > 10.0.2.21:5432 from acme/web/vm is dropped at acme/db/sql"))
            #expect(
                await site.apply(Self.manifest("port: 1-6000")).text.contains(
                    ":22 from acme/web/vm reaches acme/db/sql; group acme/db, rule sql"))
            #expect(
                await site.apply(Self.manifest(expect: "web/mv reaches db")).text.contains(
                    "there is no port acme/web/mv"))
            #expect(await site.apply(Self.manifest(expect: "other/web/vm reaches db")).status == 422)
            #expect(await client.call("DELETE", "/v1/routers/acme/gw?cascade=true").status == 409)
            #expect(
                await client.send("POST", "/v1/apply?dryRun=true", Self.manifest("port: 1")).json["breaches"]?.items
                    .count == 1)
            #expect(site.topology.revision == revision)
            #expect(await client.call("DELETE", "/v1/routers/acme/gw?cascade=true&force=true").status == 200)
            #expect(
                await client.call("PUT", "/v1/bridges/acme/more", [:]).status == 201,
                "what is broken already stops nothing")
        }
    }

    @Test func `a tenant's expectations bind the tenant, but neither operators nor machines`() async throws {
        try await Site.with(Self.manifest(expect: "")) { site in
            let (acme, admin) = (site.client(.tenant("acme")), site.client(.operator))
            #expect(await acme.apply(Self.manifest(expect: "web cannot reach db tcp 22")).status == 200)
            #expect(
                await acme.send(
                    "PUT", "/v1/expectations/acme/default",
                    #"{"expect": ["web cannot reach db tcp 23"], "byTenant": false}"#
                ).status == 200)
            let wide = Self.manifest("port: 1-100", expect: "web cannot reach db tcp 23")
            #expect(await acme.apply(wide).status == 409)
            #expect(await admin.apply(wide).json["breaches"]?.items.count == 1)
            #expect(await admin.apply(Self.manifest(expect: "web cannot reach db tcp 22")).status == 200)
            #expect(await admin.send("PUT", "/v1/ports/acme/db/new", #"{"addresses": ["10.0.2.22/24"]}"#).status == 409)
            #expect(
                await admin.send("PUT", "/v1/ports/acme/db/new", #"{"addresses": ["10.0.2.22/24"], "owner": "cni"}"#)
                    .status == 201)
        }
    }
}
