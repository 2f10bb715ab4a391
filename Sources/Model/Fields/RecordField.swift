// SPDX-License-Identifier: Apache-2.0

/// The declaration of one field of a ``Record``: its name, where it is kept, its form and its help.
///
/// Its default is its value in the record's ``Record/blank``. Defaults aren't written or stored, so they can never change.
///
/// The modifiers change the field itself, so only its declaration may call them. After that it is constant.
package final class RecordField<Root: Record>: @unchecked Sendable {
    /// A line of a plan: a label, and a value in words.
    package typealias Line = (label: String, text: String)

    package private(set) var key: Key
    /// Whether the value differs from the default.
    package let isSet: (Root) -> Bool
    package private(set) var write: (Root, Style) -> Value
    /// The field in plans: `diff` shows the lines that differ.
    package private(set) var lines: (Root) -> [Line]
    /// `nil`: the field is written if it is set.
    private var writing: ((Root, Dialect) -> Bool)?
    package private(set) var applies: (Root) -> Bool = { _ in true }
    private(set) var isSummarized = true
    /// The items of a long list in words, if plans show them one by one.
    private(set) var items: ((Root) -> [String])?
    private let assign: (inout Root, Value, Scope) -> Void
    /// Copies the field from the second record.
    package let copy: (inout Root, Root) -> Void
    private var label: String?
    private var needed: String?
    private var excluded: [String] = []

    package convenience init<T: Equatable>(
        _ name: String, _ path: WritableKeyPath<Root, T>, _ form: Form<T>, _ help: String
    ) {
        self.init(name, form, help, get: { $0[keyPath: path] }, set: { $0[keyPath: path] = $1 })
    }

    /// A field that closures access: it has no property, or a computed one, whose key path would be interpreted on each use.
    /// Without `set`, reading only checks the value: ``Record/finish(_:_:)`` may use it.
    package init<T: Equatable>(
        _ name: String, _ form: Form<T>, _ help: String, get: @escaping (Root) -> T,
        set: @escaping (inout Root, T) -> Void = { _, _ in }
    ) {
        let usual = get(.blank)
        key = Key(
            name: name, apiName: name, help: help, syntax: form.syntax, schema: form.schema, inner: form.keys,
            entryNames: form.entryNames, usual: form.write(usual, .manifest).words(),
            hasSecrets: form.keys.contains { $0.hasSecrets },
            pattern: form.pattern, normalize: form.normalize)
        isSet = { get($0) != usual }
        write = { form.write(get($0), $1) }
        lines = { [(name, form.write(get($0), .manifest).words())] }
        copy = { set(&$0, get($1)) }
        assign = { root, value, scope in if let read = form.read(value, scope) { set(&root, read) } }
    }

    func isNamed(_ name: String, in dialect: Dialect) -> Bool {
        key.name(in: dialect) == name && key.exists(in: dialect) && !key.isInline
    }
    /// Whether ``read(_:into:_:)`` may have work although no member of the record ``isNamed(_:in:)`` like the field.
    var isReadIfAbsent: Bool { key.isInline || !key.requiredIn.isEmpty }

    func isWritten(_ root: Root, _ dialect: Dialect) -> Bool { writing?(root, dialect) ?? isSet(root) }
    func isSetOrWritten(_ root: Root) -> Bool { isSet(root) || writing?(root, .manifest) == true }

    /// Reads the field from the value of its record, if it is there.
    package func read(_ given: Value, into root: inout Root, _ scope: Scope) {
        let dialect = scope.reading.dialect
        if key.isInline, dialect == .manifest {
            var own = given
            own.members.removeAll { member in !key.inner.contains { $0.name == member.key } }
            return assign(&root, own, scope)
        }
        let name = key.name(in: dialect)
        guard let value = given[name] else {
            if key.requiredIn.contains(dialect) {
                scope.mistake(given, "\(name) is missing", "add \(name): \(key.syntax)")
            }
            return
        }
        if let needed, given[needed] == nil {
            scope.mistake(value, "has \(name), but no \(needed)", "add \(needed), or leave out \(name)")
        }
        for other in excluded where given[other] != nil {
            scope.mistake(value, "has both \(other) and \(name)", "leave out one of them")
        }
        restore(given, into: &root, scope)
    }

    /// Reads the field without regard to the record's other keys, as for stored values.
    package func restore(_ given: Value, into root: inout Root, _ scope: Scope) {
        let name = key.name(in: scope.reading.dialect)
        guard let value = given[name] else { return }
        var inner = scope
        inner.key = name
        if !key.inner.isEmpty, !key.isInline {
            (inner.object, inner.parent) = ("\(scope.object) \(label ?? name)", root)
        }
        assign(&root, value, inner)
    }

    /// Keeps the old value if the new one is the old one with its secrets hidden.
    func keepSecrets(of old: Root, in root: inout Root) {
        if isSet(old), write(root, .api) == write(old, Style(.api, hidesSecrets: true)) {
            copy(&root, old)
        }
    }

    private func with(_ change: (RecordField) -> Void) -> Self {
        change(self)
        return self
    }

    // MARK: - Rules

    /// Every new field needs this: the first command format that has it. A cluster refuses the field until all nodes know that format.
    package func since(_ format: UInt8) -> Self { with { $0.key.since = format } }
    package func changed(by access: Key.Access) -> Self { with { $0.key.access = access } }
    /// The values are names of the tenant's objects of a kind. For fields of objects, not of nested records.
    package func naming(_ kind: String) -> Self { with { $0.key.referent = kind }.mentioning(.name(kinds: [kind])) }

    /// Like ``naming(_:)`` for renames, but without the check that the objects exist. Also for nested records.
    package func mentioning(_ mention: Key.Mention?) -> Self { with { $0.key.mention = mention } }

    /// See ``Key/identifiesItem``.
    package func identifyingItem() -> Self { with { $0.key.identifiesItem = true } }
    package func required(in dialects: [Dialect] = Dialect.allCases) -> Self {
        with { $0.key.requiredIn = dialects }.always()
    }
    package func needs(_ other: String) -> Self { with { $0.needed = other } }
    package func excludes(_ others: String...) -> Self { with { $0.excluded = others } }
    /// Manifests have the key only in some records.
    package func only(if applies: @escaping (Root) -> Bool) -> Self { with { $0.applies = applies } }
    /// See ``Key/keepsItems``.
    package func keepingItems() -> Self { with { $0.key.keepsItems = true } }
    /// Callers who may not see secrets get the placeholder.
    package func secret(_ placeholder: String) -> Self {
        with { ($0.key.hasSecrets, $0.key.placeholder) = (true, placeholder) }.with {
            $0.write = { [write] in $1.hidesSecrets ? .string(placeholder) : write($0, $1) }
        }
    }

    // MARK: - Spelling

    package func only(in dialect: Dialect) -> Self { with { $0.key.onlyDialect = dialect } }
    package func inAPI(_ name: String) -> Self { with { $0.key.apiName = name } }
    /// See ``Key/aliases``.
    package func aliased(_ names: String...) -> Self { with { $0.key.aliases = names } }
    /// See ``Key/isSuperseded``.
    package func superseded() -> Self { with { $0.key.isSuperseded = true } }
    /// See ``Key/isInline``.
    package func inline() -> Self { with { $0.key.isInline = true } }
    /// Writes the default too: in one dialect, or in both.
    package func always(in dialect: Dialect? = nil) -> Self {
        written { [isSet] in dialect == nil || $1 == dialect || isSet($0) }
    }
    package func written(if isWritten: @escaping (Root, Dialect) -> Bool) -> Self { with { $0.writing = isWritten } }
    /// Describes a default that depends on other things.
    package func usually(_ words: String) -> Self { with { $0.key.usual = words } }
    /// The word for a nested record in messages, if it isn't the key.
    package func labeled(_ label: String) -> Self { with { $0.label = label } }
    /// Replaces the field's line in plans, for example by a line for each item.
    package func planned(_ lines: @escaping (Root) -> [Line]) -> Self { with { $0.lines = lines } }
    /// For long lists without an order: plans show only the items that come and go.
    package func itemized(_ items: @escaping (Root) -> [String]) -> Self {
        with { $0.items = items }.planned { [name = key.name] root in
            let all = items(root)
            return [(name, all.prefix(8).joined(separator: "; ") + (all.count > 8 ? "; \(all.count - 8) more" : ""))]
        }
    }
    /// Leaves the field out of plans, where the line of another field covers it.
    package func unplanned() -> Self { planned { _ in [] } }
    /// Leaves the field out of the summary of a new object.
    package func unsummarized() -> Self { with { $0.isSummarized = false } }
}
