// SPDX-License-Identifier: Apache-2.0
import Manifest
import Testing

@Suite struct ProviderAddressTests {
    @Test(arguments: [
        ("outside: hosts, providerAddresses: [{ network: 0.0.0.0/0, host: h1 }]", "is larger than a /16"),
        ("outside: hosts, providerAddresses: [{ network: 169.254.169.254, host: h1 }]", "routable unicast"),
        ("outside: hosts, providerAddresses: [{ network: 'fe80::/64', host: h1 }]", "routable unicast"),
        ("outside: hosts, providerAddresses: [{ network: 198.19.0.0/24, host: h1 }]", "routable unicast"),
        ("outside: hosts, providerAddresses: [{ network: 203.0.113.4/30, host: h2 }]", "overlaps 203.0.113.0/28"),
        (
            "outside: hosts, providerAddresses: [{ network: [10.9.0.0/24, 10.9.0.1], host: h1 }]",
            "list each address once"
        ),
        ("outside: hosts, providerAddresses: [{ network: 10.9.0.0/24 }]", "host"),
        ("outside: hosts, providerAddresses: [{ network: 10.9.0.65/26, host: h1 }]", "write 10.9.0.65 for this one"),
        ("providerAddresses: [{ network: 10.9.0.0/24, host: h1 }]", "add outside: hosts"),
        ("outside: hosts, floating: { 203.0.113.2: 10.0.1.11 }", "add it to providerAddresses"),
    ])
    func `a mistaken grant is refused with its cause`(_ settings: String, cause: String) {
        let text = """
            tenants:
              first: { routers: { gw: { outside: hosts, providerAddresses: [{ network: 203.0.113.0/28, host: h1 }] } } }
              second: { routers: { gw: { \(settings) } } }
            """
        let error = #expect(throws: (any Error).self) { try ManifestReader.read(text, file: "m") }
        #expect(error.map { "\($0)" }?.contains(cause) == true)
    }
}
