// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// One way to make a sample topology larger. The cases follow from the declared fields of the sample's objects, and
/// `DeclarationTests` demand a sample for every field, so a new field needs no new case.
struct GrowthCase {
    typealias Objects = [(key: ObjectKey, value: Value)]

    let name: String
    /// The objects to write for a size. Copies differ in the fields that `varied` accepts.
    private let grow: (_ size: Int, _ varied: (String) -> Bool) -> Objects
    private let fields: [String]

    /// Several samples may give a case of the same name.
    static func all(in topology: Topology) -> [GrowthCase] { declarations(in: topology) + ofFields(in: topology) }

    /// Patterns of declarations are compared with the names of ports, and with those in rules. These are other objects, so the
    /// fields of one don't give these cases.
    private static func declarations(in topology: Topology) -> [GrowthCase] {
        guard let bridge = topology.bridges.values.filter({ !$0.workloads.isEmpty }).min(by: { $0.path < $1.path }),
            let chain = ObjectKey(Chain.kind, "\(bridge.path.tenant)/naming")
        else { return [] }
        func patterns(_ size: Int) -> Objects {
            let count = min(size, WorkloadSettings.maxPerBridge - 1)
            var value = TopologyObject(bridge).value(.api)
            value["workloads"] = .array(
                ((0..<count).map { "*a\($0)*b*" } + ["w*"]).map { ["name": .string($0), "enabled": true] })
            return [(bridge.key, value)]
        }
        func rules(_ size: Int) -> Objects {
            let names = (0..<size).map { Value.string("\(bridge.path.name)/w\($0)") }
            return [(chain, ["rules": [["id": "r", "match": ["inPort": .array(names)], "action": "drop"]]])]
        }
        func ports(_ size: Int) -> Objects {
            (0..<size).map {
                let port: Value = ["owner": "cni", "host": "h1", "interface": .string("w\($0)"), "keep": .integer(60)]
                return (.port(PortPath(device: bridge.path, name: "w\($0)")), port)
            }
        }
        return [
            GrowthCase(
                name: "declarations:patterns+rules", grow: { size, _ in patterns(size) + rules(size) }, fields: []),
            GrowthCase(
                name: "declarations:patterns+ports", grow: { size, _ in patterns(size) + ports(size) }, fields: []),
        ]
    }

    private static func ofFields(in topology: Topology) -> [GrowthCase] {
        topology.keys.sorted().flatMap { key -> [GrowthCase] in
            guard let value = topology[key]?.value(.api) else { return [] }
            let paths = value.listPaths
            let kind = topology.routers[key.path] != nil && key.kind == Port.kind ? "router-port" : key.kind.name
            let copies = GrowthCase(
                name: "\(kind):count",
                grow: { size, varied in (1...size).map { (key.copy($0), value.varying($0, varied)) } },
                fields: value.fieldNames)
            let others = topology.keys(of: key.kind, tenant: key.tenant).filter { $0 != key }.sorted()
            return [copies] + pairs(kind, key, value)
                + paths.flatMap { path -> [GrowthCase] in
                    let name = "\(kind):" + path.filter { Int($0) == nil }.joined(separator: ".")
                    return value[path].items.flatMap { item in
                        let list = GrowthCase(
                            name: name,
                            grow: { size, varied in
                                [(key, value.replacing(path, by: .array((0..<size).map { item.varying($0, varied) })))]
                            }, fields: item.fieldNames)
                        return [list]
                            + others.filter { item.renaming($0.shortName, to: "") != item }.flatMap {
                                references(name, key, value, path, item, to: $0)
                            }
                    }
                }
        }
    }

    /// Two lists of one object grow together, which shows costs that are their product. Where the first has networks, the nth
    /// item of the second moves to the nth network, as a range does within its subnet.
    private static func pairs(_ kind: String, _ key: ObjectKey, _ value: Value) -> [GrowthCase] {
        let lists = value.members.filter { $0.value.isArray && !$0.value.items.isEmpty }
        return lists.indices.flatMap { index in
            lists[(index + 1)...].map { second in
                let first = lists[index]
                let (one, other) = (first.value.items[0], second.value.items[0])
                let length = one.text.flatMap { try? InterfaceAddress(parsing: $0) }?.length
                func grow(_ size: Int, _ varied: (String) -> Bool) -> Objects {
                    var grown = value
                    grown[first.key] = .array((0..<size).map { one.varying($0) { varied($0) || $0.isEmpty } })
                    grown[second.key] = .array(
                        (0..<size).map { step in
                            length.map { other.shifting(step, networksOfLength: $0).varying(step) { $0 == "id" } }
                                ?? other.varying(step, varied)
                        })
                    return [(key, grown)]
                }
                return GrowthCase(name: "\(kind):\(first.key)+\(second.key)", grow: grow, fields: other.fieldNames)
            }
        }
    }

