// SPDX-License-Identifier: Apache-2.0

/// A type that declares its fields. Reading, writing, schemas, plans, rights and the manual follow from the declaration.
package protocol Record: Sendable, Equatable {
    typealias Field = RecordField<Self>

    /// The record with all defaults. Required fields may have any value.
    static var blank: Self { get }
    /// The fields, in the order in which they are read and written.
    static var fields: [Field] { get }
    static var spelling: Spelling { get }
    /// Words that tell the record from others of its list in messages, if it has no `id`.
    var caption: String? { get }
    /// Combines fields that depend on each other, after all were read from `given` without a mistake.
    /// Read values of `given` by their forms: the text may have another spelling.
    mutating func finish(_ given: Value, _ scope: Scope) throws(Mistake)
}

extension Record {
    package static var spelling: Spelling { Spelling() }
    package var caption: String? { nil }
    package mutating func finish(_ given: Value, _ scope: Scope) throws(Mistake) {}

    /// Reads the fields that a value has. Returns `false` after reporting mistakes.
    ///
    /// - Parameter others: further keys, which the caller reads.
    @discardableResult
    package mutating func read(
        _ value: Value, _ scope: Scope, fields: [Field] = Self.fields, besides others: [String] = []
    ) -> Bool {
        let (reading, before) = (scope.reading, scope.reading.mistakes.count)
        let dialect = reading.dialect
        let given = dialect == .manifest ? Self.spelling.expand(value) : value
        let own = dialect == .api ? fields : fields.filter { $0.applies(self) }
        // Most fields are absent, so the search is by member. Bit n: field n modulo 64 has to be read.
        var (present, isKnown) = (UInt64(0), given.isObject || given.isNull)
        // This runs unspecialized, where a buffer is much cheaper to index than an array.
        own.withUnsafeBufferPointer { own in
            for member in given.members {
                var index = 0
                while index < own.count, !own[index].isNamed(member.key, in: dialect) { index += 1 }
                if index < own.count {
                    present |= 1 &<< UInt64(index)
                } else if !others.contains(member.key) {
                    isKnown = false
                }
            }
            for index in 0..<own.count where own[index].isReadIfAbsent { present |= 1 &<< UInt64(index) }
        }
        // Listing all known keys would cost more than reading the record.
        if !isKnown {
            let keys = own.map { $0.key }.written(in: dialect)
            let known = keys.map { $0.name(in: dialect) }
            if dialect == .manifest,
                case let resolved = given.resolvingAliases(among: known).resolvingAliases(of: keys),
                resolved.members.map(\.key) != given.members.map(\.key)
            {
                return read(resolved, scope, fields: fields, besides: others)
            }
            let listed = keys.filter { !$0.isSuperseded || given[$0.name] != nil }.map { $0.name(in: dialect) }
            _ = reading.members(given, scope.object, known: listed + others)
        }
        guard given.isObject || given.isNull else { return false }
        for index in 0..<own.count where present &>> UInt64(index) & 1 == 1 {
            if own[index].key.exists(in: dialect) { own[index].read(given, into: &self, scope) }
        }
        guard reading.mistakes.count == before else { return false }
        do { try finish(given, scope) } catch { scope.report(error, in: given) }
        return reading.mistakes.count == before
    }

    /// The record as manifests or the API have it.
    package func value(_ style: Style, _ spelling: Spelling = Self.spelling, fields: [Field] = Self.fields) -> Value {
        let dialect = style.dialect
        var members: [Value.Member] = []
        members.reserveCapacity(10)
        return fields.withUnsafeBufferPointer { fields in
            for index in 0..<fields.count {
                let field = fields[index]
                guard field.key.exists(in: dialect), field.isWritten(self, dialect) else { continue }
                let value = field.write(self, style)
                if dialect == .manifest, field.key.name == spelling.body { return value }
                if dialect == .manifest, field.key.isInline {
                    members += value.members
                } else {
                    members.append(.init(field.key.name(in: dialect), spelling.shape(value, dialect)))
                }
            }
            return Value(.object(members))
        }
    }

    /// Restores the secrets that were hidden from the author of this record.
    package mutating func keepSecrets(of old: Self) {
        for field in Self.fields where field.key.hasSecrets { field.keepSecrets(of: old, in: &self) }
    }

    /// Replaces all secrets by their placeholders. Returns false if the result can't be trusted to have none.
    package mutating func hideSecrets(path: String) -> Bool {
        let scope = Scope(Reading(.api), "", path: path)
        for field in Self.fields where field.key.hasSecrets && field.isSet(self) && field.key.exists(in: .api) {
            field.restore(
                .object([field.key.apiName: field.write(self, Style(.api, hidesSecrets: true))]), into: &self, scope)
        }
        return scope.reading.mistakes.isEmpty
    }

