// SPDX-License-Identifier: Apache-2.0
import Reachability
import TestSupport
import Testing
import Topology
import Wire

@Suite struct DomainReachTests {
    @Test func `a rule with domains breaks both kinds of expectation`() throws {
        let topology = try draw(
            """
            hosts: { h1: { address: 192.0.2.1 } }
            tenants:
              t:
                securityGroups:
                  g: { out: [{ protocol: tcp, port: 443, domains: "*.example.org" }, { protocol: tcp, port: 22 }] }
                bridges:
                  a:
                    subnet: 10.0.1.0/24
                    dns: true
                    ports: { vm: { host: h1, interface: vm, address: 10.0.1.11/24, security: g } }
                  b: { subnet: 10.0.2.0/24, ports: { db: { host: h1, interface: db, address: 10.0.2.11/24 } } }
                routers: { gw: { links: [a, b], outside: hosts } }
                expect:
                  - a reaches outside tcp 443
                  - a cannot reach outside tcp 443
                  - a reaches outside tcp 22
                  - a cannot reach outside tcp 80
                  - a cannot reach b tcp 443
            """)
        #expect(
            Set(topology.breaches(of: "t", budget: Budget(probes: 1_000_000)).map(\.expectation)) == [
                "a reaches outside tcp 443", "a cannot reach outside tcp 443",
            ])
    }
}
