// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Topology
import Wire

/// A kind of Neutron resource. Each depends only on kinds before it.
enum Resource: String, CaseIterable {
    case securityGroup = "security_group"
    case rule = "security_group_rule"
    case network, subnet, router, port
    case floatingIP = "floatingip"

    var plural: String { rawValue + "s" }
    /// The name in types of errors, such as `SecurityGroup`.
    var title: String {
        self == .floatingIP
            ? "FloatingIP" : rawValue.split(separator: "_").map { $0.prefix(1).uppercased() + $0.dropFirst() }.joined()
    }
    var rank: Int { Self.allCases.firstIndex(of: self) ?? 0 }

    /// Paths have hyphens where bodies have underscores.
    init?(plural: some StringProtocol) {
        guard plural.last == "s" else { return nil }
        self.init(rawValue: String(plural.dropLast().map { $0 == "-" ? "_" : $0 }))
    }
}

struct Reference: Hashable, Comparable {
    let kind: Resource
    let id: String

    init(_ kind: Resource, _ id: String) { (self.kind, self.id) = (kind, id) }
    static func < (a: Reference, b: Reference) -> Bool { (a.kind.rank, a.id) < (b.kind.rank, b.id) }
}

/// All Neutron resources, as JSON in the shape of Neutron's API.
struct Cloud {
    private var tables: [Resource: [String: Value]] = [:]
    /// The stored values of the resources that were set since; null for new ones.
    private(set) var before: [Reference: Value] = [:]
    /// Counts changes. Each change writes it, so two that were planned from the same resources conflict.
    private(set) var serial = 0
    /// Whether the resources are a copy of a neutron-server's.
    var isMirror = false
    private static let stateName = "state"

    init(_ topology: Topology) {
        for stored in NeutronResource.all(in: topology) {
            let parts = stored.name.split(separator: ".")
            if stored.name == Self.stateName {
                (serial, isMirror) = (stored.attributes.number("serial") ?? 0, stored.attributes.flag("mirror"))
            } else if parts.count == 2, let kind = Resource(plural: parts[0]) {
                tables[kind, default: [:]][String(parts[1])] = stored.attributes
            }
        }
    }

    subscript(_ kind: Resource, _ id: String) -> Value? {
        get { tables[kind]?[id] }
        set {
            if before[Reference(kind, id)] == nil { before[Reference(kind, id)] = tables[kind]?[id] ?? .null }
            tables[kind, default: [:]][id] = newValue
        }
    }

    /// The resources of a kind, in order of their ids.
    func all(_ kind: Resource, where isWanted: (Value) -> Bool = { _ in true }) -> [Value] {
        (tables[kind] ?? [:]).filter { isWanted($0.value) }.sorted { $0.key < $1.key }.map { $0.value }
    }

    func all(_ kind: Resource, _ key: String, _ value: String) -> [Value] { all(kind) { $0.string(key) == value } }

    var hasNoDevices: Bool { tables[.network]?.isEmpty != false && tables[.router]?.isEmpty != false }

    func ports(ofRouter id: String) -> [Value] { all(.port) { $0.router == id } }

    /// Stores the changed resources, and the objects that are derived from them.
    mutating func save(to edit: inout TopologyEdit) throws {
        if before.isEmpty { return }
        for reference in before.keys {
            let name = "\(reference.kind.plural).\(reference.id)"
            if let value = self[reference.kind, reference.id] {
                edit.put(try NeutronResource(name: name, value))
            } else {
                edit.delete(NeutronResource(name: name).key)
            }
        }
        edit.put(
            try NeutronResource(name: Self.stateName, ["serial": .integer(serial &+ 1), "mirror": .boolean(isMirror)]))
        try Drawing(self, in: edit.topology).update(&edit)
        before = [:]
    }
}

/// Attributes of resources. Missing ones read as empty.
extension Value {
    func string(_ key: String) -> String { self[key]?.text ?? "" }
    func flag(_ key: String) -> Bool { self[key] == true }
    func number(_ key: String) -> Int? { Int(string(key)) }
    func list(_ key: String) -> [Value] { self[key]?.items ?? [] }
    func address(_ key: String) -> IPAddress? { IPAddress(string(key)) }
    /// An address alone is a network of one. Host bits are ignored.
    func network(_ key: String) -> Prefix? { self[key]?.prefix }
    var prefix: Prefix? {
        text.flatMap { IPAddress($0) }.map { Prefix($0, length: $0.family.width) }
            ?? (try? InterfaceAddress(parsing: text ?? ""))?.network
    }

    var id: String { string("id") }
    var project: String { string("project_id") }

    /// The router that a port belongs to.
    var router: String? {
        [DeviceOwner.interface, DeviceOwner.gateway].contains(string("device_owner")) ? string("device_id") : nil
    }
    /// A port's addresses.
    var addresses: [IPAddress] { list("fixed_ips").compactMap { $0.address("ip_address") } }
    /// The subnets of a port's addresses.
    var subnets: [String] { list("fixed_ips").map { $0.string("subnet_id") } }
}

/// Values of `device_owner` for ports without a machine.
enum DeviceOwner {
    static let interface = "network:router_interface"
    static let gateway = "network:router_gateway"
    static let floating = "network:floatingip"
}
