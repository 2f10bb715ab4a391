// SPDX-License-Identifier: Apache-2.0
import Machines
import TestSupport
import Testing
import Topology

@Suite struct EgressIPMergeTests {
    private let plain: Topology

    init() throws {
        plain = try draw(
            """
            hosts: { n1: { address: 192.0.2.1 } }
            tenants:
              t:
                portGroups: [one, two]
                bridges: { web: { subnet: 10.0.1.0/24 } }
                routers: { gw: { links: web, outside: hosts } }
            """)
    }

    private func entry(_ keys: String) -> String {
        "tenants: { t: { egressIPs: { e: { nic: eth0, hosts: n1, \(keys) } } } }"
    }

    @Test func `a changed entry replaces the earlier one`() throws {
        let first = try plain.merging(entry("group: one, address: 192.0.2.50/24, via: 192.0.2.254"))
        let second = entry("group: two, address: 192.0.2.51/24, via: 192.0.2.253")
        try #expect(first.merging(second).export == plain.merging(second).export)
    }

    @Test func `a later subnet gets a warning until the entry is applied again`() throws {
        func warns(_ topology: Topology) -> Bool {
            topology.warnings(of: ["t"]).contains { $0.contains("no route back to 10.0.2.0/24") }
        }
        let entry = entry("group: one, address: 192.0.2.50/24, via: 192.0.2.254")
        let grown = try plain.merging(entry).merging(
            "tenants: { t: { bridges: { db: { subnet: 10.0.2.0/24 } }, routers: { gw: { links: [{ bridge: db }] } } } }"
        )
        #expect(warns(grown))
        try #expect(!warns(grown.merging(entry)))
    }
}
