// SPDX-License-Identifier: Apache-2.0
import Fields
import FoundationEssentials
import TestSupport
import Testing
import Topology
import Wire

@testable import Manifest

/// Properties that hold for every field of every kind. A new field needs only an example in the samples.
@Suite struct DeclarationTests {
    private let topology: Topology
    private var objects: [TopologyObject] { topology.keys.sorted().compactMap { topology[$0] } }

    /// Only the API has these.
    private static let bindingKeys = [
        "next", "keep", "published", "container", "novaMetadata", "originalName", "guest", "hostRoutes", "origin",
        "drained", "scheduledOn", "workload", "undeclared",
    ]

    init() throws {
        var topology = try ManifestReader.read(path: repository + "/Tests/Compatibility/Fixtures/objects.yaml").topology
        for key in topology.keys { topology[key]?.content.assignedKey = 0 }
        let settings: Value = [
            "security": ["closed"], "allowed": ["10.1.0.9"], "groups": ["all"], "inbound": "nothing",
            "outbound": "nothing", "egress": "nothing", "aliases": ["www"], "qos": ["egress": "1M"],
            "labels": ["app": "web"], "enabled": false,
        ]
        // Fields and kinds that manifests don't have.
        let container: Value = [
            "owner": "cni", "origin": "pod:default/b", "host": "h1", "interface": "sv1", "keep": .integer(60),
            "container": "c1", "scheduledOn": "h1", "workload": "web", "undeclared": settings,
            "originalName": "quiet/old", "hostRoutes": ["10.96.0.0/12"],
            "guest": ["id": "incus 1", "name": "b", "host": "h1", "interface": "veth1", "deletedAt": .integer(9)],
            "next": ["host": "h2", "interface": "sv1"],
            "published": [
                [
                    "protocol": "udp", "address": "192.0.2.1", "port": .integer(53), "target": .integer(5353),
                    "count": .integer(2),
                ]
            ],
        ]
        let key = try #require(ObjectKey(Port.kind, "plain/quiet/b"))
        topology[key] = TopologyObject(key, from: container, Reading(.api), in: topology)
        var resource = try NeutronResource(name: "state", ["serial": .integer(1)])
        resource.password = "s3cret"
        topology.bridges[key.path]?.relaysMetadata = true
        topology.hosts["h1"]?.isDrained = true
        topology[resource.key] = TopologyObject(resource)
        self.topology = topology
    }

    private func read(_ key: ObjectKey, _ value: Value, _ dialect: Dialect) -> TopologyObject? {
        let reading = Reading(dialect)
        var running = RunningState()
        let object = running.take(from: TopologyObject(key, from: value, reading, in: topology))
        return reading.mistakes.isEmpty ? object : nil
    }

    /// A record with one field changed, and the keys that lead to this field.
    private typealias Variant = (value: Value, path: [Key])

    /// Variants of a record at every depth: each field is left out, and set to another sample's value.
    private func variants(of record: Value, _ keys: [Key], samples: [Value], _ random: inout SeededRandom) -> [Variant]
    {
        var found: [Variant] = []
        for key in keys.written(in: .api) {
            func add(_ value: Value?, _ inner: [Key] = []) {
                var changed = record
                changed[key.apiName] = value
                found.append((changed, [key] + inner))
            }
            let (own, others) = (record[key.apiName], samples.compactMap { $0[key.apiName] })
            if own != nil { add(nil) }
            if let other = others.filter({ $0 != own }).randomElement(using: &random) { add(other) }
            guard let own, !key.inner.isEmpty else { continue }
            for (index, item) in own.items.enumerated() {
                for variant in variants(of: item, key.inner, samples: others.flatMap(\.items), &random) {
                    var items = own.items
                    items[index] = variant.value
                    add(own.isArray ? .array(items) : variant.value, variant.path)
                }
            }
        }
        return found
    }

    /// Changes of single fields in the samples: a few of each field, drawn from the seed.
    private func changes(of kind: ObjectKind) -> [(old: TopologyObject, new: TopologyObject, path: [Key])] {
        var random = SeededRandom(seed: SeededRandom.seed)
        let own = objects.filter { $0.kind == kind }
        let samples = own.map { $0.value(.api) }
        let all = own.flatMap { old in
            variants(of: old.value(.api), kind.type.keys, samples: samples, &random).map { (old, $0) }
        }
        var counts: [[String]: Int] = [:]
        return all.shuffled(using: &random).compactMap { old, variant in
            let name = variant.path.map(\.name)
            guard counts[name, default: 0] < 4, let new = read(old.key, variant.value, .api), new != old else {
                return nil
            }
            counts[name, default: 0] += 1
            return (old, new, variant.path)
        }
    }

