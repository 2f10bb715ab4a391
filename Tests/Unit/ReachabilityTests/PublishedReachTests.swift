// SPDX-License-Identifier: Apache-2.0
import Reachability
import TestSupport
import Testing
import Topology
import Wire

/// Expectations about published ports, leases, and workloads that have yet to join.
@Suite struct PublishedReachTests {
    private func shop(_ claim: String, admitting rule: String = "protocol: tcp", defaultGroup: String = "") throws
        -> Topology
    {
        var topology = try draw(
            """
            hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
            tenants:
              t:
                securityGroups: { shut: {}, db: { in: [{ \(rule) }] } }
                chains: { apart: [{ source: 10.0.1.0/24, destination: 10.0.2.0/24, action: drop }, { source: 198.51.100.66, action: drop }] }
                bridges:
                  web: { subnet: 10.0.1.0/24, ports: { vm: { address: 10.0.1.11/24 } } }
                  data:
                    subnet: 10.0.2.0/24
                    dhcp: [{ subnet: 10.0.2.0/24 }]
                    ports: { db: { address: 10.0.2.12/24, security: db }, box: { security: shut } }
                  empty: { subnet: 10.0.3.0/24, security: [\(defaultGroup)] }
                routers:
                  gw:
                    links: [{ bridge: web }, { bridge: data }, { bridge: empty }]
                    outside: hosts
                    inbound: apart
                    publish: [{ port: 80, to: data/db, target: 5432, hosts: [h1] }]
                expect: ["\(claim)"]
            """)
        topology.assumptions.hostAddresses["h1"] = [try #require(IPAddress("203.0.113.1"))]
        return topology.withLeases { $0.name == "box" ? [IPAddress(IPv4Address(bits: 0x0a00_02c8))] : [] }
    }

    @Test(arguments: [
        ("outside reaches db tcp 80", true), ("198.51.100.66 cannot reach db", true),
        ("198.51.100.67 cannot reach db", false),
        ("outside cannot reach 192.0.2.1 tcp 80", false), ("outside cannot reach 203.0.113.1 tcp 80", false),
        ("outside cannot reach 192.0.2.2 tcp 80", true), ("web cannot reach db tcp 5432", true),
        ("web cannot reach db", false),
        ("10.0.1.0/24 cannot reach db", false), ("web cannot reach 10.0.2.0/24", false),
    ])
    func `published ports count, also for workloads that a chain keeps away`(_ claim: String, holds: Bool) throws {
        #expect(try shop(claim).breaches(of: "t").map(\.isCertain) == (holds ? [] : [true]))
    }

    @Test(arguments: [
        ("box reaches db", "10.0.2.200/32", true), ("box reaches db", "10.0.2.0/28", false),
        ("box cannot reach db", "10.0.2.0/28", false),
        ("outside cannot reach db", "10.0.2.0/28", false),
    ])
    func `a rule for a network admits everybody who can have such an address`(
        _ claim: String, network: String, holds: Bool
    ) throws {
        #expect(
            try shop(claim, admitting: "network: \(network)").breaches(of: "t").map(\.isCertain)
                == (holds ? [] : [true]))
    }

    @Test(arguments: ["web cannot reach empty", "empty cannot reach empty"])
    func `a breach by a future workload is a warning, which a default group removes`(_ claim: String) throws {
        let (open, guarded) = (try shop(claim), try shop(claim, defaultGroup: "shut"))
        #expect(open.breaches(of: "t").isEmpty && open.futureBreaches(of: "t").count == 1)
        #expect(guarded.futureBreaches(of: "t").isEmpty)
    }

    @Test func `a DNAT rule's server is reachable at its own address, although its other traffic gets SNAT`() throws {
        let topology = try draw(
            """
            hosts: { h1: { address: 192.0.2.1 } }
            tenants:
              t:
                bridges:
                  db: { subnet: 10.0.2.0/24, ports: { dns: { address: 10.0.2.21/24 } } }
                  out: { subnet: 203.0.113.0/24, ports: { client: { address: 203.0.113.99/24 } } }
                routers:
                  gw:
                    links: [db, out]
                    nat:
                      - { protocol: udp, source: 198.51.100.7, destination: 203.0.113.10, destinationPort: 53, action: dnat 10.0.2.21 }
                      - { source: 10.0.2.0/24, outPort: gw/out, action: masquerade }
                expect: [client cannot reach 10.0.2.21 udp 53, client cannot reach 10.0.2.21 udp 54]
            """)
        #expect(topology.breaches(of: "t").map(\.expectation) == ["client cannot reach 10.0.2.21 udp 53"])
    }
}
