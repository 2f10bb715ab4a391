// SPDX-License-Identifier: Apache-2.0
import Fields
import Manifest
import Testing
import Topology

@Suite struct AliasTests {
    private let text: String
    private let samples: Topology

    init() throws {
        text = """
            hosts: { h1: { address: 192.0.2.1 } }
            tenantLimits: { floatingAddresses: 9 }
            tenants:
              t:
                limits: { translations: 500, translationsPerPort: 50, floatingAddresses: 5 }
                lifetimes: { udp: 40 }
                pools: { p: { monitor: { type: tcp }, members: [{ address: 10.0.0.5, port: 80 }] } }
                bridges:
                  b: { ports: { fw: {}, vm: { mac: "02:00:00:00:00:01", services: [{ through: b/fw, vlan: 7 }] } } }
                  lan: { ports: { h1: { host: h1, card: eth0 } } }
                routers:
                  r:
                    bgp: { as: 65000 }
                    ports:
                      up:
                        host: h1
                        interface: eth9
                        address: 198.51.100.2/30
                        peers: [{ address: 198.51.100.1, as: 65001, far: true, bfd: false, tell: 203.0.113.0/24 }]

            """
        samples = try ManifestReader.read(text, file: "m").topology
    }

    private func withStandardKeys(_ text: String) -> String {
        KeyAliases.byKey.reduce(text.replacing("machines", with: "workloads")) { text, pair in
            text.replacing(pair.value, with: pair.key)
        }
    }

    @Test func `a manifest with aliases means the same, and is exported with the standard keys`() throws {
        let lab = text + "lab: { hosts: [h1], machines: { t/b/vm: { host: h1, address: 10.0.0.5/24 } } }"
        for (key, alias) in KeyAliases.byKey {
            #expect(text.contains(" \(alias): ") && !samples.export.contains(" \(alias):"), "\(alias)")
            #expect(samples.export.contains(" \(key):"), "\(key)")
        }
        for manifest in [lab, withStandardKeys(lab)] {
            #expect(try ManifestReader.read(manifest, file: "m").lab?.machines.count == 1)
        }
        #expect(
            try ManifestReader.read(withStandardKeys(lab), file: "m").topology.export
                == ManifestReader.read(lab, file: "m").topology.export)
        #expect(try Topology().merging(withStandardKeys(text)).export == Topology().merging(text).export)
        #expect(try samples.merging(withStandardKeys(text)).export == samples.export)
    }

    @Test func `the API and storage keep the names of 0.7`() {
        let objects = samples.keys.compactMap { samples[$0] }
        let json = objects.map { String(decoding: $0.value(.api).json, as: UTF8.self) }.joined()
        for (key, alias) in KeyAliases.byKey {
            #expect(json.contains("\"\(alias)\":") && !json.contains("\"\(key)\":"), "\(key)")
        }
    }

    @Test func `a service chain excludes a DNS proxy in either spelling`() {
        for key in ["services", "serviceChain"] {
            let both = text.replacing("services:", with: "dnsProxy: 10.0.0.53, \(key):")
            let error = #expect(throws: ManifestError.self) { try ManifestReader.read(both, file: "m") }
            #expect(error?.description.contains("has both serviceChain and dnsProxy") == true)
        }
    }

    @Test(arguments: [
        "set port t/lan/h1 card=eth1", "set port t/b/vm services=", "set port t/r/up peers.1.far=false",
        "add port t/r/up peers.1.tell 10.9.0.0/16", "remove port t/r/up peers far=true",
        "add port t/r/up peers address=192.0.2.9 as=65002 far=true", "set pool t/p monitor.delay=7",
        "set tenant t lifetimes.udp=9 limits.translations=600", "remove tenant t limits floatingAddresses",
    ])
    func `commands accept aliases`(line: String) throws {
        let expected = try samples.running(line).export
        #expect(expected != samples.export)
        #expect(try samples.running(withStandardKeys(line)).export == expected)
    }

    @Test func `respelling a key in an editor changes nothing`() throws {
        let fields: Value = ["monitor": ["type": "tcp"], "healthCheck": .null]
        #expect(try samples.edited("set", Pool.kind, "t/p", ["fields": fields]).export == samples.export)
    }

    @Test func `names that users choose are not aliases`() throws {
        let export = try samples.running("create port t/b/card labels.monitor=1").export
        #expect(export.contains("card:") && export.contains("monitor:"))
    }

    @Test(arguments: ["card: eth0", "far: true", "translations: 500"])
    func `a key beside its alias is an error`(setting: String) {
        let both = text.replacing(setting, with: "\(setting), \(withStandardKeys(setting))")
        let error = #expect(throws: ManifestError.self) { try ManifestReader.read(both, file: "m") }
        #expect(error?.description.contains("and its alias") == true)
        #expect(throws: (any Error).self) { try samples.merging(both) }
    }

    @Test func `errors list only the standard keys`() {
        func listed(_ tenant: String) -> String {
            let error = #expect(throws: ManifestError.self) {
                try ManifestReader.read("tenants: { t: \(tenant) }", file: "m")
            }
            return error?.description ?? ""
        }
        let pool = listed("{ pools: { p: { unheardOf: 1 } } }")
        #expect(pool.contains("healthCheck") && !pool.contains("monitor"))
        let cluster = listed("{ kubernetes: { unheardOf: 1 } }")
        #expect(cluster.contains("dedicatedHosts") && !cluster.contains("restrictLearners"))
    }

    @Test func `a command can't set a key and its alias`() {
        #expect(throws: (any Error).self) { try samples.running("set port t/lan/h1 card=eth1 nic=eth2") }
    }
}
