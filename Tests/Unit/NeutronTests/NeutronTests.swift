// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Manifest
import Neutron
import TestSupport
import Testing
import Topology

/// tempest covers the API's answers. These tests cover what becomes of the resources.
@Suite struct NeutronTests {
    private var topology = Topology()
    private static let collections = [
        "security_groups", "security_group_rules", "networks", "subnets", "routers", "ports", "floatingips",
    ]

    /// Like a node, keeps a change only if the topology is valid afterwards.
    @discardableResult
    private mutating func call(_ method: String, _ path: String, _ body: Value = .null, as project: String? = nil)
        throws -> Value
    {
        var (request, edit) = (NeutronRequest(method, path), TopologyEdit(topology))
        (request.body, request.project) = (body, project)
        let answer = try request.answer(&edit)
        if let problem = edit.topology.problems().first { throw problem }
        topology = edit.topology
        return answer.body?.members.first?.value ?? .null
    }

    private mutating func create(_ kind: String, _ body: Value, as project: String? = nil) throws -> Value {
        try call("POST", "v2.0/\(kind)s", [kind: body], as: project)["id"] ?? .null
    }

    private mutating func status(_ kind: String, _ body: Value, as project: String) -> Int? {
        do { _ = try create(kind, body, as: project) } catch { return (error as? NeutronError)?.status }
        return 201
    }

    /// Makes a collection equal to `items`, and returns the refusals. The mirror changes only resources that are named by id.
    private mutating func mirror(_ collection: String, _ items: Value) throws -> Value {
        let stored = try call("GET", "v2.0/\(collection)").items
        let ids = Value.array((stored + items.items).compactMap { $0["id"] })
        let scope: Value = ["collection": .string(collection), "filter": ["id": ids], "items": items]
        return try call("POST", "mirror", ["scopes": [scope]])
    }

    private var objects: [TopologyObject] {
        topology.keys.filter { $0.tenant != nil && $0.ownName != "closed" }.sorted().compactMap { topology[$0] }
    }

    /// A machine with a floating address behind a router. Returns all resources, in a fixed order.
    private mutating func build() throws -> [(kind: String, id: Value)] {
        var made: [(kind: String, id: Value)] = []
        @discardableResult func add(_ kind: String, _ body: Value) throws -> Value {
            made.append((kind, try create(kind, body)))
            return made[made.count - 1].id
        }
        let (outer, inner) = (try add("network", ["router:external": true]), try add("network", [:]))
        try add("subnet", ["network_id": outer, "cidr": "203.0.113.0/24", "ip_version": "4"])
        let subnet = try add("subnet", ["network_id": inner, "cidr": "10.0.0.0/24", "ip_version": "4"])
        try add("subnet", ["network_id": inner, "cidr": "fd00::/64", "ip_version": "6", "ipv6_ra_mode": "slaac"])
        let router = try add("router", ["external_gateway_info": ["network_id": outer]])
        try call("PUT", "v2.0/routers/\(router.words())/add_router_interface", ["subnet_id": subnet])
        let (group, other) = (try add("security_group", [:]), try add("security_group", [:]))
        try add("security_group_rule", ["security_group_id": group, "direction": "ingress", "remote_group_id": other])
        try add(
            "floatingip",
            ["floating_network_id": outer, "port_id": add("port", ["network_id": inner, "security_groups": [group]])])
        return made
    }

    @Test(arguments: 0..<8)
    mutating func `after random requests, a mirror that is filled in any order has the same objects`(_ round: Int)
        throws
    {
        var random = SeededRandom(seed: SeededRandom.seed &+ UInt64(round))
        let made = try build()
        let values: [Value] =
            made.map(\.id) + [
                .null, true, false, [], [:], "0.0.0.0/0", "255.255.255.255", "::", "10.0.0.77", "02:00:00:00:00:01",
                .integer(.max),
            ]
        for _ in 0..<80 {
            let (kind, id) = made[Int.random(in: made.indices, using: &random)]
            let path = "v2.0/\(kind)s/\(id.words())"
            guard let key = try? call("GET", path).members.randomElement(using: &random)?.key else { continue }
            let change: Value = [kind: [key: values.randomElement(using: &random) ?? .null]]
            _ = try? call(Int.random(in: 0..<20, using: &random) == 0 ? "DELETE" : "PUT", path, change)
        }
        var copy = NeutronTests()
        let note: Comment = "seed \(SeededRandom.seed)"
        for collection in Self.collections.shuffled(using: &random) {
            #expect(try copy.mirror(collection, call("GET", "v2.0/\(collection)")) == [:], note)
        }
        #expect(copy.objects == objects, note)
        for collection in Self.collections.shuffled(using: &random) {
            #expect(try copy.mirror(collection, []) == [:], note)
        }
        #expect(copy.objects.isEmpty, note)
    }

