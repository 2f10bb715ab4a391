// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections

/// Tenant objects by name. A change copies a few tree nodes, and comparisons skip shared storage.
package struct NamedTable<Value: Sendable & Equatable>: Sendable, Equatable {
    private var tenants = TreeDictionary<Name, Shards>()

    package init() {}

    package subscript(_ path: DevicePath) -> Value? {
        get { tenants[Name(path.tenant)]?[Name(path.name)]?.as(Value.self) }
        set {
            if let newValue {
                tenants[Name(path.tenant), default: Shards()][Name(path.name)] = SharedValue(newValue)
            } else {
                tenants[Name(path.tenant)]?[Name(path.name)] = nil
                if tenants[Name(path.tenant)]?.trees.isEmpty == true { tenants[Name(path.tenant)] = nil }
            }
        }
    }

    /// All names, unordered.
    package var keys: some Sequence<DevicePath> {
        tenants.lazy.flatMap { tenant, shards in
            shards.all.lazy.map { DevicePath(tenant: tenant.text, name: $0.key.text) }
        }
    }

    /// Everything, unordered.
    package var values: some Sequence<Value> {
        // A generic key path is instantiated on each use, which costs thousands of instructions.
        tenants.values.lazy.flatMap { $0.values.lazy.map { $0.as(Value.self) } }
    }

    /// A tenant's values, unordered.
    package func values(of tenant: String) -> some Sequence<Value> {
        (tenants[Name(tenant)]?.values ?? []).lazy.map { $0.as(Value.self) }
    }

    func count(of tenant: String) -> Int { tenants[Name(tenant)]?.trees.values.reduce(0) { $0 + $1.count } ?? 0 }

    package var isEmpty: Bool { tenants.isEmpty }

    /// The names whose values differ.
    package func changes(to other: Self) -> Set<DevicePath> {
        if self == other { return [] }
        var changed: Set<DevicePath> = []
        for tenant in Set(tenants.keys).union(other.tenants.keys) {
            for name in (tenants[tenant] ?? Shards()).changes(to: other.tenants[tenant] ?? Shards()) {
                changed.insert(DevicePath(tenant: tenant.text, name: name.text))
            }
        }
        return changed
    }
}

/// One tenant's objects in several trees. Trees tell quickly whether they differ, but not where.
private struct Shards: Sendable, Equatable {
    private(set) var trees: [UInt8: TreeDictionary<Name, Shared>] = [:]

    private static func shard(of name: Name) -> UInt8 { UInt8(truncatingIfNeeded: name.nameHash) & 63 }

    subscript(_ name: Name) -> Shared? {
        get { trees[Self.shard(of: name)]?[name] }
        set {
            let shard = Self.shard(of: name)
            trees[shard, default: [:]][name] = newValue
            if newValue == nil, trees[shard]?.isEmpty == true { trees[shard] = nil }
        }
    }

    var all: some Sequence<(key: Name, value: Shared)> { trees.values.joined() }
    var values: [Shared] { trees.values.flatMap { $0.values } }

    func changes(to other: Shards) -> [Name] {
        if self == other { return [] }
        var changed: [Name] = []
        for shard in Set(trees.keys).union(other.trees.keys) {
            let (old, new) = (trees[shard] ?? [:], other.trees[shard] ?? [:])
            if old == new { continue }
            for (name, value) in old where new[name] != value { changed.append(name) }
            for name in new.keys where old[name] == nil { changed.append(name) }
        }
        return changed
    }
}

/// A ``NamedTable`` with indexes, which its subscript maintains.
package protocol IndexedTable: Sendable, Equatable {
    associatedtype Object: TenantObject
    var all: NamedTable<Object> { get }
    subscript(_ path: DevicePath) -> Object? { get set }
}

extension IndexedTable {
    package var keys: some Sequence<DevicePath> { all.keys }
    package var values: some Sequence<Object> { all.values }
    package func values(of tenant: String) -> some Sequence<Object> { all.values(of: tenant) }
    package var isEmpty: Bool { all.isEmpty }

    package static func == (a: Self, b: Self) -> Bool { a.all == b.all }
}
