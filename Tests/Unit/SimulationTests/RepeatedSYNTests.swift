// SPDX-License-Identifier: Apache-2.0
import Agent
import Fabric
import FlowTables
import Simulation
import TestSupport
import Testing
import Topology
import Wire

/// A SYN with the tuple of a connection that a router already translates.
@Suite struct RepeatedSYNTests {
    private let client = "t/a/one"

    /// Sends a SYN that conntrack has looked up without a match, from a port with a security group. Returns its new source.
    private func source(withSNAT addresses: String, _ state: TableState) throws -> IPAddress? {
        let manifest = Drawings.translating
            .replacing("203.0.113.5-203.0.113.6", with: addresses)
            .replacing("    bridges:", with: "    securityGroups: { shut: {} }\n    bridges:")
            .replacing("10.0.1.11/24", with: "10.0.1.11/24, security: shut")
        let topology = try draw(manifest).withClusterKeys
        let host = TestHost(topology: topology, state: state)
        let scope = TrackingPlan(host.fabric, bound: topology.ports.keys).scope
        let zone = try #require(scope.zones[host.fabric.tag(host.port(client))])
        var simulator = Simulator(fabric: host.fabric, state: state, scope: scope)
        let frame = host.packet(IPProtocol.tcp, client, "10.0.1.11", 40_000, "203.0.113.99", 80, via: "t/gw/a")
        let verdict = host.sendUnmatched(frame, at: client, zone: zone, by: &simulator)
        return verdict.translations.first?.reply.destination
    }

    @Test func `a live slow-path connection keeps its SNAT address after the rule changes`() throws {
        let state = TableState()
        for name in ["203.0.113.5", "203.0.113.6"] { state.lease("t/gw", address(name), [32]) }
        #expect(try source(withSNAT: "203.0.113.5", state) == address("203.0.113.5"))
        #expect(try source(withSNAT: "203.0.113.6", state) == address("203.0.113.5"))
    }
}
