// SPDX-License-Identifier: Apache-2.0
import Editing
import Fields
import Manifest
import TestSupport
import Topology
import Wire

/// Makes up a tenant's requests from the declarations of kinds and fields. It knows no rights, and no faults.
///
/// Values are those that the field has in some sample, with names, addresses and numbers of the scene mixed in.
struct RequestGenerator {
    struct Request: CustomStringConvertible {
        var method: String
        var path: String
        var body = ""

        var description: String { "\(method) \(path) \(body)" }
    }

    private var random: SeededRandom
    private let tenant: String
    private let scene: Topology
    /// Values by the help text of their field, which tells fields of one name apart.
    private var samples: [String: [Value]] = [:]
    private let addresses: [IPAddress]
    private let macs: [MACAddress]
    /// Names of the scene's objects, also in their short forms, by their number of parts.
    private let names: [Int: [String]]
    /// The tenant's objects that touch the world outside of it, or can: routers, mirrors, cables and links to others.
    private let outer: [ObjectKey]
    private static let numbers = [0, 10, 100, 200]

    /// Objects with every field that manifests have.
    static let library = try? ManifestReader.read(
        path: "/" + #filePath.split(separator: "/").dropLast(3).joined(separator: "/")
            + "/Compatibility/Fixtures/objects.yaml"
    ).topology

    init(seed: UInt64, tenant: String, scene: Topology, addresses: [IPAddress], macs: [MACAddress]) {
        random = SeededRandom(seed: seed)
        self.tenant = tenant
        self.scene = scene
        self.addresses = addresses
        self.macs = macs
        outer = scene.keys.sorted().filter { key in
            guard key.tenant == tenant else { return false }
            guard let port = scene[key]?.as(Port.self) else { return [Router.kind, Mirror.kind].contains(key.kind) }
            return port.host != nil && port.vlan != .access(0) || port.peer.map { $0.device.tenant != tenant } == true
        }
        let favored = Array(repeating: outer.filter { $0.kind == Port.kind }, count: 8).joined()
        let all = (scene.keys.sorted() + favored).map { $0.name.split(separator: "/") }
        let tails = all.flatMap { parts in parts.indices.map { parts[$0...] } }
        names = Dictionary(grouping: tails, by: \.count).mapValues { $0.map { $0.joined(separator: "/") } }
        // The scene's values are valid here, so they count several times.
        for topology in [Self.library ?? Topology(), scene, scene, scene] {
            for key in topology.keys.sorted() { collect(topology[key]?.value(.api) ?? .null, key.kind.type.keys) }
        }
    }

    private mutating func collect(_ record: Value, _ keys: [Key]) {
        for key in keys.written(in: .api) {
            guard let value = record[key.apiName] else { continue }
            if !value.items.isEmpty { samples[key.help, default: []].append(value) }
            for item in value.items { collect(item, key.inner) }
        }
    }

