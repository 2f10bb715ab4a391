// SPDX-License-Identifier: Apache-2.0
import Simulation
import TestSupport
import Testing
import Topology
import Wire

/// SNAT for source ports below 1024, on the first of four hosts.
@Suite struct PrivilegedPortTests {
    private func host(_ action: String) throws -> TestHost {
        let manifest = """
            hosts:
              h1: { address: 192.0.2.1 }
              h2: { address: 192.0.2.2 }
              h3: { address: 192.0.2.3 }
              h4: { address: 192.0.2.4 }
            tenants:
              t:
                bridges:
                  lan: { ports: { vm: { host: h1, interface: a1, address: 10.0.1.11/24 } } }
                  wan: { ports: { server: { host: h1, interface: b1, address: 203.0.113.8/24 } } }
                routers:
                  gw:
                    links: [{ bridge: lan, address: 10.0.1.1/24 }, { bridge: wan, address: 203.0.113.1/24 }]
                    nat: [{ outPort: gw/wan, action: \(action) }]
            """
        let host = TestHost(topology: try draw(manifest), state: TableState())
        host.state.lease("t/gw", address("203.0.113.1"), Array(100..<350))
        return host
    }

    private func externalPort(of port: UInt16, on host: TestHost) -> UInt16 {
        let frame = host.packet(IPProtocol.udp, "t/lan/vm", "10.0.1.11", port, "203.0.113.8", 2049, via: "t/gw/lan")
        return host.carry(frame, at: "t/lan/vm").key.sourcePort
    }

    @Test func `a host uses its own share of privileged ports, and then unprivileged ones`() throws {
        let host = try host("masquerade")
        let ports = (1...UInt16(107)).map { externalPort(of: $0, on: host) }
        #expect(ports.dropLast().sorted() == Array(600..<706))
        #expect(ports[106] >= 1024)
    }

    @Test func `a rule that names its ports gives no other`() throws {
        #expect(externalPort(of: 700, on: try host("masquerade port 1024-65535")) >= 1024)
    }
}
