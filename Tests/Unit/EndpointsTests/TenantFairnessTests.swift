// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Fields
import Store
import Testing
import Topology

/// No tenant stops or blinds another, or an operator.
struct TenantFairnessTests {
    private static let manifest = """
        tenantLimits: {}
        tenants:
          provider:
            bridges: { outside: { subnet: 192.0.2.0/24 } }
          acme:
            bridges: { net: { subnet: 10.1.0.0/16, ports: { vm: { address: 10.1.0.11/16, uuid: 7f7e8a30-1111-4222-8333-000000000001 } } } }
            routers: { gw: { links: [{ bridge: net }, { bridge: provider/outside, address: 192.0.2.2/24 }] } }
            mirrors: { audit: { from: net/vm, to: erspan 203.0.113.9 session 7, limit: 1M } }
          beta:
            securityGroups:
              a: { out: [{ protocol: icmp }] }
              b: { in: [{ protocol: icmp }] }
            bridges:
              net: { subnet: 10.2.0.0/24, ports: { a: { address: 10.2.0.11/24, security: a }, b: { address: 10.2.0.12/24, security: b } } }
            routers: { edge: { links: [{ bridge: net }, { bridge: provider/outside, address: 192.0.2.3/24 }] } }
            expect: [net/a reaches net/b, net/a cannot reach net/b tcp 22]
        """

    private func list(_ count: Int, _ item: (Int) -> String) -> String { (0..<count).map(item).joined(separator: ", ") }

    @Test func `jumps that multiply are refused with the limit`() async throws {
        try await Site.with(Self.manifest) { site in
            let chains = list(16) { level in
                "c\(level): [\(list(level < 15 ? 4 : 0) { _ in "{ action: jump c\(level + 1) }" })]"
            }
            let answer = await site.client(.tenant("new")).apply("tenants: { new: { chains: { \(chains) } } }")
            #expect(answer.status == 422 && answer.text.contains("10000000 rules"), "\(answer.text)")
        }
    }

