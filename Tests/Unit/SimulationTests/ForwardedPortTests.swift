// SPDX-License-Identifier: Apache-2.0
import Simulation
import TestSupport
import Testing
import Topology
import Wire

/// The source ports that SNAT chooses beside DNAT rules for the same address.
@Suite struct ForwardedPortTests {
    private let host: TestHost

    init() throws {
        let manifest = """
            hosts: { h1: { address: 192.0.2.1 } }
            tenants:
              t:
                bridges:
                  lan:
                    ports:
                      pbx: { host: h1, interface: a1, address: 10.0.1.11/24 }
                      other: { host: h1, interface: a2, address: 10.0.1.12/24 }
                  wan:
                    ports:
                      carrier: { host: h1, interface: b1, address: 203.0.113.8/24 }
                      stranger: { host: h1, interface: b2, address: 203.0.113.9/24 }
                routers:
                  gw:
                    links: [{ bridge: lan, address: 10.0.1.1/24 }, { bridge: wan, address: 203.0.113.1/24 }]
                    nat:
                      - { protocol: udp, source: 203.0.113.8, destination: 203.0.113.1, destinationPort: 500, action: dnat 10.0.1.11 }
                      - { protocol: udp, destination: 203.0.113.1, destinationPort: 10000-19999, action: dnat 10.0.1.11 }
                      - { outPort: gw/wan, action: masquerade }
            """
        host = TestHost(topology: try draw(manifest), state: TableState())
        host.state.lease("t/gw", address("203.0.113.1"), Array(100..<350))
    }

    private func externalPort(of workload: String, _ source: String, _ port: UInt16, toward peer: String) -> UInt16? {
        let frame = host.packet(IPProtocol.udp, "t/lan/\(workload)", source, port, peer, 500, via: "t/gw/lan")
        let carried = host.carry(frame, at: "t/lan/\(workload)")
        return carried.place == nil ? nil : carried.key.sourcePort
    }

    @Test func `a port that is forwarded for some peers is kept only toward them`() throws {
        #expect(try #require(externalPort(of: "pbx", "10.0.1.11", 500, toward: "203.0.113.9")) != 500)
        #expect(externalPort(of: "pbx", "10.0.1.11", 500, toward: "203.0.113.8") == 500)
    }

    @Test func `other workloads avoid a forwarded range that covers most of their host's blocks`() throws {
        for port: UInt16 in 15_000..<15_200 {
            let external = try #require(externalPort(of: "other", "10.0.1.12", port, toward: "203.0.113.8"))
            #expect(!(10_000...19_999).contains(external))
        }
    }
}
