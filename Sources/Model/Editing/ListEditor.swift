// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Topology

/// Adds to and removes from the value of one field. Items are compared in their canonical spelling.
struct ListEditor {
    let key: Key
    /// Gets the mistakes in new items.
    private let scope: Scope

    init(_ key: Key, _ scope: Scope) {
        var scope = scope
        scope.key = key.name
        (self.key, self.scope) = (key, scope)
    }

    /// Adding an item that the list has already changes nothing, so scripts can repeat themselves.
    func adding(_ given: [Value], to list: Value?, before id: String?) throws -> Value? {
        if key.shape == .map {
            // The last value of a name wins. Resolving aliases would take quadratic time with repeated names.
            var seen: Set<String> = []
            let entries = given.flatMap { scope.reading.members($0, scope.object) }
            let unique: [Value.Member] = entries.reversed().filter { seen.insert($0.key).inserted }.reversed()
            return merging(Value(.object(unique)), into: list)
        }
        var items = list?.items ?? []
        guard let position = id.map(items.index(ofID:)) ?? items.count else { throw noItem(id ?? "") }
        var known = Set(
            canonical(Array(items.prefix(position + given.count)), quietly: true).flatMap {
                [$0.yaml, $0.withoutID.yaml]
            })
        let new = canonical(given).filter { known.insert($0.yaml).inserted }
        items.insert(contentsOf: new, at: position)
        return items.isEmpty ? list : .array(items)
    }

    func removing(_ given: [Value], from list: Value?) throws -> Value? {
        if key.shape == .map {
            let spelled = given.flatMap { $0.text.map { [$0] } ?? $0.members.map(\.key) }
            let names = Set(spelled.map { KeyAliases.key(for: $0, among: key.entryNames) ?? $0 })
            if let missing = names.subtracting(list?.members.map(\.key) ?? []).min() { throw noItem(missing) }
            return Value(.object(list?.members.filter { !names.contains($0.key) } ?? []))
        }
        let items = list?.items ?? []
        let gone = try positions(of: given, in: items)
        return .array(items.indices.filter { !gone.contains($0) }.map { items[$0] })
    }

    /// Merges a manifest's value into the current one: scalars are replaced, maps and lists only grow. A list that is written
    /// as `{ replace: [...] }` takes the place of the current one.
    func merging(_ given: Value, into current: Value?) -> Value? {
        if key.shape == .list, let whole = given.replacement { return whole }
        guard let current, key.shape != .scalar else { return withoutReplacements(given) }
        if given.isNull { return current }
        // `dhcp: true` keeps the settings that DHCP has, and `dhcp: false` switches it off.
        if !key.inner.isEmpty, key.accepts(false), let isOn = Form.flag.read(given, quiet) {
            return isOn ? current : given
        }
        switch key.shape {
        case .list: return .array(merging(items: given.items, into: current.items))
        case .record where given.isObject: return Self.merging(given, into: current, keys: key.inner, scope)
        case .map where given.isObject:
            var given = given.resolvingAliases(among: key.entryNames)
            for member in given.members where key.inner.contains(where: \.identifiesItem) && member.value.isObject {
                guard let existing = current[member.key] else { continue }
                given[member.key] = Self.merging(member.value, into: existing, keys: key.inner, scope)
            }
            let names = Set(given.members.map(\.key))
            return Value(
                .object(current.members.filter { !names.contains($0.key) } + withoutReplacements(given).members))
        default: return given
        }
    }

    /// A new record, or a map's new records, have no lists to replace.
    private func withoutReplacements(_ given: Value) -> Value {
        func plain(_ record: Value) -> Value {
            var record = record
            for member in record.members where key.inner.contains(where: { $0.name == member.key && $0.shape == .list })
            {
                if let whole = member.value.replacement { record[member.key] = whole }
            }
            return record
        }
        guard key.shape == .map, !key.inner.isEmpty else { return key.shape == .record ? plain(given) : given }
        var map = given
        for member in given.members where member.value.members.contains(where: { $0.value.replacement != nil }) {
            map[member.key] = plain(member.value)
        }
        return map
    }

    /// Merges the keys of a record.
    static func merging(_ given: Value, into current: Value, keys: [Key], _ scope: Scope) -> Value {
        let keys = keys.written(in: .manifest)
        var merged = Value(current.content, at: given.position)
        for member in scope.reading.members(given, scope.object, known: keys.map(\.name)) {
            guard let key = keys.first(where: { $0.name == member.key }) else { continue }
            merged[key.name] = ListEditor(key, scope).merging(member.value, into: current[key.name])
        }
        return merged
    }

