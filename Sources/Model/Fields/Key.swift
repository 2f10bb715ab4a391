// SPDX-License-Identifier: Apache-2.0

/// Everything about a field that doesn't depend on its Swift type. Schemas, rights, formats and the manual come from it.
package struct Key: Sendable {
    /// The roles that may change a field.
    package enum Access: Sendable {
        case tenants
        case operators
        /// Tenants can't even delete an object that has it: it restricts other objects, which might stay.
        case operatorsEnforce
        /// Only operators set it; tenants may remove it.
        case operatorsSet
    }

    /// How the text of a field names other objects. A rename rewrites it.
    package enum Mention: Sendable {
        /// The name of one of the tenant's objects, after a prefix such as `jump `.
        case name(kinds: [String], prefix: String = "")
        /// `device`, `device/port` or `tenant/device/port`.
        case path
        /// The name of a port of the same device.
        case ownPort
        case expectation
    }

    /// The structure of a field's value in manifests.
    package enum Shape: Sendable {
        case scalar, list, record
        /// Its keys are data, such as label names.
        case map
    }

    package var name: String
    package var apiName: String
    /// Further names that manifests and commands accept in this record only. See also ``KeyAliases``.
    package var aliases: [String] = []
    /// Whether the manual, messages and completions leave the key out, because another key replaces it.
    package var isSuperseded = false
    package var help: String
    package var syntax: String
    package var schema: Schema
    /// The keys of nested records.
    package var inner: [Key]
    /// The valid names in a map; empty if the user chooses them.
    package var entryNames: [String] = []
    /// The default in words.
    package var usual: String
    /// Whether only operators see this field, or one inside it.
    package var hasSecrets: Bool
    /// See ``Form/pattern``.
    package let pattern: String?
    /// Reads a manifest's value and writes it in its canonical spelling. Mistakes are reported to the scope.
    package let normalize: @Sendable (Value, Scope) -> Value?
    /// The text that others see in place of this secret.
    package internal(set) var placeholder: String?
    /// `nil`: both dialects have the field.
    var onlyDialect: Dialect?
    package var requiredIn: [Dialect] = []
    /// Whether manifests have the inner keys in place of this one.
    package var isInline = false
    package var access = Access.tenants
    /// The first command format that can store the field. 0: the frozen layout of its kind has it.
    package var since: UInt8 = 0
    /// The kind of the tenant's objects that the field names. They must exist.
    package var referent: String?
    /// Whether `apply` refuses the key without a value if that would remove items.
    package var keepsItems = false
    package var mention: Mention?
    /// Two items of a list are the same item if they agree in all fields that have this flag.
    package var identifiesItem = false

    package var shape: Shape {
        switch schema {
        // A required field that only the API has is the map key in manifests.
        case .array: inner.contains { !$0.exists(in: .manifest) && !$0.requiredIn.isEmpty } ? .map : .list
        case .map where inner.isEmpty: .map
        default: inner.isEmpty ? .scalar : .record
        }
    }

    /// Whether a manifest may have this value, as far as that doesn't depend on other objects.
    package func accepts(_ value: Value) -> Bool {
        let reading = Reading(.manifest)
        return normalize(value, Scope(reading, "", path: "tenant/name")) != nil && reading.mistakes.isEmpty
    }

    package func exists(in dialect: Dialect) -> Bool { onlyDialect == nil || onlyDialect == dialect }
    package func name(in dialect: Dialect) -> String { dialect == .api ? apiName : name }

    /// The name of a secret that a value of this field has only the placeholder of.
    func hiddenSecret(in value: Value) -> String? {
        if let placeholder { return value.text == placeholder ? name : nil }
        return inner.lazy.flatMap { key in value.items.compactMap { $0[key.apiName].flatMap(key.hiddenSecret) } }.first
    }

    /// The newest format of this field and those inside it.
    package var newestFormat: UInt8 { inner.reduce(since) { max($0, $1.newestFormat) } }
}

extension [Key] {
    /// The keys that a record has in a dialect.
    package func written(in dialect: Dialect) -> [Key] {
        filter { $0.exists(in: dialect) }.flatMap { $0.isInline && dialect == .manifest ? $0.inner : [$0] }
    }

    package var properties: [Schema.Property] {
        written(in: .api).map { key in
            let inner =
                key.inner.isEmpty ? "" : " Keys: \(key.inner.written(in: .api).map(\.apiName).joined(separator: ", "))."
            let usual = key.usual.isEmpty || key.requiredIn.contains(.api) ? "" : " Default: \(key.usual)."
            return .init(
                key.apiName, key.schema, required: key.requiredIn.contains(.api), "\(key.help).\(usual)\(inner)")
        }
    }

    /// The oldest command format that can store a record, given as JSON.
    package func format(of record: Value) -> UInt8 {
        reduce(0) { format, key in
            guard let value = record[key.apiName] else { return format }
            return value.items.reduce(Swift.max(format, key.since)) { Swift.max($0, key.inner.format(of: $1)) }
        }
    }

    /// The name of a field that differs between records, given as JSON, although tenants may not change it.
    package func reservedChange(from old: [Value], to new: [Value]) -> String? {
        for key in written(in: .api) {
            let (before, after) = (old.compactMap { $0[key.apiName] }, new.compactMap { $0[key.apiName] })
            if before == after { continue }
            if key.access == .operatorsSet ? !after.isEmpty : key.access != .tenants { return key.name }
            if let inner = key.inner.reservedChange(from: before.flatMap(\.items), to: after.flatMap(\.items)) {
                return "\(key.name) \(inner)"
            }
        }
        return nil
    }
}
