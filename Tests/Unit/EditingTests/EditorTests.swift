// SPDX-License-Identifier: Apache-2.0
import Editing
import Fields
import Machines
import Manifest
import TestSupport
import Testing
import Topology

/// The first tests use the samples that have every field, so they cover a new field too.
@Suite struct EditorTests {
    private let text: String
    private let samples: Topology

    init() throws {
        text = try ManifestFile.text(at: Releases.directory + "/objects.yaml")
        samples = try ManifestReader.read(text, file: "samples").topology
    }

    @Test func `setting every key to its value changes nothing, and add undoes remove`() throws {
        var lists = 0
        for key in samples.keys.sorted() {
            let fields = Editor(samples).fields(of: key)
            #expect(try samples.edited("set", key.kind, key.name, ["fields": fields]) == samples, "\(key)")
            for list in key.kind.editableKeys where list.shape == .list {
                guard let items = fields[list.name]?.items, items.count > 1, let last = items.last else { continue }
                let arguments: Value = ["list": .string(list.name), "items": [last]]
                let without = try samples.edited("remove", key.kind, key.name, arguments)
                #expect(
                    Editor(without).fields(of: key)[list.name]?.items.count == items.count - 1, "\(key) \(list.name)")
                #expect(
                    Editor(try without.edited("add", key.kind, key.name, arguments)).fields(of: key) == fields,
                    "\(key) \(list.name)")
                lists += 1
            }
        }
        #expect(lists > 20)
    }

    @Test func `a rename leaves no reference behind, and renaming back restores everything`() throws {
        let export = samples.export
        for key in samples.keys.sorted() where key.tenant != nil && key.kind.layout != .tenantField {
            let renamed = try samples.edited("rename", key.kind, key.name, ["to": "renamed"])
            #expect(renamed[key] == nil && renamed.problems() + renamed.unknownNames(besides: renamed) == [], "\(key)")
            #expect(
                renamed.warnings(of: Set(samples.tenants)).count == samples.warnings(of: Set(samples.tenants)).count,
                "\(key)")
            let isRestored =
                try renamed.edited("rename", key.kind, "renamed", ["to": .string(key.ownName)]).export == export
            #expect(isRestored, "\(key)")
        }
    }

    @Test func `merging a manifest into nothing applies it, and merging it again changes nothing`() throws {
        let once = try Topology().merging(text)
        for merged in [once, try once.merging(text), try samples.merging(samples.export)] {
            #expect(
                Set(merged.export.split(separator: "\n")).symmetricDifference(samples.export.split(separator: "\n"))
                    == [])
        }
    }

    @Test func `a merge adds to lists and records, and keeps the rest`() throws {
        let base = """
            tenants: { t: { securityGroups: { g: { in: [{ protocol: tcp, port: 80 }] } }, pools: { p: { members: [{ address: 10.0.0.5, weight: 2 }] } },
              bridges: { b: { subnet: 10.0.0.0/24, dhcp: { lease: 600 }, dns: { ttl: 5 } } } } }
            """
        let fragment = """
            tenants: { t: { securityGroups: { g: { in: { protocol: TCP } } }, pools: { p: { members: [{ address: 10.0.0.5, state: drain }, vm] } },
              bridges: { b: { dhcp: { mtu: 1400 }, dns: true, ports: { vm: { address: 10.0.0.9, security: g } } } } } }
            """
        let whole = """
            tenants: { t: { securityGroups: { g: { in: [{ protocol: tcp, port: 80 }, { protocol: tcp }] } },
              pools: { p: { members: [{ address: 10.0.0.5, weight: 2, state: drain }, b/vm] } },
              bridges: { b: { subnet: 10.0.0.0/24, dhcp: { lease: 600, mtu: 1400 }, dns: { ttl: 5 }, ports: { vm: { address: 10.0.0.9/24, security: g } } } } } }
            """
        #expect(
            try ManifestReader.read(base, file: "").topology.merging(fragment).export
                == ManifestReader.read(whole, file: "").topology.export)
    }

    @Test func `a shorthand merges beside another changed key`() throws {
        func manifest(limit: Int) -> String {
            """
            tenants: { t: { routers: { r: { bgp: { as: 1 }, ports: { up: { address: 10.0.0.1/24,
              peers: [{ address: 10.0.0.2, as: 2, defaultOnly: true, limit: \(limit) }] } } } } } }
            """
        }
        #expect(
            try Topology().merging(manifest(limit: 5)).merging(manifest(limit: 9)).export
                == Topology().merging(manifest(limit: 9)).export)
    }

    @Test func `the summary of a new bridge names services that have only defaults`() throws {
        let topology = try Topology().running("create bridge t/b subnet=10.0.1.0/24 dhcp=true")
        #expect(topology.bridges.first?.value.summary == ["subnet 10.0.1.0/24", "dhcp 10.0.1.0/24"])
    }

    @Test func `an edit keeps what only the API has, and a merge doesn't undo a migration`() throws {
        let binding = "tenants: { acme: { bridges: { web: { ports: { vm1: { host: h1, interface: tap1 } } } } } }"
        var topology = try samples.merging(binding)
        let path = try #require(PortPath("acme/web/vm1"))
        var port = try #require(topology.ports[path])
        (port.owner, port.keep, port.container, port.learnedAt) = ("cni", 60, "c1", 7)
        port.attachment = .exterior(host: "h2", interface: "tap9")
        topology.ports[path] = port
        port.aliases = ["www"]
        #expect(try topology.running("add port vm1 aliases www").merging(binding).ports[path] == port)
    }

    @Test func `repeating an insertion or a merged member state changes nothing`() throws {
        let rule: Value = ["list": "rules", "items": [["dscp": "7", "action": "drop"]], "before": "1"]
        let once = try samples.edited("add", Chain.kind, "actions", rule)
        #expect(try once != samples && once.edited("add", Chain.kind, "actions", rule) == once)
        let fragment = "tenants: { home: { pools: { www: { members: { address: 10.0.1.11, state: up } } } } }"
        let drained = try samples.merging(fragment).running("set pool home/www members.state=drain")
        #expect(try drained.merging(fragment).pools == drained.pools)
    }

    @Test(arguments: [
        ("remove chain conditions rules action=accept", "items of rules match"),
        ("remove security-group web in port=81", "has no item"),
        ("add bridge acme/web enabled false", "not a list"), ("set bridge acme/web dhcp.lease=1h", "has 3 items"),
        ("set router gw near=true", "matches 2 routers"), ("create port acme/wbe/x", "did you mean acme/web"),
        ("remove security-group web in.4.port 53", "would allow all traffic"),
        ("create router acme/web", "exists already"), ("rename port vm1 lab/vm1", "can't move"),
        ("rename host h1 h9", "can't be renamed"),
        ("create port acme/web/x security=", "would allow all traffic"),
        ("create port acme/web/x address=10.9.9.9", "no subnet"),
    ])
    func `a wrong command names its mistake`(_ line: String, _ words: String) {
        let error = #expect(throws: MachineError.self) { try samples.running(line) }
        #expect(error?.description.contains(words) == true, "\(error?.description ?? "")")
    }
}