    /// For a list item that names an object of the same kind: a long path of such references, and a deep one that multiplies.
    private static func references(
        _ name: String, _ key: ObjectKey, _ value: Value, _ path: [String], _ item: Value, to target: ObjectKey
    ) -> [GrowthCase] {
        func nest(depth: Int, width: Int) -> Objects {
            (0...depth).map { level in
                let link = item.renaming(target.shortName, to: key.copy(level + 1).shortName)
                let items = (0..<(level < depth ? width : 0)).map { link.varying($0) { $0 == "id" } }
                return (level == 0 ? key : key.copy(level), value.replacing(path, by: .array(items)))
            }
        }
        return [
            GrowthCase(name: name + ":depth", grow: { size, _ in nest(depth: size, width: 1) }, fields: []),
            GrowthCase(
                name: name + ":fan-out", grow: { size, _ in nest(depth: 12, width: max(1, size / 12)) }, fields: []),
        ]
    }

    /// Ways to make the copies differ: in all fields, in one, or in none.
    var variants: [(Int) -> Objects] {
        [{ grow($0) { _ in true } }]
            + Set(fields + ["id"]).sorted().map { field in { grow($0) { $0 == field || $0 == "id" } } }
    }
}

extension ObjectKey {
    fileprivate var shortName: String { String(name.split(separator: "/").last ?? "") }
    fileprivate func copy(_ number: Int) -> ObjectKey { ObjectKey(kind, "\(name)-\(number)") ?? self }
}

extension Value {
    private var children: [(name: String, value: Value)] {
        isArray ? items.enumerated().map { ("\($0)", $1) } : members.map { ($0.key, $0.value) }
    }

    fileprivate var listPaths: [[String]] {
        (isArray ? [[]] : []) + children.flatMap { name, child in child.listPaths.map { [name] + $0 } }
    }

    fileprivate var fieldNames: [String] { members.map(\.key) + children.flatMap(\.value.fieldNames) }

    fileprivate subscript(_ path: [String]) -> Value {
        path.reduce(self) { value, name in value.children.first { $0.name == name }?.value ?? .null }
    }

    private func mapChildren(_ transform: (String, Value) -> Value) -> Value {
        if isArray { return .array(children.map(transform)) }
        return isObject ? Value(.object(children.map { Member($0, transform($0, $1)) })) : self
    }

    fileprivate func replacing(_ path: [String], by new: Value) -> Value {
        path.isEmpty ? new : mapChildren { $0 == path[0] ? $1.replacing(Array(path.dropFirst()), by: new) : $1 }
    }

    fileprivate func renaming(_ old: String, to new: String) -> Value {
        guard case .string(let text) = content else { return mapChildren { $1.renaming(old, to: new) } }
        return .string(text.split(separator: " ").map { $0 == old ? new : String($0) }.joined(separator: " "))
    }

    /// Moves all addresses, networks and ranges by some networks of a prefix length.
    fileprivate func shifting(_ step: Int, networksOfLength length: Int) -> Value {
        guard case .string(let text) = content else {
            return mapChildren { $1.shifting(step, networksOfLength: length) }
        }
        let ends = text.split(separator: "-", omittingEmptySubsequences: false).map { end -> String in
            let plain = end.prefix { $0 != "/" }
            guard let address = IPAddress(String(plain)), (1...64).contains(length) else { return String(end) }
            let high = address.high &+ UInt64(step) << UInt64(64 - length)
            return "\(IPAddress(high: high, low: address.low, family: address.family))\(end.dropFirst(plain.count))"
        }
        return .string(ends.joined(separator: "-"))
    }

    /// The nth copy: with the next numbers, addresses, networks and names.
    fileprivate func varying(_ step: Int, in field: String = "", _ varied: (String) -> Bool) -> Value {
        switch content {
        case .integer(let number) where varied(field): .integer(number + step)
        case .string(let text) where varied(field):
            .string(Self.varying(text, step, isName: ["id", "interface", ""].contains(field)))
        default: mapChildren { $1.varying(step, in: isArray ? field : $0, varied) }
        }
    }

    private static func varying(_ text: String, _ step: Int, isName: Bool) -> String {
        if let mac = MACAddress(text) { return "\(MACAddress(bits: mac.bits + UInt64(step)))" }
        if let own = try? InterfaceAddress(parsing: text), text.contains("/"), (1...64).contains(own.length) {
            let high = own.address.high &+ UInt64(step) << UInt64(64 - own.length)
            return "\(IPAddress(high: high, low: own.address.low, family: own.address.family))/\(own.length)"
        }
        // A range becomes a single value.
        let first = String(text.prefix { $0 != "-" })
        if let address = IPAddress(first) {
            return first == text
                ? "\(address.advanced(by: 2 * step))" : "\(address.advanced(by: step))-\(address.advanced(by: step))"
        }
        return Int(first).map { "\($0 + 2 * step)" } ?? (isName ? "\(text)\(step)" : text)
    }
}