    @Test mutating func `one bad resource doesn't hold up a mirror`() throws {
        let ids = (1...5).map { Value.string("7f7e8a30-1111-4222-8333-00000000000\($0)") }
        let refused = try mirror(
            "networks", .array(ids.map { ["id": $0, "provider:physical_network": $0 == ids[2] ? "no/bridge" : .null] }))
        #expect(refused.members.map(\.name) == [ids[2]] && topology.bridges.count == 4)
        #expect(status("network", [:], as: "a") == 409)
    }

    @Test mutating func `a project can't enter or spoof another's network`() throws {
        let (own, shared) = (try create("network", [:], as: "a"), try create("network", ["shared": true]))
        _ = try create("subnet", ["network_id": shared, "cidr": "10.0.0.0/24", "ip_version": "4"])
        #expect(status("port", ["network_id": own], as: "b") == 404)
        #expect(status("network", ["shared": true], as: "b") == 403)
        let spoofs: [Value] = [
            ["port_security_enabled": false], ["allowed_address_pairs": [["ip_address": "10.0.0.1"]]],
            ["fixed_ips": [["ip_address": "10.0.0.1"]]],
        ]
        for spoof in spoofs { #expect(status("port", spoof.merging(["network_id": shared]), as: "admin") == 403) }
        _ = try create("port", ["network_id": shared, "fixed_ips": []], as: "b")
        #expect(topology.ports.values.map(\.isEnabled) == [false])
    }

    @Test mutating func `filters and conditions hold, or are refused`() throws {
        let ids = try ["b", "a", "c"].map { try create("network", ["name": $0]) }
        var edit = TopologyEdit(topology)
        func names(_ query: [String: [String]]) throws -> String? {
            var request = NeutronRequest("GET", "v2.0/networks")
            request.query = query
            return try request.answer(&edit).body?["networks"]?.items.compactMap { $0["name"]?.text }.joined()
        }
        #expect(try names(["sort_key": ["name"], "sort_dir": ["desc"], "name": ["a", "c"]]) == "ca")
        #expect(try names(["sort_key": ["name"], "marker": [ids[1].words()]]) == "bc")
        #expect(throws: NeutronError.self) { try names(["nmae": ["a"]]) }
        var request = NeutronRequest("DELETE", "v2.0/networks/\(ids[0].words())")
        request.conditions = ["revision_number=2"]
        let refusal = #expect(throws: NeutronError.self) { try request.answer(&edit) }
        #expect(refusal?.status == 412)
        request.conditions = ["revision_number=1"]
        #expect(try request.answer(&edit).status == 204)
    }

    @Test mutating func `a network's MTU reaches DHCP and advertisements, and a router may have the first address`()
        throws
    {
        #expect(status("network", ["mtu": "1501"], as: "a") == 400)
        let network = try create("network", ["mtu": "1300"])
        _ = try create("subnet", ["network_id": network, "cidr": "10.0.0.0/24", "ip_version": "4"])
        let subnet = try create(
            "subnet", ["network_id": network, "cidr": "fd00:7::/64", "ip_version": "6", "gateway_ip": "fd00:7::"])
        let router = try create("router", [:])
        try call("PUT", "v2.0/routers/\(router.words())/add_router_interface", ["subnet_id": subnet])
        let bridge = try #require(topology.bridges.values.first)
        #expect(bridge.dhcp.compactMap(\.mtu) + bridge.advertised.compactMap(\.mtu) == [1300, 1300])
        #expect(topology.ports.values.flatMap(\.addresses).map { "\($0)" } == ["fd00:7::/64"])
    }

    @Test mutating func `an export can be applied, and leaves the resources alone`() throws {
        _ = try build()
        let manifest = try ManifestReader.read(
            ManifestWriter.write(topology), file: "m", known: topology, deletes: true)
        #expect(Plan(from: topology, to: manifest.topology, tenants: manifest.tenants, others: []).isEmpty)
    }
}
