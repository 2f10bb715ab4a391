// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Manifest
import Topology

/// Changes objects of any kind as a person would change their manifest: it writes an object's fields as a manifest has them,
/// changes that value, and reads it again. The caller checks rights and validates the result.
package struct Editor {
    package internal(set) var result: TopologyEdit
    /// Has the mistakes in values. The result is useless if there are any.
    package let reading = Reading(.manifest)
    /// The former keys of renamed objects, by their new keys.
    package internal(set) var formerKeys: [ObjectKey: ObjectKey] = [:]
    /// Side effects that the user should know of.
    package internal(set) var notes: [String] = []
    /// Sees the fields of each router port before they are read.
    package var vetPort: (Value) throws -> Void = { _ in }
    /// The tenant whose key makes the change. The editor sees only what that key may see, so no error can reveal more.
    let author: String?
    let objectLimit: UInt32?
    let style: Style

    package init(_ topology: Topology, author: String? = nil, hidesSecrets: Bool = false) {
        result = TopologyEdit(author.map(topology.view) ?? topology)
        self.author = author
        objectLimit = author.flatMap { topology.limit(.objectsPerChange, of: $0) }
        style = Style(.manifest, hidesSecrets: hidesSecrets)
    }

    package var topology: Topology { result.topology }

    package mutating func apply(_ edit: Edit) throws {
        let key = try edit.action == .create ? newKey(edit.kind, edit.name) : find(edit.kind, edit.name)
        switch edit.action {
        case .create, .set: try set(edit, of: key)
        case .add, .remove: try changeList(edit, of: key)
        case .rename: try rename(key, to: edit.arguments["to"]?.text ?? "")
        case .delete where key.kind.layout == .inTenant && edit.arguments["cascade"] == true:
            for own in topology.keys where own.tenant == key.name {
                for gone in topology.cascade(of: own) + [own] { result.delete(gone) }
            }
            result.delete(key)
        case .delete:
            let dependents = edit.arguments["cascade"] == true ? topology.cascade(of: key) : topology.monitors(on: key)
            if let part = Set(topology.parts(of: key)).subtracting(dependents).min() {
                throw MachineError(.invalid, key, "still has \(part.name)", "delete that first, or add --cascade")
            }
            for gone in dependents + [key] { result.delete(gone) }
        }
    }

    private mutating func set(_ edit: Edit, of key: ObjectKey) throws {
        var value = fields(of: key)
        let keys = key.kind.editableKeys
        for member in edit.arguments["expected"]?.resolvingAliases(among: keys.map(\.name)).members ?? []
        where (value[member.key] ?? .null).json != member.value.json {
            throw MachineError(
                .conflict, key, "\(member.key) was changed meanwhile", "check the new value, then retry")
        }
        // A whole value comes before the paths into it. Removals come first, because `selvage edit` sends a key that was
        // respelled as its alias as a removal and an assignment.
        func order(_ path: FieldPath, _ member: Value.Member) -> (Int, Int, String) {
            (path.depth, member.value.isNull ? 0 : 1, member.key)
        }
        let assignments = try edit.fields.map { (try FieldPath($0.key, among: keys), $0) }
        for (path, member) in assignments.sorted(by: { order($0.0, $0.1) < order($1.0, $1.1) }) {
            if path.root.name == "ports", edit.action == .set {
                throw MachineError(
                    .invalid, key, "ports are objects of their own", "use selvage create port, set port and delete port"
                )
            }
            if path.root.name == "links", edit.action == .set, !Link.isWritten(at: key) {
                throw MachineError(
                    .invalid, key, "a bridge's links can't be replaced as a whole", "use selvage add and selvage remove"
                )
            }
            // In a new object an empty value is probably an unset shell variable, and the reader refuses the dangerous ones.
            try path.update(&value) { _ in member.value.isNull && edit.action == .set ? nil : member.value }
        }
        try store(value, at: key)
    }

    private mutating func changeList(_ edit: Edit, of key: ObjectKey) throws {
        let keys = key.kind.editableKeys
        let path = try FieldPath(edit.arguments["list"]?.text ?? "", among: keys)
        guard let list = path.key, list.shape == .list || list.shape == .map else {
            let lists = keys.filter { $0.shape == .list }.map(\.name).joined(separator: ", ")
            throw MachineError(
                .invalid, key, "\(path.text) is not a list",
                "use selvage set; the lists are: \(lists.isEmpty ? "none" : lists)")
        }
        let items = edit.arguments["items"]?.items ?? []
        if path.isRoot, key.kind.layout == .devices {
            switch (list.name, edit.action) {
            case ("ports", .add): return try mergeSection(Port.kind, .array(items), within: key.name)
            case ("ports", _):
                for item in items { result.delete(try find(Port.kind, "\(key.name)/\(item.words())")) }
                return
            case ("links", .add): return try addLinks(items, to: key)
            case ("links", _): return try removeLinks(items, from: key)
            default: break
            }
        }
        var value = fields(of: key)
        let editor = ListEditor(list, scope(of: key))
        try reading.resolvingNames(of: key.path.tenant, in: topology) {
            try path.update(&value) {
                if edit.action == .add {
                    return try editor.adding(items, to: $0, before: edit.arguments["before"]?.text)
                }
                let rest = try editor.removing(items, from: $0)
                // The reader refuses null where no value means any, as in a rule that has lost its last port.
                return rest == [] && !path.isRoot ? .null : rest
            }
        }
        if reading.mistakes.isEmpty { try store(value, at: key) }
    }

    func scope(of key: ObjectKey) -> Scope {
        var scope = Scope(reading, key.label, path: key.name)
        scope.parent = topology[key]?.content
        return scope
    }

    // MARK: - Names

    /// An existing object by its name, or by a unique end of it.
    package func find(_ kind: ObjectKind, _ name: String) throws -> ObjectKey {
        if let key = ObjectKey(kind, name) {
            try checkAccess(to: key)
            if exists(key) { return key }
        }
        let all =
            (kind.layout == .inTenant ? topology.tenants.compactMap { ObjectKey(kind, $0) } : topology.keys(of: kind))
            .filter(isVisible)
        var found = all.filter { $0.name.hasSuffix("/" + name) }.sorted()
        // Links are named after devices, and workloads often are too.
        if case let unlinked = found.filter({ topology[$0]?.as(Port.self)?.peer == nil }), !unlinked.isEmpty {
            found = unlinked
        }
        guard let key = found.first else {
            if kind == Port.kind, let stopped = topology.stoppedWorkload(named: name, of: author) {
                throw MachineError(.notFound, name, stopped.reason, stopped.remedy)
            }
            let similar = suggestion(name, all.prefix(1000).map(\.name).sorted())
            let remedy = all.isEmpty || similar.count > 200 ? "selvage get \(kind.plural) lists them" : similar
            throw MachineError(.notFound, name, "there is no such \(kind.words)", remedy)
        }
        guard found.count == 1 else {
            let some = found.prefix(4).map(\.name).joined(separator: " or ")
            throw MachineError(.invalid, name, "matches \(found.count) \(kind.words)s", "write \(some)")
        }
        try checkAccess(to: key)
        return key
    }

    func newKey(_ kind: ObjectKind, _ name: String) throws -> ObjectKey {
        guard let key = ObjectKey(kind, name) else {
            let form = kind.naming.parts.joined(separator: "/").uppercased()
            throw MachineError(
                .invalid, name, "is not a valid \(kind.words) name", "write \(form); in each part, \(nameRule)")
        }
        try checkAccess(to: key)
        if let taken = exists(key) ? kind : topology.rival(of: key) {
            throw MachineError(
                .conflict, name, "this \(taken.words) exists already",
                "change it with selvage set, or choose another name")
        }
        if kind.naming == .ofDevice, topology.routers[key.path] == nil { _ = try find(Bridge.kind, "\(key.path)") }
        return key
    }

    private func exists(_ key: ObjectKey) -> Bool {
        topology[key] != nil || key.kind.layout == .inTenant && topology.tenants.contains(key.name)
    }

    private func isVisible(_ key: ObjectKey) -> Bool {
        author == nil || author == (key.kind.layout == .inTenant ? key.name : key.tenant)
    }

    func checkAccess(to key: ObjectKey) throws {
        guard isVisible(key) else { throw ForeignObject(tenant: key.tenant) }
        let manager = key.tenant == NeutronResource.tenant ? NeutronResource.owner : topology[key]?.content.manager
        // Containers' and guests' ports have settings that are the user's.
        let isDerived = key.kind != Port.kind || topology[key]?.content.ownership.origin != nil
        if let manager, isDerived || manager == NeutronResource.owner || manager == Topology.cluster {
            throw MachineError(.invalid, key, "is managed by \(manager)", "change the object that it was made for")
        }
    }
}

/// A tenant's key named an object outside its tenant.
package struct ForeignObject: Error {
    /// `nil` for an object of operators.
    package let tenant: String?
}
