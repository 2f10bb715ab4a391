// SPDX-License-Identifier: Apache-2.0

/// Forms that are made of other forms.
extension Form {
    package static func optional<W>(_ form: Form<W>) -> Form where T == W? {
        Form(
            form.syntax, form.schema, keys: form.keys, read: { form.read($0, $1).map(W?.some) },
            write: { value, style in value.map { form.write($0, style) } ?? .null }
        ).matching(form.pattern)
    }

    package static func list<E>(_ form: Form<E>) -> Form where T == [E] {
        // Loops, because `map` would run unspecialized.
        let (read, write) = (form.read, form.write)
        return Form("list: \(form.syntax)", .array(form.schema), keys: form.keys) { value, scope in
            var list: [E] = []
            let items = value.items
            list.reserveCapacity(items.count)
            for item in items { if let element = read(item, scope) { list.append(element) } }
            return list
        } write: { list, style in
            var items: [Value] = []
            items.reserveCapacity(list.count)
            for index in 0..<list.count { items.append(write(list[index], style)) }
            return .array(items)
        }.matching(form.pattern)
    }

    /// A list without order or repetitions. It is written sorted.
    package static func set<E: Comparable>(_ form: Form<E>) -> Form where T == Set<E> {
        Form<[E]>.list(form).map(read: { Set($0) }, write: { $0.sorted() })
    }

    /// Values by name. `known` lists the names in order, if they are fixed.
    package static func dictionary<K, V>(_ key: Form<K>, _ form: Form<V>, known: [String]? = nil) -> Form
    where T == [K: V] {
        let manifestNames = known?.map(KeyAliases.key(forAPIName:))
        var map = Form("map: \(form.syntax)", .map(form.schema)) { value, scope in
            var result: [K: V] = [:]
            let names = scope.reading.dialect == .manifest ? manifestNames : known
            for member in scope.reading.members(value, scope.object, known: names) {
                var inAPI = member
                if let known, let index = names?.firstIndex(of: member.key) { inAPI.key = known[index] }
                guard let name = key.read(inAPI.name, scope) else { continue }
                result[name] = scope.reading.read(form, member.value, scope.object, member.key)
            }
            return result
        } write: { dictionary, style in
            let members = dictionary.map { Value.Member(key.write($0.key, style).words(), form.write($0.value, style)) }
            func order(_ member: Value.Member) -> (Int, String) { (known?.firstIndex(of: member.key) ?? 0, member.key) }
            let sorted = members.sorted { order($0) < order($1) }
            guard known != nil, style.dialect == .manifest else { return Value(.object(sorted)) }
            return Value(.object(sorted.map { Value.Member(KeyAliases.key(forAPIName: $0.key), $0.value) }))
        }
        map.entryNames = manifestNames ?? []
        return map.matching(form.pattern)
    }

    /// A record, or some of its `fields`.
    package static func record(_ spelling: Spelling = T.spelling, fields: [T.Field] = T.fields, blank: T = .blank)
        -> Form where T: Record
    {
        let keys = fields.map { $0.key }
        return Form("map", spelling.schema(keys), keys: keys) { value, scope in
            var record = blank
            scope.reading.note(scope.object, at: value)
            return record.read(value, scope, fields: fields) ? record : nil
        } write: {
            $0.value($1, spelling, fields: fields)
        }
    }

    /// A list of records. Records with an `id` get their position as its default.
    package static func records<R: Record>(_ form: Form<R> = .record()) -> Form where T == [R] {
        let hasID = form.keys.contains { $0.name == "id" }
        return Form("list of maps", .array(form.schema), keys: form.keys) { value, scope in
            zip(1..., value.items).compactMap { number, item in
                var (item, inner) = (item, scope)
                if hasID, item.isObject, item["id"] == nil { item["id"] = .integer(number) }
                inner.object += " \(item["id"]?.text ?? String(number))"
                inner.key = "the item"
                let record = form.read(item, inner)
                if let caption = record?.caption { scope.reading.note("\(scope.object) \(caption)", at: item) }
                return record
            }
        } write: { records, style in
            .array(
                zip(1..., records).map { number, record in
                    var value = form.write(record, style)
                    if hasID, style.dialect == .manifest, value["id"]?.text == String(number) { value["id"] = nil }
                    return value
                })
        }
    }

    /// For a list of records: an item with several values at `key` stands for one item for each value.
    package func expanding(_ key: String) -> Form {
        var form = self
        form.read = { value, scope in
            let items = value.items.flatMap { item -> [Value] in
                // Bounds how much the copies multiply the input. The plain reader refuses what isn't expanded.
                guard let values = item[key]?.items, values.count > 1, item.members.count < 16,
                    values.count * item.members.reduce(0, { $0 + ($1.key == key ? 0 : $1.value.items.count) }) <= 1024
                else { return [item] }
                return values.map { one in
                    var copy = item
                    copy[key] = one
                    return copy
                }
            }
            return read(Value(.array(items), at: value.position), scope)
        }
        return form
    }

    /// Also accepts `false` for `off`, and `true` in place of the value that `on` returns.
    package func switched(off: T, on: @escaping (Scope) -> Value = { _ in [:] }) -> Form {
        var form = showing("true, or \(syntax)").matching(Schema.boolean.textPattern)
        form.read = { value, scope in
            if value.isObject || value.isArray { return read(value, scope) }
            guard let isOn = Form<Bool>.flag.read(value, scope) else { return nil }
            return isOn ? read(Value(on(scope).content, at: value.position), scope) : off
        }
        return form
    }
}
