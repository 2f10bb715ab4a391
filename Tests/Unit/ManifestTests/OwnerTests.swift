// SPDX-License-Identifier: Apache-2.0
import Manifest
import TestSupport
import Testing
import Topology

@Suite struct OwnerTests {
    private let path = PortPath(device: DevicePath(tenant: "t", name: "b"), name: "pod")
    private var cluster: Topology

    init() throws {
        cluster = try draw("tenants: { t: { bridges: { b: { ports: { vm: {}, pod: { address: 10.0.0.5/24 } } } } } }")
        cluster.ports[path]?.owner = "cni"
    }

    private func plan(_ text: String, deletes: Bool = true) throws -> [String] {
        let manifest = try ManifestReader.read(text, file: "m", known: cluster, deletes: deletes)
        return Plan(from: cluster, to: manifest.topology, tenants: ["t"], others: [], removes: deletes).items.map {
            "\($0.action) \($0.key)"
        }
    }

    @Test func `apply, diff and export leave a port with an owner alone`() throws {
        let export = ManifestWriter.write(cluster)
        #expect(try !export.contains("pod") && plan(export) == [])
        #expect(try plan("tenants: { t: { bridges: { b: {} } } }") == ["delete port t/b/vm"])
        #expect(try plan("tenants: { t: {} }", deletes: false) == [])
        #expect(
            try plan("tenants: { t: { bridges: { b: { ports: [vm] } }, mirrors: { m: { from: b/pod, to: b/vm } } } }")
                == ["create mirror t/m"])
    }

    @Test(arguments: [
        ("{ b: { ports: [pod] } }", "t/b/pod: belongs to cni"),
        ("{}", "belongs to cni and is kept, but t/b does not exist"),
        ("{ b: { ports: { vm: { address: 10.0.0.5/24 } } } }", "already the address of t/b/pod"),
    ])
    func `a manifest can't take its name, bridge or address`(_ bridges: String, _ reason: String) {
        #expect { try plan("tenants: { t: { bridges: \(bridges) } }") } throws: { "\($0)".contains(reason) }
    }

    @Test func `a client that doesn't know owners keeps them`() {
        var sent = TopologyObject(Port(path: path, kind: .bridge))
        sent.keepRecords(of: cluster[.port(path)])
        #expect(sent.content.manager == "cni" && sent.commandFormat == 4)
    }
}
