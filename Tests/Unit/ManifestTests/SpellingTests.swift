// SPDX-License-Identifier: Apache-2.0
import Manifest
import Testing
import Topology

@Suite struct SpellingTests {
    private func bridge(_ text: String) throws -> Topology {
        try ManifestReader.read("tenants: { t: { bridges: { b: { subnet: 10.0.0.0/24, \(text) } } } }", file: "m")
            .topology
    }

    @Test(
        arguments: [
            ("enabled: %", "false", ["False", "NO", "Off"]),
            ("ports: { p: { mac: % } }", "02:ab:cd:ef:00:01", ["02-AB-CD-EF-00-01", "02ab.cdef.0001", "02ABCDEF0001"]),
            ("ports: { p: { address: % } }", "10.0.0.5/24", ["' 10.0.0.5/24 '", "10.0.0.5 / 24", "10.0.0.5/24\u{a0}"]),
            ("dhcp: { range: % }", "10.0.0.5-10.0.0.9", ["10.0.0.5 - 10.0.0.9"]),
            ("dhcp: { hosts: % }", "02:ab:cd:ef:00:01 10.0.0.7", ["02-AB-CD-EF-00-01 10.0.0.7"]),
            ("dhcp: { lease: % }", "5400", ["1.5h", "90m", "90 min", "5400s"]),
            ("qos: { egress: % }", "1500M", ["1.5G", "1.5 Gbit/s", "1500mbit"]),
            ("qos: { egress: 1G, egressBurst: % }", "1536k", ["1.5M", "1.5MiB"]),
        ] as [(String, String, [String])])
    func `other spellings mean the same`(_ place: String, _ usual: String, _ others: [String]) throws {
        let expected = try bridge(place.replacing("%", with: usual))
        for other in others { #expect(try bridge(place.replacing("%", with: other)) == expected, "\(other)") }
    }

    @Test(arguments: [
        "qos: { egress: 100MB }", "qos: { egress: 100kbps }", "qos: { egress: 100000.000 }", "dhcp: { lease: 600.5s }",
        "ports: { p: { vlan: 1 2 } }", "ports: { p: { mac: 002.000.000.001 } }",
    ])
    func `doubtful spellings are refused`(_ text: String) { #expect(throws: ManifestError.self) { try bridge(text) } }

    @Test(arguments: [
        ("tenants:\n\tt: {}", "a tab indents line 2"), ("tenants:\n\u{a0}\u{a0}t: {}", "no-break space, U+00A0"),
        ("tenants: { t: { routers: { r: { routes: { to: ::/0 } } } } }", "IPv6 addresses in quotes"),
    ])
    func `causes that are hard to see are named`(_ text: String, _ cause: String) {
        #expect { try ManifestReader.read(text, file: "m") } throws: { "\($0)".contains(cause) }
    }

    @Test func `a route keeps its gateway in any spelling`() throws {
        func router(_ route: String) throws -> Topology {
            try ManifestReader.read(
                "tenants: { t: { routers: { r: { ports: { up: { address: 'fd00::2/64' } }, routes: { \(route) } } } } }",
                file: "m"
            ).topology
        }
        #expect(
            try router("to: Default, via: 'fd00::1 ', port: 'up '") == router("to: default, via: 'fd00::1', port: up"))
    }
}