    @Test func `declarations in JSON are counted before they are read`() async throws {
        try await Site.with(Self.manifest) { site in
            // Reading would complain about the names.
            let body = #"{"workloads": [\#(list(2000) { #"{"name": "w \#($0)"}"# })]}"#
            let answer = await site.client(.tenant("beta")).send("PUT", "/v1/bridges/beta/large", body)
            #expect(
                answer.status == 422 && answer.text.contains("more than 1024 entries"), "\(answer.text.prefix(300))")
        }
    }

    @Test func `a viewer's preview has a limit on new objects`() async throws {
        try await Site.with(Self.manifest) { site in
            func preview(ports: Int) async -> Site.Answer {
                let bridge = "{ bridges: { b: { ports: [\(list(ports) { "p\($0)" })] } } }"
                return await site.client(.viewer)
                    .send("POST", "/v1/apply?dryRun=true", "tenants: { x: \(bridge), y: \(bridge) }")
            }
            #expect(await preview(ports: 10).status == 200)
            #expect(await preview(ports: 3000).text.contains("objectsPerChange"))
        }
    }

    @Test func `two concurrent changes can't break an expectation together`() async throws {
        try await Site.with(Self.manifest) { site in
            let (beta, before) = (site.client(.tenant("beta")), site.topology)
            let rules = try json(#"[{"id": "all", "match": {}}]"#)
            for _ in 0..<20 {
                async let first = beta.call("PATCH", "/v1/security-groups/beta/a", ["out": rules]).status
                async let second = beta.call("PATCH", "/v1/security-groups/beta/b", ["in": rules]).status
                let statuses = await [first, second].sorted()
                try #require(statuses == [200, 409])
                try await site.restore(before)
            }
        }
    }

    @Test func `a large neighbor doesn't switch off expectations or reach`() async throws {
        try await Site.with(Self.manifest) { site in
            let members = list(1000) { "10.1.\(1 + $0 / 250).\(1 + $0 % 250)" }
            let vips = list(300) { "{ address: 10.9.0.1, port: \($0 + 1), pool: p }" }
            let large = Self.manifest.replacing(
                "routers: { gw: {",
                with: "pools: { p: { members: [\(members)] } }\n    routers: { gw: { vips: [\(vips)],")
            try #require(await site.apply(large).status == 200)
            let beta = site.client(.tenant("beta"))
            #expect(await beta.call("PATCH", "/v1/ports/beta/net/b", ["enabled": false]).status == 409)
            #expect(await beta.call("GET", "/v1/reach?from=beta/net/a").text.contains("beta/net/b"))
            try #require(
                await site.apply(large.replacing("a reaches net/b", with: "a reaches 10.2.0.12/32")).status == 200)
            #expect(await beta.call("PATCH", "/v1/ports/beta/net/a", ["enabled": false]).status == 409)
        }
    }

    @Test func `long lists count against the storage quota, and stored ones stay`() async throws {
        try await Site.with("tenants: { acme: { limits: { entries: 100 } } }") { site in
            func group(_ ports: Int) -> Value {
                [
                    "in": [
                        [
                            "id": "r",
                            "match": ["protocol": "tcp", "port": .array((0..<ports).map { .integer(2 * $0 + 1) })],
                        ]
                    ]
                ]
            }
            let (acme, path) = (site.client(.tenant("acme")), "/v1/security-groups/acme/")
            #expect(await acme.call("PUT", path + "a", group(10_000)).status == 201)
            #expect(await acme.call("PUT", path + "b", group(10_000)).text.contains("storage quota is 65536 bytes"))
            #expect(await site.client(.operator).call("PUT", path + "b", group(30_000)).status == 201)
            #expect(await acme.call("PUT", path + "b", group(29_000)).status == 200)
            await acme.call("DELETE", path + "b")
            #expect(await acme.call("PUT", path + "c", group(1000)).status == 201)
        }
    }

    @Test func `a manifest with too many objects is refused before it is validated`() async throws {
        try await Site.with(Self.manifest) { site in
            let ports = list(5000) { "p\($0): { address: invalid }" }
            #expect(
                await site.client(.tenant("new")).apply("tenants: { new: { bridges: { b: { ports: { \(ports) } } } } }")
                    .status == 409)
        }
    }

    @Test func `a tenant can't change an operator's mirror or uuid`() async throws {
        try await Site.with(Self.manifest) { site in
            let acme = site.client(.tenant("acme"))
            for patch in [["enabled": false], ["limit": .null], ["from": ["net"]]] as [Value] {
                #expect(await acme.call("PATCH", "/v1/mirrors/acme/audit", patch).status == 403)
            }
            #expect(await acme.call("PATCH", "/v1/ports/acme/net/vm", ["uuid": .null]).status == 403)
        }
    }

    @Test func `an export with a replacement character applies`() async throws {
        try await Site.with(Self.manifest) { site in
            let client = site.client(.operator)
            try #require(
                await client.call("PATCH", "/v1/ports/acme/net/vm", ["sshKeys": ["ssh-ed25519 AAAA j\u{fffd}rg"]])
                    .status == 200)
            #expect(await site.apply(client.call("GET", "/v1/export").text).status == 200)
        }
    }

    @Test func `an expectation that a tenant restores binds only that tenant`() async throws {
        try await Site.with(Self.manifest) { site in
            await site.client(.operator).call("DELETE", "/v1/expectations/beta/default")
            await site.client(.tenant("beta")).call("POST", "/v1/history/\(site.topology.revision)/undo")
            #expect(site.topology.expectations(of: "beta")?.isByTenant == true)
        }
    }

    @Test func `a tenant's later change stops only its own part of a rollback`() async throws {
        try await Site.with("tenants: { other: { bridges: { b: {} } } }") { site in
            _ = await site.client(.operator).send(
                "POST", "/v1/apply?confirm=600",
                "tenants: { acme: { bridges: { b: {} } }, beta: { bridges: { b: {} } } }")
            let (revision, trial) = try #require(site.replica.state.trials.first)
            await site.client(.tenant("acme")).call("PUT", "/v1/ports/acme/b/vm", [:])
            await #expect(throws: APIError.self) { try await site.takeBack(revision, trial) }
            #expect(site.topology.tenants == ["acme", "other"])
            await site.client(.tenant("beta")).call("PUT", "/v1/bridges/beta/b", [:])
            await #expect(throws: APIError.self) { try await site.takeBack(revision, trial) }
            #expect(site.topology.tenants.contains("beta"))
            await site.client(.tenant("beta")).call("DELETE", "/v1/bridges/beta/b")
            await site.client(.tenant("acme")).call("DELETE", "/v1/ports/acme/b/vm")
            try await site.takeBack(revision, trial)
            #expect(site.topology.tenants == ["other"] && site.replica.state.trials.isEmpty)
        }
    }

    @Test func `the watch history keeps few versions of a large object`() async throws {
        try await Site.with(Self.manifest) { site in
            let start = site.topology.revision
            for version in 0..<40 {
                let members = (0..<4000).map { Value.string("fd00:\(version)::\(2 * $0)") }
                await site.client(.operator).call(
                    "PUT", "/v1/address-groups/acme/blocked", ["addresses": .array(members)])
            }
            if case .changes(let kept) = site.replica.history.changes(after: start) {
                Issue.record("\(kept.count) versions")
            }
        }
    }

    @Test func `a tenant's export applies after a source of an operator's mirror was deleted`() async throws {
        try await Site.with(
            "tenants: { acme: { bridges: { n: { ports: { a: {}, b: {} } } }, mirrors: { m: { from: [n/a, n/b], to: gre 203.0.113.9 key 7 } } } }"
        ) { site in
            let acme = site.client(.tenant("acme"))
            try #require(await acme.call("DELETE", "/v1/ports/acme/n/b").status == 200)
            #expect(await acme.apply(acme.call("GET", "/v1/export").text).status == 200)
        }
    }

    @Test func `a tenant's deletion of a container's port is no automatic change`() async throws {
        try await Site.with(Self.manifest) { site in
            let created = await site.client(.operator).call("PUT", "/v1/ports/acme/net/c", ["owner": "cni"])
            try #require(created.status == 201)
            let key = AccessKey(name: "caller", role: .tenant("acme"), secretHash: [1], created: 1, expires: 0)
            try await site.replica.write([.putKey(key)]).get()
            await site.client(.tenant("acme")).call("DELETE", "/v1/ports/acme/net/c")
            #expect(site.replica.state.changeLog[site.topology.revision]?.isAutomatic == false)
        }
    }
}
