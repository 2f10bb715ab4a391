// SPDX-License-Identifier: Apache-2.0
import Reachability
import TestSupport
import Testing
import Topology

/// Expectations about provider addresses.
@Suite struct ProviderReachTests {
    private func site(_ claim: String, granting networks: String) throws -> Topology {
        try draw(
            """
            hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
            tenants:
              t:
                securityGroups: { web: { in: [{ protocol: tcp, port: 80 }, { group: web }] } }
                pools: { www: { members: [10.0.1.13] } }
                bridges:
                  public:
                    subnet: 203.0.113.0/24
                    ports: { direct: { address: 203.0.113.2/24, security: web }, beyond: { address: 203.0.113.99/24 } }
                  private:
                    subnet: 10.0.1.0/24
                    ports:
                      floated: { address: 10.0.1.11/24 }
                      inner: { address: 10.0.1.12/24 }
                      member: { address: 10.0.1.13/24 }
                routers:
                  gw:
                    links: [public, private]
                    outside: hosts
                    providerAddresses: [{ network: [\(networks)], host: h2 }]
                    floating: { 198.51.100.1: 10.0.1.11 }
                    vips: [{ address: 198.51.100.2, port: 443, pool: www }]
                expect: ["\(claim)"]
            """)
    }

    @Test(arguments: [
        "outside reaches direct tcp 80", "outside cannot reach direct tcp 22", "outside reaches floated udp 53",
        "outside reaches member tcp 443", "outside cannot reach member tcp 80", "outside cannot reach inner",
        "outside cannot reach beyond", "direct reaches outside", "inner cannot reach 198.51.100.3",
    ])
    func `the outside reaches granted addresses as far as their groups allow`(_ claim: String) throws {
        #expect(try site(claim, granting: "203.0.113.0/28, 198.51.100.0/30").breaches(of: "t").isEmpty)
    }

    @Test(arguments: ["outside cannot reach direct", "outside cannot reach floated", "outside cannot reach member"])
    func `a grant breaks an expectation`(_ claim: String) throws {
        #expect(
            try site(claim, granting: "203.0.113.0/28, 198.51.100.0/30").breaches(of: "t").map(\.isCertain) == [true])
    }

    @Test func `a subnet that isn't granted stays closed`() throws {
        #expect(try site("outside cannot reach direct", granting: "198.51.100.0/30").breaches(of: "t").isEmpty)
    }
}
