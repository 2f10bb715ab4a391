// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Simulation
import Synchronization
import TestSupport
import Testing
import Topology
import Wire

/// Members of pools on hosts that don't answer.
@Suite struct LostMemberTests {
    /// The member 10.0.1.12 is on h2. So is 10.0.2.22, behind another router.
    private func host(_ pool: String) throws -> TestHost {
        try TestHost(
            """
            hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
            tenants:
              t:
                bridges:
                  a:
                    ports:
                      one: { host: h1, interface: a1, address: 10.0.1.11/24 }
                      two: { host: h2, interface: a2, address: 10.0.1.12/24 }
                  b: { ports: { far: { host: h2, interface: b1, address: 10.0.2.22/24 } } }
                  out: { ports: { client: { host: h1, interface: o1, address: 203.0.113.99/24 } } }
                pools:
                  web: \(pool)
                routers:
                  gw:
                    links: [{ bridge: a, address: 10.0.1.1/24 }, { bridge: out, address: 203.0.113.1/24 }]
                    routes: [{ to: 10.0.2.0/24, via: 10.0.1.2 }]
                    vips:
                      - { address: 203.0.113.10, port: 80, pool: web }
                      - { address: 203.0.113.10, protocol: udp, port: 80, pool: web }
                  inner:
                    links: [{ bridge: a, address: 10.0.1.2/24 }, { bridge: b, address: 10.0.2.1/24 }]
            """)
    }

    /// Members that connections from 60 clients go to.
    private func servers(_ host: TestHost, _ ipProtocol: UInt8 = IPProtocol.tcp, port: UInt16) -> Set<String> {
        Set(
            (20..<80).map { client in
                let frame = host.packet(
                    ipProtocol, "t/out/client", "203.0.113.\(client)", port, "203.0.113.10", 80, via: "t/gw/out",
                    flags: 2)
                let use = host.carry(frame, at: "t/out/client").verdict.translations.first
                return use?.reply.source.description ?? "none"
            })
    }

    @Test(arguments: Pool.Algorithm.allCases.map(\.rawValue))
    func `members on a lost host get no new connections and no datagrams`(algorithm: String) throws {
        let host = try host("{ algorithm: \(algorithm), persistence: 60, members: [10.0.1.11, 10.0.1.12, 10.0.2.22] }")
        #expect(servers(host, port: 5000).count == 3)
        #expect(servers(host, IPProtocol.udp, port: 5000).count == 3)
        host.state.dead.withLock { $0 = [.host("h2")] }
        #expect(servers(host, port: 5001) == ["10.0.1.11"])
        #expect(servers(host, IPProtocol.udp, port: 5000) == ["10.0.1.11"])
    }

    @Test func `a suspected host gets no new connections, but keeps its UDP sessions`() throws {
        let host = try host("{ members: [10.0.1.11, 10.0.1.12, 10.0.2.22] }")
        #expect(servers(host, IPProtocol.udp, port: 5000).count == 3)
        host.state.suspected.withLock { $0 = [.host("h2")] }
        #expect(servers(host, IPProtocol.udp, port: 5000).count == 3)
        #expect(servers(host, IPProtocol.udp, port: 5001) == ["10.0.1.11"])
        #expect(servers(host, port: 5001) == ["10.0.1.11"])
    }

    @Test func `a suspected host keeps the clients that have an affinity to it`() throws {
        let host = try host("{ persistence: 60, members: [10.0.1.11, 10.0.1.12, 10.0.2.22] }")
        #expect(servers(host, port: 5000).count == 3)
        host.state.suspected.withLock { $0 = [.host("h2")] }
        #expect(servers(host, port: 5001).count == 3)
    }

    @Test(arguments: Pool.Algorithm.allCases.map(\.rawValue))
    func `a host prefers the members for its name, then those for its zone`(algorithm: String) throws {
        func host(zone: String, _ first: String) throws -> TestHost {
            try self.host(
                "{ algorithm: \(algorithm), hostZones: { h1: \(zone), h2: east }, members: [{ address: 10.0.1.12, \(first) }, "
                    + "{ address: 10.0.2.22, forZones: west }, { address: 10.0.1.11, forZones: east, forHosts: h2 }] }")
        }
        #expect(servers(try host(zone: "west", "forHosts: h1"), port: 5000) == ["10.0.1.12"])
        #expect(servers(try host(zone: "west", "forHosts: h1, state: down"), port: 5000) == ["10.0.2.22"])
        #expect(
            servers(try host(zone: "west", "forZones: west"), IPProtocol.udp, port: 5000) == ["10.0.1.12", "10.0.2.22"])
        #expect(servers(try host(zone: "north", "forZones: west"), port: 5000).count == 3)
        let cutOff = try host(zone: "west", "forHosts: h1")
        cutOff.state.dead.withLock { $0 = [.host("h2")] }
        #expect(servers(cutOff, port: 5000) == ["10.0.1.11"])
    }

    @Test func `members on a lost host get connections if there is no other member`() throws {
        let host = try host("{ members: [10.0.1.12, { address: 10.0.1.11, state: drain }] }")
        host.state.dead.withLock { $0 = [.host("h2")] }
        #expect(servers(host, port: 5000) == ["10.0.1.12"])
    }
}