    /// The name of a secret that the record has only the placeholder of.
    package var hiddenSecret: String? {
        for field in Self.fields where field.key.hasSecrets && field.isSet(self) {
            if let name = field.key.hiddenSecret(in: field.write(self, .api)) { return name }
        }
        return nil
    }

    /// The record on one line, without the key that names it.
    package func words(without key: String) -> String {
        var value = value(.manifest)
        value[key] = nil
        return value.words()
    }

    private static var plannedFields: [Field] {
        fields.filter { $0.key.exists(in: .manifest) }
    }

    /// The settings of a new record, in words.
    package var summary: [String] {
        var words: [String] = []
        for field in Self.fields
        where field.isSummarized && field.key.exists(in: .manifest) && field.isSetOrWritten(self) {
            for line in field.lines(self) {
                if !line.text.isEmpty {
                    words.append(line.label + " " + line.text)
                } else if !field.key.inner.isEmpty, field.isSet(self) {
                    // A record with only defaults, such as `dhcp: true`.
                    words.append(line.label)
                }
            }
        }
        return words
    }

    /// The differences from an older record in words, as in `mtu: 1500 -> 9000`.
    package func changes(from old: Self) -> [String] {
        let whole = Self.plannedFields.filter { $0.items == nil }
        let (before, after) = (whole.flatMap { $0.lines(old) }, whole.flatMap { $0.lines(self) })
        let (texts, labels) = (
            Dictionary(before.map { ($0.label, $0.text) }) { first, _ in first }, Set(after.map { $0.label })
        )
        func change(_ label: String, _ was: String?, _ now: String?) -> String? {
            // An item with only defaults has no words.
            func show(_ text: String?) -> String {
                text == "" && (was == nil || now == nil) ? "defaults" : text == "" ? "none" : text ?? "none"
            }
            return was == now ? nil : "\(label): \(show(was)) -> \(show(now))"
        }
        var changes = after.compactMap { change($0.label, texts[$0.label], $0.text) }
        changes += before.filter { !labels.contains($0.label) }.compactMap { change($0.label, $0.text, nil) }
        for field in Self.fields {
            guard let items = field.items else { continue }
            let (was, now) = (Set(items(old)), Set(items(self)))
            changes += was.subtracting(now).sorted().map { "\(field.key.name): - \($0)" }
            changes += now.subtracting(was).sorted().map { "\(field.key.name): + \($0)" }
        }
        return changes
    }

    /// The labels of the record's lines in plans, in order.
    package var labels: [String] { Self.plannedFields.flatMap { $0.lines(self) }.map { $0.label } }
}

/// The shape of a record as a whole. New records need only the default; the others keep released output as it is.
package struct Spelling: Sendable {
    /// The way that values of fields are written. Reading a manifest accepts all of them.
    package enum Values: Sendable {
        /// `{ port: 80 }`
        case typed
        /// `{ port: "80" }`, with a list only for several values.
        case texts
        /// `{ port: ["80"] }`
        case lists
    }

    var name: String?
    var manifest: Values
    var api: Values
    var short: String?
    /// Chooses another field than `short` by the text of the single value.
    package var shortByText: (@Sendable (String) -> String?)?
    package private(set) var body: String?

    package static let lists = Spelling(manifest: .lists, api: .lists)

    /// - Parameters:
    ///   - name: the name of the schema in the OpenAPI document.
    ///   - short: the field that a single value in place of the record stands for.
    ///   - body: the only field; manifests have its value in place of the record.
    package init(
        _ name: String? = nil, manifest: Values = .typed, api: Values = .typed, short: String? = nil,
        body: String? = nil
    ) {
        (self.name, self.manifest, self.api, self.short, self.body) = (name, manifest, api, short, body)
    }

    func schema(_ keys: [Key]) -> Schema {
        api == .lists ? .map(.array(.string())) : name.map { .named($0, keys.properties) } ?? .object(keys.properties)
    }

    /// The record that a single value or a body stands for.
    package func expand(_ value: Value) -> Value {
        guard let key = body ?? (value.isObject ? nil : value.text.flatMap { shortByText?($0) } ?? short) else {
            return value
        }
        return Value(.object([.init(key, value)]), at: value.position)
    }

    func shape(_ value: Value, _ dialect: Dialect) -> Value {
        let values = dialect == .api ? api : manifest
        if values == .typed { return value }
        let items = value.items.map { $0.text.map(Value.string) ?? $0 }
        return values == .texts && items.count == 1 ? items[0] : .array(items)
    }
}