    private func merging(items given: [Value], into current: [Value]) -> [Value] {
        let identifying = key.inner.filter(\.identifiesItem).map(\.name)
        func identity(_ item: Value) -> String {
            identifying.isEmpty ? item.withoutID.yaml : Value.array(identifying.map { item[$0] ?? .null }).yaml
        }
        var items = current
        let known = canonical(current, quietly: true)
        var positions = Dictionary(zip(known.map(identity), 0...)) { first, _ in first }
        let ids = Dictionary(current.indices.map { (current.id(at: $0), $0) }) { first, _ in first }
        var merged: Set<Int> = []
        for spelled in given {
            for item in canonical([spelled]) {
                if let id = item["id"]?.text {
                    // Merging the conditions of two rules would allow what neither does.
                    if let index = ids[id] { items[index] = item } else { items.append(item) }
                } else if let index = positions[identity(item)] {
                    guard !identifying.isEmpty, spelled.isObject, merged.insert(index).inserted else { continue }
                    // A shorthand such as `defaultOnly` would conflict with the key that it is stored as.
                    items[index].members.removeAll { spelled[$0.key] == nil && item[$0.key]?.yaml == $0.value.yaml }
                    items[index] = Self.merging(spelled, into: items[index], keys: key.inner, scope)
                } else {
                    positions[identity(item)] = items.count
                    items.append(item)
                }
            }
        }
        return items
    }

    // MARK: - Comparing items

    /// A scope for values that may be incomplete.
    private var quiet: Scope {
        var quiet = Scope(Reading(.manifest), "", path: scope.path)
        quiet.parent = scope.parent
        quiet.reading.context = scope.reading.context
        return quiet
    }

    /// An item may stand for several. One that can't be read stays as it is.
    private func canonical(_ items: [Value], quietly: Bool = false) -> [Value] {
        var scope = quietly ? quiet : scope
        if !key.inner.isEmpty { scope.object += " \(key.name)" }
        return items.flatMap { item -> [Value] in
            guard var read = key.normalize([item], scope)?.items, !read.isEmpty else { return [item] }
            // The writer omits the id 1 at position 1.
            if let id = item["id"]?.text { read[0]["id"] = .string(id) }
            return read
        }
    }

    private func positions(of given: [Value], in items: [Value]) throws -> Set<Int> {
        let hasIDs = key.inner.contains { $0.name == "id" }
        let exact = Dictionary(grouping: zip(canonical(items, quietly: true), 0...), by: \.0.withoutID.yaml).mapValues {
            $0.map(\.1)
        }
        let ids = Dictionary(items.indices.map { (items.id(at: $0), $0) }) { first, _ in first }
        var seen: Set<String> = []
        return try Set(
            given.flatMap { spelled -> [Int] in
                if hasIDs, let index = spelled.text.flatMap({ ids[$0] }) { return [index] }
                let wanted = canonical([spelled], quietly: true)
                if case let found = wanted.compactMap({ exact[$0.yaml] }), found.count == wanted.count {
                    return zip(wanted, found).flatMap { seen.insert($0.yaml).inserted ? $1 : [] }
                }
                let part = spelled.isObject ? spelled : wanted[0]
                guard given.count == 1, !part.members.isEmpty else { throw noItem(spelled.words()) }
                return [try position(ofItemWith: part, in: items)]
            })
    }

    /// The only item that has all keys of `part`.
    private func position(ofItemWith part: Value, in items: [Value]) throws -> Int {
        var found = Array(items.indices)
        let quiet = quiet
        for member in part.members {
            let inner = try FieldPath(member.key, among: key.inner.written(in: .manifest)).root
            let wanted = inner.normalize(member.value, quiet)?.words()
            found = found.filter { index in
                if inner.name == "id" { return items.id(at: index) == wanted }
                return (items[index][inner.name].flatMap { inner.normalize($0, quiet)?.words() } ?? inner.usual)
                    == wanted
            }
        }
        if found.count == 1 { return found[0] }
        if found.isEmpty { throw noItem(part.words()) }
        throw MachineError(
            .invalid, scope.object,
            "\(found.count) items of \(key.name) match: \(found.prefix(3).map { items[$0].yaml }.joined(separator: ", "))",
            "give more of the item's keys")
    }

    private func noItem(_ words: String) -> MachineError {
        MachineError(
            .notFound, scope.object, "\(key.name) has no item \"\(words.prefix(200))\"",
            "selvage describe lists its items")
    }
}

extension Value {
    fileprivate var replacement: Value? {
        guard members.count == 1, let whole = self["replace"] else { return nil }
        return whole.isArray ? whole : whole.text.map { _ in .array([whole]) }
    }
    fileprivate var withoutID: Value { isObject ? Value(.object(members.filter { $0.key != "id" })) : self }
}