    @Test func `the samples use every field`() {
        var (declared, used): (Set<String>, Set<String>) = ([], [])
        func walk(_ keys: [Key], _ records: [Value]) {
            for key in keys.written(in: .api) {
                let values = records.compactMap { $0[key.apiName] }
                declared.insert("\(key.name): \(key.help)")
                if !values.isEmpty { used.insert("\(key.name): \(key.help)") }
                walk(key.inner, values.flatMap(\.items))
            }
        }
        for kind in ObjectKind.all { walk(kind.type.keys, objects.filter { $0.kind == kind }.map { $0.value(.api) }) }
        // `defaultOnly` is written as `accept`.
        #expect(declared.subtracting(used).filter { !$0.hasPrefix("defaultOnly") } == [])
        #expect(ObjectKind.all.map { Int($0.code) }.sorted() == Array(1...ObjectKind.all.count))
    }

    @Test(arguments: ObjectKind.all.map(\.name))
    func `every field comes back from text, JSON and bytes`(_ name: String) throws {
        let kind = try #require(ObjectKind.named(name))
        for object in objects.filter({ $0.kind == kind }) + changes(of: kind).map(\.new) {
            // Only valid objects are stored and exported.
            var whole = topology
            whole[object.key] = object
            guard whole.problems(after: TopologyDifference(from: topology, to: whole)).isEmpty else { continue }
            let json = object.value(.api)
            let note: Comment = "seed \(SeededRandom.seed): \(object.key) \(json.yaml)"
            #expect(Schema.object(kind.type.keys.properties).problem(json) == nil, note)
            #expect(
                read(object.key, try JSONDecoder().decode(Value.self, from: JSONEncoder().encode(json)), .api)
                    == object, note)
            var out = ByteWriter()
            object.encode(&out)
            var reader = ByteReader(out.bytes)
            #expect(try TopologyObject(from: &reader) == object && reader.isAtEnd, note)
            #expect(object.commandFormat >= kind.type.keys.format(of: json), note)
            guard object.content.manager == nil, Self.bindingKeys.allSatisfy({ json[$0] == nil }) else { continue }
            #expect(
                read(object.key, try YAMLReader.parse(object.value(.manifest).yaml, file: "m"), .manifest) == object,
                note)
        }
    }

    @Test(arguments: ObjectKind.all.map(\.name))
    func `every change is seen, and those of operators are refused to tenants`(_ name: String) throws {
        let changes = changes(of: try #require(ObjectKind.named(name)))
        #expect(!changes.isEmpty)
        for (old, new, path) in changes {
            let note: Comment = "seed \(SeededRandom.seed): \(old.key) \(path.map(\.name))"
            var changed = topology
            changed[new.key] = new
            #expect(!TopologyDifference(from: topology, to: changed).isEmpty, note)
            if path.contains(where: { [.operators, .operatorsEnforce].contains($0.access) }) {
                #expect(new.reservedChange(from: old) != nil, note)
            }
            if path.last?.access == .operatorsSet {
                #expect(new.reservedChange(from: old) ?? old.reservedChange(from: new) != nil, note)
            }
            guard old.content.manager == nil, new.content.manager == nil,
                !Self.bindingKeys.contains(path[0].name)
            else { continue }
            let plan = Plan(from: topology, to: changed, tenants: [], others: [new.key])
            #expect(plan.items.count == 1 && plan.items[0].changes.contains { !$0.hasPrefix("order") }, note)
        }
    }

    @Test func `these fields are reserved for operators`() {
        func reserved(_ keys: [Key]) -> [String] {
            keys.flatMap { $0.access == .tenants ? reserved($0.inner) : [$0.name] }
        }
        let names = Set(ObjectKind.all.flatMap { reserved($0.type.keys) })
        #expect(
            names.isSuperset(of: [
                "forward", "bgp", "host", "interface", "qos", "segment", "preference", "vxlan", "peers", "snippet",
                "daemon",
            ]))
    }

    @Test func `secrets are hidden in JSON and exports`() {
        for hides in [false, true] {
            let json = objects.map { $0.value(Style(.api, hidesSecrets: hides)).yaml }.joined()
            for text in [json, ManifestWriter.write(topology, hidesSecrets: hides)] {
                #expect(text.contains("s3cret") != hides && text.contains("protocol static") != hides)
            }
        }
    }
}
