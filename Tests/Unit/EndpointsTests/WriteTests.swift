// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Fabric
import Fields
import Linux
import Store
import Synchronization
import Testing
import Topology
import Wire

@testable import HTTP

@Suite struct WriteTests {
    /// The credential is checked at the head, at the body, and after the state was read. The operator comes in at each.
    @Test(arguments: ["PUT", "PATCH", "DELETE"], 1...3)
    func `a tenant's change never undoes an operator's that overlaps it`(_ method: String, _ moment: Int) async throws {
        try await Site.with(Neighborhood.manifest) { site in
            let admin = site.client(.operator)
            let path = "/v1/bridges/acme/race"
            await admin.call("PUT", path, [:])
            let checks = Atomic(0)
            let acme = site.client(.tenant("acme")) {
                guard checks.add(1, ordering: .relaxed).newValue == moment else { return }
                let status = BlockingPromise<Int>()
                Task.detached { status.put(await admin.call("PATCH", path, ["qos": ["ingress": "10M"]]).status) }
                #expect(status.take() == 200)
            }
            // The tenant's request blocks, so it needs a thread outside of Swift's pool.
            let thread = try SerialThread("tenant")
            defer { thread.finish() }
            let answer = await Task(executorPreference: ThreadExecutor(thread.add)) {
                await acme.call(method, path, method == "DELETE" ? nil : ["enabled": false])
            }.value
            #expect(answer.status == (method == "PATCH" ? 200 : 403), "\(answer.text)")
            #expect(await admin.call("GET", path).json["qos"] != nil)
        }
    }

    @Test func `concurrent changes of one object all succeed, unless they name a revision`() async throws {
        try await Site.with(Neighborhood.manifest) { site in
            let admin = site.client(.operator)
            let revision = site.replica.state.version(
                of: ObjectKey(Chain.kind, DevicePath(tenant: "acme", name: "web")))
            let conditional = await statuses(of: 8) { number in
                await admin.call(
                    "PUT", "/v1/chains/acme/web", ["rules": [["id": .string("r\(number)"), "action": "drop"]]],
                    ifMatch: revision?.modified)
            }
            #expect(conditional == [200] + Array(repeating: 412, count: 7))
            let plain = await statuses(of: 16) {
                await admin.call("PUT", "/v1/chains/acme/web/rules/n\($0)", ["action": "drop"])
            }
            #expect(plain == Array(repeating: 200, count: 16))
            #expect(await admin.call("GET", "/v1/chains/acme/web").json["rules"]?.items.count == 17)
        }
    }

    @Test func `two routers on a bridge can't get one address, not even from an operator`() async throws {
        try await Site.with(Neighborhood.manifest) { site in
            func float(_ address: Value, by role: AccessRole) async -> Site.Answer {
                await site.client(role).call(
                    "PATCH", "/v1/routers/acme/gw", ["floating": [["address": address, "target": "10.0.1.11"]]])
            }
            for taken: Value in ["203.0.113.12", "203.0.113.22"] {
                let answer = await float(taken, by: .operator)
                #expect(answer.status == 422 && answer.text.contains("veiled-beta/veiled-gw"), "\(answer.text)")
            }
            let granted = await float("203.0.113.34", by: .tenant("acme"))
            #expect(granted.status == 422 && !granted.text.contains("veiled"), "\(granted.text)")
            let link = await site.client(.operator).call(
                "PATCH", "/v1/ports/acme/gw/provider-outside", ["addresses": ["203.0.113.22/24"]])
            #expect(link.status == 422, "\(link.text)")
        }
    }

    @Test func `a binding that would cut its host off is refused by every verb, and a stored one isn't`() async throws {
        try await Site.with(Neighborhood.manifest) { site in
            let admin = site.client(.operator)
            let manifest = "tenants: { home: { bridges: { lan: { ports: { h1: { host: h1, interface: eth0 } } } } } }"
            #expect(await admin.send("POST", "/v1/apply?dryRun=true", manifest).status == 422)
            #expect(await admin.apply(manifest).status == 422)
            #expect(await admin.call("PATCH", "/v1/ports/acme/web/vm2", ["interface": "eth0"]).status == 422)
            var port = try #require(PortPath("acme/web/vm2").flatMap { site.topology.ports[$0] })
            port.attachment = .exterior(host: "h1", interface: "eth0")
            try await site.replica.write { $0.put(TopologyObject(port)) }.get()
            #expect(await admin.call("PATCH", "/v1/ports/acme/web/vm2", ["enabled": false]).status == 200)
        }
    }

