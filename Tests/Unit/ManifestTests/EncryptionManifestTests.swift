// SPDX-License-Identifier: Apache-2.0
import Manifest
import Testing
import Topology
import Wire

@Suite struct EncryptionManifestTests {
    private func read(_ keys: String, onto known: Topology = Topology()) throws -> Topology {
        try ManifestReader.read("{ \(keys), tenants: {} }", file: "net.yaml", known: known).topology
    }

    @Test func `only the word switches encryption, and new zones follow the default one`() throws {
        let on = try read("encrypt: true, zones: { lan: { encrypt: false } }")
        let later = try read("mtu: 9000, zones: { lan: {}, wan: {} }", onto: on)
        #expect(later.zones.mapValues(\.step) == ["default": .on, "lan": .off, "wan": .on])
        #expect(later.zones.values.allSatisfy { $0.afterNextStep == nil })
        #expect(try ManifestReader.read(ManifestWriter.write(later), file: "export").topology.zones == later.zones)
    }

    @Test(arguments: [true, false]) func `hosts at neighboring steps accept what the other sends`(_ encrypts: Bool)
        throws
    {
        var zone = try #require(
            read("encrypt: \(encrypts)", onto: read("tunnel: gre, encrypt: \(!encrypts)")).zones["default"])
        for _ in 0..<3 {
            let next = try #require(zone.afterNextStep)
            #expect(zone.carriers.contains(next.carrier) && next.carriers.contains(zone.carrier))
            #expect(zone.carrier != .esp || zone.overlayMTU(underlay: .ipv4) == 1388)
            zone = next
        }
        #expect(zone.afterNextStep == nil && zone.carriers == [encrypts ? .esp : .gre])
    }

    @Test(arguments: [
        ("hosts: { a: { address: '2001:db8::1' } }", "only encrypted tunnels"),
        ("encrypt: true, hosts: { a: { address: 'fe80::1' } }", "link-local"),
        ("encrypt: true, hosts: { a: { address: '2001:db8::1' }, b: { address: 192.0.2.2 } }", "one family"),
        ("encryption: on", "encrypt"),
        ("encrypt: true, zones: { default: { encrypt: false } }", "here and at the top"),
    ]) func `tunnels that can't work are refused`(_ keys: String, _ reason: String) {
        let error = #expect(throws: ManifestError.self) { try read(keys) }
        #expect(error.map { "\($0)".contains(reason) } == true)
    }

    @Test(arguments: [
        ("mtu: 1391, zones: { lan: {} }", ["too small for IPv6"]), ("mtu: 1392, zones: { lan: {} }", []),
        ("zones: { lan: { encrypt: false } }", ["carry part"]),
    ]) func `a small MTU and a clear second zone get a warning`(_ keys: String, _ expected: [String]) throws {
        let hosts = [1, 2].map { "h\($0): { zones: { default: 192.0.2.\($0), lan: 10.0.0.\($0) } }" }.joined(
            separator: ", ")
        let warnings = try read("encrypt: true, \(keys), hosts: { \(hosts) }").tunnelWarnings(at: "h1")
        #expect(warnings.count == expected.count && zip(warnings, expected).allSatisfy { $0.contains($1) })
    }

    @Test func `the inner address of an IPv6 host never changes`() {
        #expect(IPAddress("2001:db8::1")?.innerTunnelAddress.description == "247.232.52.239")
    }
}
