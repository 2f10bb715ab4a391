// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology

/// A JSON schema of manifests, with which editors complete keys, explain them, and mark unknown keys and wrong values.
///
/// It checks each value alone. `selvage check` also finds conflicts between values, and names that don't exist.
package enum ManifestSchema {
    package static var document: Value {
        func own(_ layout: ObjectKind.Layout) -> [Key] {
            ObjectKind.all.filter { $0.layout == layout }.flatMap { $0.type.keys }
        }
        var top = sections(.plain)
        var ofTenant = sections(.ofTenant)
        ofTenant[EgressIP.section] = ["additionalProperties": record(EgressIP.fields.map { $0.key })]
        top["tenants"] = ["additionalProperties": record(own(.inTenant) + own(.tenantField), besides: ofTenant)]
        top["lab"] = ["description": "Hosts and workloads for selvage lab"]
        return record(own(.mapWithDefault) + own(.top), besides: top).merging([
            "$schema": "http://json-schema.org/draft-07/schema#", "title": "Selvage manifest", "type": "object",
            "patternProperties": ["^x-": true],
        ])
    }

    private static func sections(_ naming: ObjectKind.Naming) -> [String: Value] {
        Dictionary(uniqueKeysWithValues: ObjectKind.sections(naming).map { ($0.section, section($0)) })
    }

    private static func section(_ kind: ObjectKind) -> Value {
        let keys = kind.type.keys
        if kind.layout == .list { return oneOrMore(record(keys, besides: ["name": true])) }
        if let body = keys.first(where: { $0.name == kind.type.spelling.body }) {
            var schema = field(body)
            if kind == AddressGroup.kind, let pattern = schema["pattern"]?.text {
                schema["pattern"] = .string("\(pattern)|^\(AddressGroup.keepWord)$")
            }
            return ["additionalProperties": schema]
        }
        var parts = kind.layout == .devices ? sections(.ofDevice) : [:]
        if kind.layout == .devices { parts["links"] = oneOrMore(record(Link.fields.map { $0.key })) }
        let map: Value = ["additionalProperties": record(keys, besides: parts)]
        return kind.naming == .ofDevice ? oneOrMore(map) : map
    }

    private static func record(_ keys: [Key], besides others: [String: Value] = [:]) -> Value {
        var properties = others
        for key in keys.written(in: .manifest) {
            let schema = field(key)
            // Editors accept these names, but don't offer them.
            let unlisted = schema.merging(["doNotSuggest": true])
            for name in [key.name] + key.aliases { properties[name] = key.isSuperseded ? unlisted : schema }
            if KeyAliases.byKey[key.name] == key.apiName { properties[key.apiName] = unlisted }
        }
        return ["properties": .object(properties), "additionalProperties": false]
    }

    private static func field(_ key: Key) -> Value {
        var item = key.inner.written(in: .manifest).isEmpty ? [:] : record(key.inner)
        if let pattern = key.pattern { item = item.merging(scalar(key, pattern)) }
        var schema = key.shape == .map ? ["additionalProperties": item] : oneOrMore(item)
        schema["description"] = .string(
            "\(key.help) (\(key.syntax))."
                + (key.usual.isEmpty || key.requiredIn.contains(.manifest) ? "" : " Default: \(key.usual)."))
        if case .string(_, let words?, _, _) = key.schema { schema["examples"] = .array(words.map(Value.string)) }
        return schema
    }

    private static func scalar(_ key: Key, _ pattern: String) -> Value {
        var schema: Value = ["pattern": .string("^ *(\(ignoringCase(pattern))) *$")]
        var element = key.schema
        if case .array(let inner) = element {
            element = inner
        } else if case .map(let inner) = element {
            element = inner
        }
        var types: [Value] = ["string", "array", "null"] + (key.inner.isEmpty ? [] : ["object"])
        if case .integer(let range) = element {
            types.append("integer")
            schema["minimum"] = range.map { .integer($0.lowerBound) }
            schema["maximum"] = range.map { .integer($0.upperBound) }
        } else if [6, 200].contains(where: { key.accepts(.integer($0)) }) {
            // Text that may be a number: a protocol, a port or an HTTP status.
            types.append("number")
            schema["minimum"] = .integer(0)
            schema["maximum"] = [255, 65_535].first { !key.accepts(.integer($0 + 1)) }.map(Value.integer)
        }
        if key.accepts(false) { types.append("boolean") }
        schema["type"] = .array(types)
        return schema
    }

    /// JSON Schema has no flags for regular expressions.
    private static func ignoringCase(_ pattern: String) -> String {
        var isInBrackets = false
        return pattern.map { character in
            if character == "[" || character == "]" { isInBrackets = character == "[" }
            return character.isLetter && !isInBrackets
                ? "[\(character.lowercased())\(character.uppercased())]" : "\(character)"
        }.joined()
    }

    /// A single item may stand in place of a list.
    private static func oneOrMore(_ item: Value) -> Value { item.merging(["items": item]) }
}
