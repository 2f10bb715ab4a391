// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Testing
import Topology

@Suite struct BridgeQualityTests {
    private func topology(_ qos: String) throws -> Topology {
        try draw(
            """
            hosts: { h1: { address: 192.0.2.1, rate: 100M } }
            tenants:
              t:
                routers: { gw: { links: [{ bridge: b, address: 10.0.0.1/24 }] } }
                bridges:
                  b:
                    qos: \(qos)
                    ports:
                      plain: { host: h1, interface: a }
                      special: { host: h1, interface: b, qos: { egress: 1G } }
            """)
    }

    @Test func `ports inherit what they leave out, and links inherit nothing`() throws {
        let new = try topology("{ egress: 10M, dscp: 8 }")
        let found = new.ports(of: DevicePath(tenant: "t", name: "b")).map(new.quality)
        #expect(found.map(\.egress?.kilobits) == [nil, 10_000, 1_000_000] && found.map(\.dscp) == [nil, 8, 8])
        #expect(Set(TopologyDifference(from: try topology("{}"), to: new).ports.map(\.name)) == ["plain", "special"])
    }

    @Test func `inherited guarantees count against the host's rate`() throws {
        #expect(try topology("{ guarantee: 45M }").promised(by: "h1") == 90_000)
        #expect { try topology("{ guarantee: 46M }") } throws: { "\($0)".contains("guarantees 92M") }
    }
}
