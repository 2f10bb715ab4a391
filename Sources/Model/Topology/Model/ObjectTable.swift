// SPDX-License-Identifier: Apache-2.0

/// Access to the property of ``Topology`` that keeps the objects of one kind.
final class ObjectTable: @unchecked Sendable {  // The closures capture only key paths.
    let get: (Topology, ObjectKey) -> TopologyObject?
    let set: (inout Topology, ObjectKey, TopologyObject?) -> Void
    let keys: (Topology) -> [ObjectKey]
    /// Keys of the objects that differ between two topologies.
    let changes: (Topology, Topology) -> [ObjectKey]

    init<T: TenantObject>(_ path: WritableKeyPath<Topology, NamedTable<T>>) {
        get = { $0[keyPath: path][$1.path].map { TopologyObject($0) } }
        set = { $0[keyPath: path][$1.path] = $2?.as() }
        keys = { $0[keyPath: path].keys.map { ObjectKey(T.kind, $0) } }
        changes = { $0[keyPath: path].changes(to: $1[keyPath: path]).map { ObjectKey(T.kind, $0) } }
    }

    init<T: IndexedTable>(_ path: WritableKeyPath<Topology, T>) {
        get = { $0[keyPath: path][$1.path].map { TopologyObject($0) } }
        set = { $0[keyPath: path][$1.path] = $2?.as() }
        keys = { $0[keyPath: path].keys.map { ObjectKey(T.Object.kind, $0) } }
        changes = { $0[keyPath: path].all.changes(to: $1[keyPath: path].all).map { ObjectKey(T.Object.kind, $0) } }
    }

    init<Name, T: ObjectType>(_ path: WritableKeyPath<Topology, [Name: T]>, by name: @escaping (ObjectKey) -> Name) {
        get = { $0[keyPath: path][name($1)].map { TopologyObject($0) } }
        set = { $0[keyPath: path][name($1)] = $2?.as() }
        keys = { $0[keyPath: path].values.map { $0.key } }
        changes = { old, new in
            let (old, new) = (old[keyPath: path], new[keyPath: path])
            var keys: [ObjectKey] = []
            if old == new { return keys }
            for (name, object) in old where new[name] != object { keys.append(object.key) }
            for (name, object) in new where old[name] == nil { keys.append(object.key) }
            return keys
        }
    }

    static let ports = ObjectTable()

    private init() {
        get = { $0.ports[$1.portPath].map { TopologyObject($0) } }
        set = { $0.ports[$1.portPath] = $2?.as(Port.self) }
        keys = { $0.ports.keys.map(ObjectKey.port) }
        changes = { $0.ports.changes(to: $1.ports).map { ObjectKey.port($0.path) } }
    }
}

extension Topology {
    /// An object of any kind. A new value must have the key that it is set at.
    package subscript(_ key: ObjectKey) -> TopologyObject? {
        get {
            guard let table = key.kind.table else { return objects[key.kind]?[key.path] }
            return table.get(self, key)
        }
        set {
            if let table = key.kind.table { return table.set(&self, key, newValue) }
            objects[key.kind, default: .init()][key.path] = newValue
            if objects[key.kind]?.isEmpty == true { objects[key.kind] = nil }
        }
    }

    /// Keys of all objects, unordered.
    package var keys: [ObjectKey] { ObjectKind.all.flatMap { keys(of: $0) } }

    /// Keys of the objects of a kind, unordered.
    package func keys(of kind: ObjectKind) -> [ObjectKey] {
        kind.table?.keys(self) ?? objects[kind]?.keys.map { ObjectKey(kind, $0) } ?? []
    }

    /// The same, narrowed where the kind has tenants, devices or hosts.
    package func keys(of kind: ObjectKind, tenant: String?, device: String? = nil, host: String? = nil) -> [ObjectKey] {
        var found: [ObjectKey]?
        if kind.naming == .ofDevice, let host {
            found = ports.bound(to: host).values.joined().filter { device == nil || $0.device.description == device }
                .map(ObjectKey.port)
        } else if kind.naming == .ofDevice, let device {
            found = DevicePath(device).map { ports.ports(of: $0).map(\.key) } ?? []
        }
        return (found ?? keys(of: kind)).filter { tenant == nil || $0.tenant == nil || $0.tenant == tenant }
    }

    /// The first `limit` of some keys in order of name, from behind a name on.
    package static func page(of keys: [ObjectKey], after: String, limit: Int) -> (keys: [ObjectKey], hasMore: Bool) {
        var (best, count): ([(name: String, key: ObjectKey)], Int) = ([], 0)
        var bound: String?
        func trim() {
            best.sort { $0.name < $1.name }
            best.removeLast(max(0, best.count - limit))
            bound = best.last?.name
        }
        for key in keys {
            let name = key.name
            guard name > after else { continue }
            count += 1
            if bound.map({ name < $0 }) ?? true { best.append((name, key)) }
            if best.count == 2 * limit { trim() }
        }
        trim()
        return (best.map { $0.key }, count > limit)
    }

    /// Keys of the objects of a kind that differ in another topology.
    package func changes(of kind: ObjectKind, to new: Topology) -> [ObjectKey] {
        kind.table?.changes(self, new)
            ?? (objects[kind] ?? .init()).changes(to: new.objects[kind] ?? .init()).map { ObjectKey(kind, $0) }
    }
}
