// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections

/// Tenant objects by name. A change copies a few tree nodes, and comparisons skip shared storage.
package struct NamedTable<Value: Sendable & Equatable>: Sendable, Equatable {
    private var tenants = TreeDictionary<Name, TreeDictionary<Name, Shared>>()

    package init() {}

    package subscript(_ path: DevicePath) -> Value? {
        get { tenants[Name(path.tenant)]?[Name(path.name)]?.as(Value.self) }
        set {
            if let newValue {
                tenants[Name(path.tenant), default: [:]][Name(path.name)] = SharedValue(newValue)
            } else {
                tenants[Name(path.tenant)]?[Name(path.name)] = nil
                if tenants[Name(path.tenant)]?.isEmpty == true { tenants[Name(path.tenant)] = nil }
            }
        }
    }

    /// All names, unordered.
    package var keys: some Sequence<DevicePath> {
        tenants.lazy.flatMap { tenant, things in things.keys.lazy.map { DevicePath(tenant: tenant.text, name: $0.text) }
        }
    }

    /// Everything, unordered.
    package var values: some Sequence<Value> {
        // A generic key path is instantiated on each use, which costs thousands of instructions.
        tenants.values.lazy.flatMap { $0.values.lazy.map { $0.as(Value.self) } }
    }

    /// A tenant's values, unordered.
    package func values(of tenant: String) -> some Sequence<Value> {
        (tenants[Name(tenant)] ?? [:]).values.lazy.map { $0.as(Value.self) }
    }

    func count(of tenant: String) -> Int { tenants[Name(tenant)]?.count ?? 0 }

    package var isEmpty: Bool { tenants.isEmpty }

    /// The names whose values differ.
    func changes(to other: Self) -> Set<DevicePath> {
        if self == other { return [] }
        var changed: Set<DevicePath> = []
        for tenant in Set(tenants.keys).union(other.tenants.keys) {
            let (old, new) = (tenants[tenant] ?? [:], other.tenants[tenant] ?? [:])
            if old == new { continue }
            for (name, value) in old where new[name] != value {
                changed.insert(.init(tenant: tenant.text, name: name.text))
            }
            for name in new.keys where old[name] == nil { changed.insert(.init(tenant: tenant.text, name: name.text)) }
        }
        return changed
    }
}
