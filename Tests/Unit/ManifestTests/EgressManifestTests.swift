// SPDX-License-Identifier: Apache-2.0
import Machines
import Manifest
import TestSupport
import Testing
import Topology

@Suite struct EgressManifestTests {
    private func read(_ sections: String) throws -> Topology {
        try draw("tenants:\n  t:\n" + sections.split(separator: "\n").map { "    \($0)\n" }.joined())
    }

    @Test(arguments: [
        ("*.example.org", "a.b.example.org", true), ("*.example.org", "example.org", false),
        ("*.example.org", "badexample.org", false), ("Example.ORG.", "example.org", true),
        ("example.org", "www.example.org", false), ("*", "localhost", true),
    ])
    func `patterns match whole labels`(_ pattern: String, _ name: String, _ matches: Bool) throws {
        try #expect(Set([DomainPattern(parsing: pattern)]).matches(name) == matches)
    }

    @Test(arguments: [
        ("securityGroups: { g: { in: [{ domains: a.test }] } }", "domains"),
        ("securityGroups: { g: { out: [{ domains: a.test, network: 10.0.0.0/8 }] } }", "network"),
        ("chains: { c: [{ domains: a.test, action: drop }] }", "accept"),
        ("chains: { c: [{ domains: a.test, inverted: true, action: accept }] }", "domains"),
        ("chains: { c: [{ domains: *.a.test, action: accept }] }", "quote"),
        ("chains: { c: [{ domains: \"a.*.test\", action: accept }] }", "first label"),
        ("chains: { c: [{ domains: \"https://a.test\", action: accept }] }", "scheme"),
        ("chains: { c: [{ domains: 192.0.2.1, action: accept }] }", "is an address"),
        ("chains: { c: [{ domains: bücher.test, action: accept }] }", "xn--"),
        ("routers: { r: { routes: [{ to: default, fromGroup: none-such, type: reject }] } }", "none-such"),
        ("egressIPs: { e: { address: 192.0.2.5/24, via: 192.0.3.1, bridge: lan } }", "no via in the network"),
        ("egressIPs: { e: { address: 192.0.2.5/24, via: 192.0.2.1 } }", "where the LAN is"),
    ])
    func `mistakes are refused with their reason`(_ sections: String, _ reason: String) {
        let error = #expect(throws: (any Error).self) { try read(sections) }
        #expect(error.map { "\($0)" }?.contains(reason) == true, "\(String(describing: error))")
    }

    @Test(arguments: [false, true]) func `domains on a bridge without DNS get a warning`(hasDNS: Bool) throws {
        let topology = try read(
            """
            securityGroups: { g: { out: [{ domains: a.test }] } }
            bridges: { b: { subnet: 10.0.1.0/24, \(hasDNS ? "dns: true," : "") ports: { vm: { security: g } } } }
            """)
        #expect(topology.warnings(of: ["t"]).contains { $0.contains("has no dns") } != hasDNS)
    }
}