    private mutating func chance(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &random) < percent }
    private mutating func pick<T>(_ list: [T]) -> T { list[Int.random(in: list.indices, using: &random)] }

    // MARK: - Values

    private mutating func varied(_ value: Value) -> Value {
        switch value.content {
        case .array(let items): .array(items.filter { _ in chance(90) }.prefix(4).map { varied($0) })
        case .object(let members):
            Value(.object(members.map { .init($0.key, chance(60) ? varied($0.value) : $0.value) }))
        case .integer: chance(70) ? .integer(pick(Self.numbers)) : value
        case .boolean: .boolean(chance(70))
        case .string(let text):
            .string(text.split(separator: " ").map { varied(word: String($0)) }.joined(separator: " "))
        case .null, .number: value
        }
    }

    private mutating func varied(word: String) -> String {
        let parts = word.split(separator: "/")
        if MACAddress(word) != nil { return chance(70) ? "\(pick(macs))" : word }
        if let address = parts.first.flatMap({ IPAddress(String($0)) }) {
            let other = chance(80) ? pick(addresses.filter { $0.family == address.family }) : address
            return (["\(other)"] + parts.dropFirst().map(String.init)).joined(separator: "/")
        }
        guard let list = names[parts.count], chance(parts.count > 1 ? 70 : 15) else { return word }
        return pick(list)
    }

    /// A record with one field changed, at any depth.
    private mutating func changed(_ record: Value, _ all: [Key]) -> Value {
        let keys = all.written(in: .api)
        let present = keys.filter { record[$0.apiName]?.items.isEmpty == false }
        let key = pick(present.isEmpty || chance(35) ? keys : present)
        var result = record
        // Most variations leave a value as it is.
        for _ in 0..<8 where result == record { result[key.apiName] = changed(record[key.apiName], of: key) }
        return result
    }

    private mutating func changed(_ own: Value?, of key: Key) -> Value? {
        if let own, own.isArray, !own.items.isEmpty, !key.inner.isEmpty, chance(40) {
            var items = own.items
            let index = pick(Array(items.indices))
            items[index] = changed(items[index], key.inner)
            return .array(items)
        }
        if let own, chance(70) { return chance(92) ? varied(own) : nil }
        return samples[key.help].map { varied(pick($0)) }
    }

    // MARK: - Requests

    /// An object, mostly the tenant's own, and often one that touches the world outside of the tenant.
    private mutating func key(in topology: Topology) -> ObjectKey {
        let all = Set(topology.keys + scene.keys).sorted()
        let own = all.filter { $0.tenant == tenant }
        if chance(8) { return pick(all) }
        let key = pick(chance(70) ? outer : own)
        return chance(90) ? key : ObjectKey(key.kind, key.name + "2") ?? key
    }

    private mutating func body(of key: ObjectKey, in topology: Topology) -> (old: Value, new: Value) {
        let like = scene.keys(of: key.kind).sorted()
        let old = (topology[key] ?? scene[key] ?? scene[pick(like)])?.value(.api) ?? [:]
        var new = changed(old, key.kind.type.keys)
        while chance(25) { new = changed(new, key.kind.type.keys) }
        return (old, new)
    }

    private func operation(_ key: ObjectKey, _ value: Value?, cascade: Bool = false) -> Value {
        let head: Value = ["kind": .string(key.kind.name), "name": .string(key.name)]
        guard let value else { return head.merging(["action": "delete", "cascade": .boolean(cascade)]) }
        return head.merging(["action": "put", key.kind.identifier: value])
    }

    /// Operations that make a device one of the other kind, with the same ports.
    private func conversion(of device: DevicePath, in topology: Topology) -> [Value] {
        let kinds = topology.routers[device] == nil ? [Bridge.kind, Router.kind] : [Router.kind, Bridge.kind]
        let ports = topology.ports(of: device).map { port in
            let kept = ["peer", "host", "interface", "addresses"]
            let members = TopologyObject(port).value(.api).members.filter { kept.contains($0.key) }
            return operation(port.key, Value(.object(members + [.init("kind", .string(kinds[1].name))])))
        }
        return [operation(ObjectKey(kinds[0], device), nil), operation(ObjectKey(kinds[1], device), [:])] + ports
    }

    private mutating func transaction(in topology: Topology) -> Value {
        var operations: [Value] = []
        repeat {
            let key = key(in: topology)
            if chance(25) { operations.append(operation(key, nil, cascade: chance(50))) }
            if chance(10), key.tenant != nil {
                operations += conversion(of: key.path, in: topology)
            } else if chance(85) {
                operations.append(operation(key, body(of: key, in: topology).new))
            }
        } while chance(50)
        return ["operations": .array(operations)]
    }

    /// The export of a tenant after a change of one object.
    private mutating func manifest(_ key: ObjectKey, in topology: Topology) -> String {
        var wanted = topology
        wanted[key] =
            chance(15) ? nil : TopologyObject(key, from: body(of: key, in: topology).new, Reading(.api), in: topology)
        return ManifestWriter.write(wanted, tenant: key.tenant ?? tenant, hidesSecrets: true)
    }

    /// The same kind of change as a command sends it, or a rename.
    private mutating func edit(_ key: ObjectKey, in topology: Topology) -> Value {
        var wanted = topology
        wanted[key] = TopologyObject(key, from: body(of: key, in: topology).new, Reading(.api), in: topology)
        let (old, new) = (Editor(topology).fields(of: key), Editor(wanted).fields(of: key))
        var fields = new.members.filter { old[$0.key] != $0.value }
        fields += old.members.filter { new[$0.key] == nil }.map { .init($0.key, .null) }
        let lists = (fields.isEmpty || chance(40) ? old.members : fields).filter(\.value.isArray)
        var edit: Value = ["action": topology[key] == nil ? "create" : "set", "fields": Value(.object(fields))]
        if chance(25) {
            edit = ["action": "rename", "to": .string(chance(70) ? "renamed" : pick(names[1] ?? []))]
        } else if chance(5) {
            edit = ["action": "delete", "cascade": .boolean(chance(50))]
        } else if !lists.isEmpty, chance(60) {
            let list = pick(lists)
            edit = [
                "action": pick(["add", "remove"]), "list": .string(list.key),
                "items": chance(50) ? varied(list.value) : list.value,
            ]
        }
        edit["kind"] = .string(key.kind.name)
        edit["name"] = .string(chance(80) ? key.name : key.ownName)
        return edit
    }

    mutating func next(in topology: Topology) -> Request {
        func text(_ value: Value) -> String { String(decoding: value.json, as: UTF8.self) }
        let key = key(in: topology)
        let path = "/v1/\(key.kind.plural)/\(key.name)"
        let (old, new) = body(of: key, in: topology)
        switch Int.random(in: 0..<135, using: &random) {
        case 100..<128:
            let edits = [edit(key, in: topology)] + (chance(20) ? [edit(self.key(in: topology), in: topology)] : [])
            return Request(method: "POST", path: "/v1/edits?dryRun=\(chance(15))", body: text(["edits": .array(edits)]))
        case 128..<133: return Request(method: "POST", path: "/v1/apply?merge=true", body: manifest(key, in: topology))
        case 133...:
            return Request(
                method: "GET", path: "/v1/export?kind=\(key.kind.name)&name=\(pick([key.name, key.ownName]))")
        case 0..<32:
            return Request(
                method: "PUT", path: path + (key.kind == Port.kind && chance(10) ? "?moves=true" : ""), body: text(new))
        case 32..<64:
            var patch = new.members.filter { old[$0.key] != $0.value }
            patch += old.members.filter { new[$0.key] == nil }.map { .init($0.key, .null) }
            return Request(method: "PATCH", path: path, body: text(Value(.object(patch))))
        case 64..<69:
            let query = key.kind == Port.kind && chance(50) ? "?assign=true" : ""
            return Request(
                method: "POST", path: "/v1/\(key.kind.plural)\(query)",
                body: text(new.merging(["name": .string(key.name)])))
        case 69..<73: return Request(method: "DELETE", path: path + "?cascade=\(chance(50))")
        case 73..<88: return Request(method: "POST", path: "/v1/transactions", body: text(transaction(in: topology)))
        case 88..<96:
            let query = pick(["", "", "?keep=true", "?dryRun=true", "?lab=true"])
            return Request(method: "POST", path: "/v1/apply" + query, body: manifest(key, in: topology))
        case 96..<97:
            return Request(
                method: pick(["PUT", "DELETE"]), path: "/v1/chains/\(key.path)/rules/all", body: #"{"action":"drop"}"#)
        default:
            let filter = pick(["", "?tenant=\(key.path.tenant)", "?device=\(key.path)", "?host=h1"])
            return Request(method: "GET", path: pick([path, "/v1/export", "/v1/\(key.kind.plural)" + filter]))
        }
    }
}
