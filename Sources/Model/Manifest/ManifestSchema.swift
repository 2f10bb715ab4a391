// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology

/// A JSON schema of manifests, with which editors complete keys, explain them, and mark unknown ones.
///
/// It leaves values open: most have several spellings, and `selvage check` knows them all.
package enum ManifestSchema {
    package static var document: Value {
        func own(_ layout: ObjectKind.Layout) -> [Key] {
            ObjectKind.all.filter { $0.layout == layout }.flatMap { $0.type.keys }
        }
        var top = sections(.plain)
        top["tenants"] = [
            "additionalProperties": record(own(.inTenant) + own(.tenantField), besides: sections(.ofTenant))
        ]
        top["lab"] = ["description": "Hosts and machines for selvage lab"]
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
            return ["additionalProperties": field(body)]
        }
        var parts = kind.layout == .devices ? sections(.ofDevice) : [:]
        if kind.layout == .devices { parts["links"] = oneOrMore(record(Link.fields.map { $0.key })) }
        let map: Value = ["additionalProperties": record(keys, besides: parts)]
        return kind.naming == .ofDevice ? oneOrMore(map) : map
    }

    private static func record(_ keys: [Key], besides others: [String: Value] = [:]) -> Value {
        var properties = others
        for key in keys.written(in: .manifest) { properties[key.name] = field(key) }
        return ["properties": .object(properties), "additionalProperties": false]
    }

    private static func field(_ key: Key) -> Value {
        var schema: Value = key.inner.written(in: .manifest).isEmpty ? [:] : oneOrMore(record(key.inner))
        // Records whose required key is only in the API stand under that key here.
        if key.inner.contains(where: { !$0.exists(in: .manifest) && !$0.requiredIn.isEmpty }) {
            schema = ["additionalProperties": record(key.inner)]
        }
        schema["description"] = .string(
            "\(key.help) (\(key.syntax))."
                + (key.usual.isEmpty || key.requiredIn.contains(.manifest) ? "" : " Default: \(key.usual)."))
        if case .string(_, let words?, _, _) = key.schema { schema["examples"] = .array(words.map(Value.string)) }
        return schema
    }

    /// A single item may stand in place of a list.
    private static func oneOrMore(_ item: Value) -> Value { item.merging(["items": item]) }
}
