// SPDX-License-Identifier: Apache-2.0
import Agent
import Node
import TestSupport
import Testing
import Topology
import Wire

struct TranslatedSourcesTests {
    private let listed = IPv4Address(bits: 0xc000_0202)
    private let outside = IPv4Address(bits: 0xc633_6401)

    private func seen(from source: IPv4Address?, tunnelsWork: Bool = false) -> [TranslatedSources.Sighting] {
        [
            .init(
                node: "n", source: source.map { IPAddress($0) }, tunnelAddresses: [IPAddress(listed)],
                tunnelsWork: tunnelsWork)
        ]
    }

    @Test func `the source of a node's connection counts until the node connects from elsewhere`() {
        var sources = TranslatedSources()
        sources.update(seen(from: outside))
        #expect(sources.addresses == ["n": outside])
        sources.update(seen(from: listed))
        #expect(sources.addresses == [:])
    }

    @Test func `an address of an earlier run counts before its node connects, and ends with the node`() {
        var sources = TranslatedSources(["n": outside])
        sources.update(seen(from: nil))
        #expect(sources.addresses == ["n": outside])
        sources.update([])
        #expect(sources.addresses == [:])
    }

    @Test func `the address of a second card stops counting once the tunnels have worked as listed`() {
        var sources = TranslatedSources()
        sources.update(seen(from: outside, tunnelsWork: true))
        sources.update(seen(from: outside, tunnelsWork: false))
        #expect(sources.addresses == [:])
    }

    @Test func `tunnel packets count from all addresses of other hosts, but not of removed ones`() throws {
        let topology = try draw(
            """
            zones: { second: {} }
            hosts:
              h1: { address: 192.0.2.1 }
              h2: { zones: { default: 192.0.2.2, second: 203.0.113.2 } }
              h3: { address: 192.0.2.3 }
            tenants: {}
            """)
        var view = ClusterView()
        view.translated = ["h3": outside, "gone": IPv4Address(bits: 9)]
        func sources() -> [String] { view.tunnelSources(at: "h1", in: topology).sorted().map(\.description) }
        #expect(sources() == ["192.0.2.2", "192.0.2.3", "198.51.100.1", "203.0.113.2"])
        view.removed = ["h3"]
        #expect(sources() == ["192.0.2.2", "203.0.113.2"])
    }
}
