// SPDX-License-Identifier: Apache-2.0
import Fields
import Kubernetes
import Testing
import Topology
import Wire

/// The hints of EndpointSlices. The Node n1 is in the zone west, and n2 in east.
struct HintTests {
    private var cluster: TranslatedCluster

    init() throws {
        cluster = try TranslatedCluster()
        try move("n1", to: "west")
        try move("n2", to: "east")
        try serve("")
    }

    private mutating func move(_ node: String, to zone: String) throws {
        try cluster.set(.node, node, "metadata: { labels: { topology.kubernetes.io/zone: \(zone) } }")
    }

    private mutating func serve(_ settings: String, ports: String = "{ port: 80 }") throws {
        try cluster.set(
            .service, "a/s", "spec: { clusterIPs: [10.96.0.1, 'fd00:96::1'], \(settings) ports: [\(ports)] }")
    }

    private func endpoint(_ address: String, zone: String? = nil, node: String? = nil, isReady: Bool = true) -> String {
        func list(_ name: String?) -> String { name.map { "[{ name: '\($0)' }]" } ?? "[]" }
        return "{ addresses: ['\(address)'], nodeName: n1, conditions: { ready: \(isReady) }, "
            + "hints: { forZones: \(list(zone)), forNodes: \(list(node)) } }"
    }

    private mutating func pool(_ endpoints: String..., named name: String = "s.a_tcp-80") throws -> Pool {
        try cluster.set(
            .slice, "a/s-x",
            "metadata: { labels: { kubernetes.io/service-name: s } }, ports: [{ port: 80 }], "
                + "endpoints: [\(endpoints.joined(separator: ", "))]")
        return try settledPool(name)
    }

    private mutating func settledPool(_ name: String = "s.a_tcp-80") throws -> Pool {
        try cluster.settle()
        return try #require(cluster.topology.pools[DevicePath(tenant: "k", name: name)])
    }

    @Test mutating func `members get their hints, and the pool follows the zones of Nodes`() throws {
        let pool = try pool(
            endpoint("10.244.0.5", zone: "west", node: "n1"), endpoint("10.244.0.6", zone: "east", node: "n2"))
        #expect(
            pool.members.map(\.forZones) == [["west"], ["east"]] && pool.members.map(\.forHosts) == [["n1"], ["n2"]])
        #expect(pool.hostZones == ["n1": "west", "n2": "east"] && cluster.warnings.isEmpty)
        try move("n1", to: "east")
        try move("n2", to: "north")
        #expect(try settledPool().hostZones == ["n1": "east"])
    }

    @Test(arguments: [nil, "not a name"])
    mutating func `one ready endpoint without a hint turns that kind off in its family`(zone: String?) throws {
        let pool = try pool(
            endpoint("10.244.0.5", zone: "west", node: "n1"), endpoint("10.244.0.6", zone: zone, node: "n2"),
            endpoint("fd00::5", zone: "west", node: "n1"), endpoint("fd00::6", zone: "east"),
            endpoint("fd00::7", isReady: false))
        #expect(pool.members.map(\.forZones) == [[], [], ["west"], ["east"], []])
        #expect(pool.members.map(\.forHosts) == [["n1"], ["n2"], [], [], []])
    }

    @Test mutating func `the traffic policy Local overrides hints`() throws {
        try serve("internalTrafficPolicy: Local,")
        let pool = try pool(endpoint("10.244.0.5", zone: "east", node: "n2"), named: "s.a_tcp-80_local")
        #expect(pool.locality == .require && TopologyObject(pool).commandFormat < Pool.preferencesFormat)
    }

    @Test mutating func `hints for the same node are stored with the hosts' zones`() throws {
        try serve("trafficDistribution: PreferSameNode,")
        let stored = try pool(endpoint("10.244.0.5", zone: "west", node: "n1"))
        #expect(stored.members.map(\.forHosts) == [["n1"]] && stored.hostZones == ["n1": "west"])
    }

    @Test mutating func `hints that would exceed a transaction are ignored with a warning`() throws {
        for number in 3...200 { try move("n\(number)", to: "west") }
        try serve("", ports: (1...100).map { "{ port: \($0) }" }.joined(separator: ", "))
        let pool = try pool(endpoint("10.244.0.5", zone: "west"))
        #expect(pool.members.map(\.forZones) == [[]] && pool.hostZones.isEmpty && cluster.warnings.count == 1)
    }
}
