// SPDX-License-Identifier: Apache-2.0
import Fabric
import TestSupport
import Testing
import Topology
import Wire

@Suite struct ServerTableTests {
    private static let manifest = """
        tenants:
          t:
            bridges:
              a: { subnet: [10.0.1.0/24, "fd00:1::/64"] }
              b: { subnet: 10.0.2.0/24 }
            pools: { p0: {}, p1: {}, p2: {} }
            routers:
              r:
                links: [{ bridge: a }, { bridge: b }]
                vips:
                  - { address: 10.96.0.1, port: 80, pool: p0 }
                  - { address: 10.96.0.1, port: 81-200, pool: p0 }
                  - { address: 10.96.0.2, port: 79-82, pool: p1 }
                  - { address: 10.96.0.2, port: 80, protocol: udp, pool: p1 }
                  - { address: "fd00:96::1", port: 80, pool: p2 }
        """
    private let servers = ["10.0.1.10", "10.0.1.11", "10.0.2.10", "fd00:1::10"].map(address)

    @Test func `a change of members compiles no rule, and gives the servers that the topology has`() throws {
        var random = SeededRandom(seed: SeededRandom.seed)
        var topology = try draw(Self.manifest)
        var fabric = Fabric(topology, localHost: "h1")
        let vips = try #require(topology.routers.first).value.translation.virtual
        for round in 0..<scaled(200) {
            let context: Comment = "SELVAGE_SEED=\(SeededRandom.seed), round \(round)"
            let before = fabric
            for path in topology.pools.keys.sorted() where Bool.random(using: &random) {
                let all = servers.flatMap { server in [nil, 80, 8080].map { PoolMember(server, port: $0) } }
                topology.pools[path]?.members = Array(
                    all.shuffled(using: &random).prefix(.random(in: 0...3, using: &random)))
            }
            fabric = Fabric(topology, after: before, TopologyDifference(from: before.topology, to: topology))
            let view = try #require(fabric.tables.policy.translations[0]).pointee
            #expect(view.targets == before.tables.policy.translations[0]?.pointee.targets, context)
            let fresh = Fabric(topology, localHost: "h1")
            for bridge: Int32 in 0...1 {
                #expect(fabric.tables.hairpins[bridge] == fresh.tables.hairpins[bridge], context)
            }
            for server in servers {
                let uses = vips.flatMap { vip in
                    (topology.pools[DevicePath(tenant: "t", name: vip.pool)]?.members ?? [])
                        .filter { $0.address == server }.map { (vip: vip, port: $0.port) }
                }
                #expect(view.redirected.holds(server).isMember == !uses.isEmpty, context)
                for ipProtocol in [IPProtocol.tcp, IPProtocol.udp] {
                    for port: UInt16 in [78, 79, 80, 81, 83, 200, 201, 8080] {
                        let ranges: [PortRange] = uses.filter { $0.vip.ipProtocol == ipProtocol }
                            .flatMap { use in use.port.map { [PortRange($0, $0)] } ?? Array(use.vip.ports) }
                            .filter { $0.contains(port) }
                        let isTarget = ranges.contains { $0.last - $0.first < 64 }
                        #expect(view.serverPorts.contains(server, port, ipProtocol) == !ranges.isEmpty, context)
                        #expect(view.targetPorts.contains(server, port, ipProtocol) == isTarget, context)
                    }
                }
            }
        }
    }
}