    @Test func `a tenant can't choose a name that has the tag of another's`() async throws {
        let bridges = ["veiled-beta/cjfaBhnIlPBNJ", "acme/GKCJpnkICLBAB"]
        let ports = ["veiled-beta/veiled-web/daBccnHIJlFnJ", "acme/web/kceiAkPBFioaG"]
        #expect(Set(bridges.compactMap { DevicePath($0) }.map(Wire.Tag.bridge)).count == 1)
        #expect(Set(ports.compactMap { PortPath($0) }.map(Wire.Tag.port)).count == 1)
        try await Site.with(Neighborhood.manifest) { site in
            for (kind, names) in [("bridges", bridges), ("ports", ports)] {
                #expect(await site.client(.operator).call("PUT", "/v1/\(kind)/\(names[0])", [:]).status == 201)
                let answer = await site.client(.tenant("acme")).call("PUT", "/v1/\(kind)/\(names[1])", [:])
                #expect(answer.status == 422 && answer.text.contains("choose another name"), "\(answer.text)")
            }
        }
    }

    @Test func `a tenant can't turn a router with a link to another into a bridge`() async throws {
        try await Site.with(Neighborhood.manifest) { site in
            var operations = [try json(#"{"kind": "router", "name": "acme/gw", "action": "delete"}"#)]
            operations.append(try json(#"{"kind": "bridge", "name": "acme/gw", "action": "put", "bridge": {}}"#))
            for port in site.topology.ports(of: DevicePath(tenant: "acme", name: "gw")) {
                let body: Value = ["peer": .string(port.peer?.description ?? ""), "kind": "bridge"]
                operations.append(["kind": "port", "name": .string("\(port.path)"), "action": "put", "port": body])
            }
            let answer = await site.client(.tenant("acme")).call(
                "POST", "/v1/transactions", ["operations": .array(operations)])
            #expect(answer.status == 403, "\(answer.text)")
        }
    }

    // MARK: - Limits

    @Test func `a manifest may have only the limits of all tenants`() async throws {
        try await Site.with(Neighborhood.manifest) { site in
            let before = site.topology.keys.count
            #expect(await site.apply("tenantLimits: { bridges: 2 }").status == 200)
            #expect(site.topology.limit(.bridges, of: "acme") == 2 && site.topology.keys.count == before)
        }
    }

    @Test func `many ranges of NAT are refused before they take long to check`() async throws {
        try await Site.with("{ tenants: {} }") { site in
            let rules = (0..<1024).map {
                "{ action: snat 10.\($0 / 256).\($0 % 256).0-10.\($0 / 256).\($0 % 256).255 }"
            }
            let routers = [1, 2].map { number in
                "r\(number): { nat: [\(rules.joined(separator: ", "))], links: [{ bridge: b\(number), address: 10.200.0.1/8 }] }"
            }
            let manifest =
                "tenants: { acme: { bridges: { b1: {}, b2: {} }, routers: { \(routers.joined(separator: ", ")) } } }"
            let answer = await site.client(.tenant("acme")).apply(manifest)
            #expect(
                answer.status == 409 && answer.text.contains("too many NAT addresses"), "\(answer.text.prefix(300))")
        }
    }

    @Test(arguments: [
        ("bridges", 2, "bridges/acme/new", "{}"), ("routers", 1, "routers/acme/new", "{}"),
        ("ports", 1, "ports/acme/web/new", "{}"), ("chains", 1, "chains/acme/new", "{}"),
        ("groups", 3, "security-groups/acme/new", "{}"), ("pools", 1, "pools/acme/new", "{}"),
        ("entries", 1, "address-groups/acme/office", #"{"addresses": ["10.0.2.0/24", "10.0.3.1"]}"#),
        (
            "floatingAddresses", 1, "routers/acme/gw",
            #"{"floating": [{"address": "203.0.113.21", "target": "10.0.1.11"}, {"address": "203.0.113.33", "target": "10.0.1.12"}], "vips": [{"address": "10.0.1.80", "ports": ["80"], "pool": "www"}]}"#
        ),
    ])
    func `a limit refuses a tenant's growth, and nothing else`(
        _ limit: String, _ most: Int, _ object: String, _ body: String
    )
        async throws
    {
        try await Site.with(Neighborhood.manifest) { site in
            let (acme, admin) = (site.client(.tenant("acme")), site.client(.operator))
            await admin.call("PUT", "/v1/tenants/acme", ["limits": [limit: .integer(most)]])
            let refused = await acme.send("PUT", "/v1/\(object)", body)
            let name = limit == "floatingAddresses" ? "floatingIPs" : limit
            #expect(refused.status == 409 && refused.text.contains("the limit \(name) is \(most)"), "\(refused.text)")
            #expect(await admin.send("PUT", "/v1/\(object)", body).status < 300)
            // Beyond the limit by now, the tenant may still change and delete what it has.
            #expect(await acme.send("PUT", "/v1/\(object)", body).status == 200)
            #expect(await acme.call("DELETE", "/v1/mirrors/acme/own").status == 200)
        }
    }

    @Test func `routers with health checks and the objects of one change are limited`() async throws {
        try await Site.with(Neighborhood.manifest) { site in
            let acme = site.client(.tenant("acme"))
            func manifest(routers: Int) -> String {
                let list = (0..<routers).map { "r\($0): { vips: [{ address: 10.9.0.1, port: 80, pool: checked }] }" }
                return
                    "tenants: { acme: { pools: { checked: { monitor: tcp } }, routers: { \(list.joined(separator: ", ")) } } }"
            }
            let many = await acme.send("POST", "/v1/apply?keep=true", manifest(routers: 17))
            #expect(many.status == 409 && many.text.contains("healthChecks is 16"), "\(many.text)")
            await site.client(.operator).call("PUT", "/v1/tenants/acme", ["limits": ["objectsPerChange": .integer(3)]])
            #expect(
                await acme.send("POST", "/v1/apply?keep=true", manifest(routers: 3)).text.contains(
                    "objectsPerChange is 3"))
            #expect(await acme.send("POST", "/v1/apply?keep=true", manifest(routers: 2)).status == 200)
        }
    }

    @Test func `concurrent requests don't exceed a limit together`() async throws {
        try await Site.with(Neighborhood.manifest) { site in
            await site.client(.operator).call("PUT", "/v1/tenants/acme", ["limits": ["chains": .integer(4)]])
            let acme = site.client(.tenant("acme"))
            let found = await statuses(of: 12) { await acme.call("PUT", "/v1/chains/acme/c\($0)", [:]) }
            #expect(found == Array(repeating: 201, count: 3) + Array(repeating: 409, count: 9))
        }
    }

    @Test func `a project's floating addresses are limited, unless the cluster has no defaults`() async throws {
        try await Site.with("{ tenantLimits: { floatingAddresses: 2 }, tenants: {} }") { site in
            let (acme, admin) = (site.client(.tenant("acme")), site.client(.operator))
            let made = await admin.call("POST", "/neutron/v2.0/networks", ["network": ["router:external": true]])
            let network = try #require(made.json["network"]?["id"])
            await admin.call(
                "POST", "/neutron/v2.0/subnets",
                ["subnet": ["network_id": network, "cidr": "203.0.113.0/24", "ip_version": "4"]])
            func take(_ count: Int) async -> Site.Answer {
                let items = [Value](repeating: ["floating_network_id": network], count: count)
                return await acme.call("POST", "/neutron/v2.0/floatingips", ["floatingips": .array(items)])
            }
            #expect(await take(3).json["NeutronError"]?["type"] == "OverQuota")
            #expect(await take(2).status == 201)
            #expect(await take(1).status == 409)
            await admin.call("DELETE", "/v1/tenant-defaults/default")
            #expect(await take(1).status == 201)
        }
    }

    /// The statuses of concurrent requests, sorted.
    private func statuses(of count: Int, _ send: @escaping @Sendable (Int) async -> Site.Answer) async -> [Int] {
        await withTaskGroup { group in
            for number in 0..<count { group.addTask { await send(number).status } }
            return await group.reduce(into: []) { $0.append($1) }.sorted()
        }
    }
}
