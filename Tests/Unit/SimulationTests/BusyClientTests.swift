// SPDX-License-Identifier: Apache-2.0
import Agent
import Fabric
import FlowTables
import Simulation
import TestSupport
import Testing
import Topology
import Wire

/// Load balancing for a client whose connections select their pool member by source port.
@Suite struct BusyClientTests {
    private let client = "t/out/client"

    /// The second member's port has no conntrack zone, so its connections take the slow path.
    @Test(arguments: ["round-robin", "maglev"], [IPProtocol.tcp, IPProtocol.udp])
    func `a member on the slow path gets its full share`(algorithm: String, ipProtocol: UInt8) throws {
        let manifest =
            Drawings.threeNetworks + """
                      gw:
                        links: [{ bridge: a, address: 10.0.1.1/24 }, { bridge: out, address: 203.0.113.1/24 }]
                        vips:
                          - { address: 203.0.113.10, protocol: tcp, port: 80, pool: web }
                          - { address: 203.0.113.10, protocol: udp, port: 80, pool: web }
                    pools:
                      web: { algorithm: \(algorithm), members: [{ address: 10.0.1.11 }, { address: 10.0.1.12 }] }
                """
        let topology = try draw(manifest).withClusterKeys
        let host = TestHost(topology: topology, state: TableState())
        var scope = TrackingPlan(host.fabric, bound: topology.ports.keys).scope
        scope.zones[host.fabric.tag(host.port("t/a/two"))] = nil
        let zone = try #require(scope.zones[host.fabric.tag(host.port(client))])
        var simulator = Simulator(fabric: host.fabric, state: host.state, scope: scope)
        simulator.isSenderBusy = true

        var shares: [String: Int] = [:]
        for source in UInt16(40_000)..<40_200 {
            let frame = host.packet(ipProtocol, client, "203.0.113.99", source, "203.0.113.10", 80, via: "t/gw/out")
            let verdict = host.sendUnmatched(frame, at: client, zone: zone, by: &simulator)
            guard case .local(let port)? = verdict.outputs.first?.destination else { continue }
            shares["\(host.fabric.path(port)) \(verdict.tracking == nil ? "slow" : "fast")", default: 0] += 1
        }
        #expect(shares == ["t/a/one fast": 100, "t/a/two slow": 100])
    }
}
