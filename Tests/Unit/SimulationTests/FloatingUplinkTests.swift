// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Simulation
import TestSupport
import Testing
import Topology
import Wire

@Suite struct FloatingUplinkTests {
    @Test(arguments: [
        ("203.0.113.9: { target: 10.0.0.9, port: u1 }", "203.0.113.9"),
        ("203.0.113.9: { target: 10.0.0.9, port: u1 }, 203.0.113.10: { target: 10.0.0.9, port: u2 }", "203.0.113.10"),
        ("100.64.1.9: 10.0.0.9", "10.0.0.9"),
    ])
    func `a floating IP applies at the other uplinks, unless it belongs to one link`(floating: String, source: String)
        throws
    {
        let topology = try draw(
            """
            hosts: { h1: { address: 192.0.2.1 } }
            tenants:
              t:
                bridges: { b: { subnet: 10.0.0.0/24, ports: { vm: { host: h1, interface: vm, address: 10.0.0.9/24 } } } }
                routers:
                  r:
                    bgp: { as: 1 }
                    links: [b]
                    ports:
                      u1: { host: h1, interface: u1, address: 100.64.1.2/24, peers: [{ address: 100.64.1.1, as: 2 }] }
                      u2: { host: h1, interface: u2, address: 100.64.2.2/24, peers: [{ address: 100.64.2.1, as: 2 }] }
                    floating: { \(floating) }
            """)
        let host = TestHost(topology: topology, state: TableState())
        let request = Frame.arp(
            operation: 1, sender: (MACAddress(bits: 2), try #require(address("100.64.2.1").v4)),
            target: (.zero, try #require(address("100.64.2.2").v4)), etherDestination: .broadcast)
        _ = host.carry(request, at: "t/r/u2")
        let verdict = host.send(
            host.packet(IPProtocol.tcp, "t/b/vm", "10.0.0.9", 40_000, "100.64.2.1", 80, via: "t/r/b"), at: "t/b/vm")
        #expect(host.outputs(verdict) == ["t/r/u2"])
        #expect(verdict.headers.last?.key.ipSource == address(source))
    }
}
