// SPDX-License-Identifier: Apache-2.0

/// A JSON schema, used both for OpenAPI and to validate requests.
package indirect enum Schema: Sendable {
    /// `values` is enforced; `format` and `pattern` are only documentation.
    case string(format: String? = nil, values: [String]? = nil, minLength: Int? = nil, pattern: String? = nil)
    case integer(ClosedRange<Int>? = nil)
    case number
    case boolean
    case array(Schema)
    /// Any names with values of one kind.
    case map(Schema)
    case object([Property])
    /// An object that is described once and named from then on.
    case named(String, [Property])
    case any

    /// A member of an object.
    package struct Property: Sendable {
        package var name: String
        package var schema: Schema
        package var isRequired: Bool
        package var text: String

        package init(_ name: String, _ schema: Schema, required: Bool = false, _ text: String) {
            self.name = name
            self.schema = schema
            isRequired = required
            self.text = text
        }
    }

    /// Converts to OpenAPI 3.1 and collects the named schemas.
    package func json(_ named: inout [String: Value]) -> Value {
        switch self {
        case .string(let format, let values, let minLength, let pattern):
            var object: [String: Value] = ["type": "string"]
            if let format { object["format"] = .string(format) }
            if let values { object["enum"] = .array(values.map(Value.string)) }
            if let minLength { object["minLength"] = .integer(minLength) }
            if let pattern { object["pattern"] = .string(pattern) }
            return .object(object)
        case .integer(let range):
            var object: [String: Value] = ["type": "integer"]
            if let range {
                object["minimum"] = .integer(range.lowerBound)
                object["maximum"] = .integer(range.upperBound)
            }
            return .object(object)
        case .number: return ["type": "number"]
        case .boolean: return ["type": "boolean"]
        case .array(let element): return ["type": "array", "items": element.json(&named)]
        case .map(let value): return ["type": "object", "additionalProperties": value.json(&named)]
        case .object(let properties): return Schema.object(properties, &named)
        case .named(let name, let properties):
            if named[name] == nil {
                named[name] = .null
                named[name] = Schema.object(properties, &named)
            }
            return ["$ref": .string("#/components/schemas/\(name)")]
        case .any: return [:]
        }
    }

    private static func object(_ properties: [Property], _ named: inout [String: Value]) -> Value {
        var members: [String: Value] = [:]
        for property in properties {
            var schema = property.schema.json(&named)
            if !property.text.isEmpty { schema["description"] = .string(property.text) }
            members[property.name] = schema
        }
        var object: [String: Value] = [
            "type": "object", "properties": .object(members), "additionalProperties": false,
        ]
        let required = properties.filter(\.isRequired).map { Value.string($0.name) }
        if !required.isEmpty { object["required"] = .array(required) }
        return .object(object)
    }

    /// The reason why a value violates the schema, or `nil`. Unknown properties are errors.
    package func problem(_ value: Value, at place: String = "") -> String? {
        let here = place.isEmpty ? "the body" : place
        switch (self, value.content) {
        case (.any, _), (.number, .number), (.number, .integer), (.boolean, .boolean): return nil
        case (.string(_, let values, let minLength, _), .string(let text)):
            if let values, !values.contains(text) {
                return "\(here) is \"\(text)\": use one of \(values.joined(separator: ", "))"
            }
            if let minLength, text.utf8.count < minLength { return "\(here) is too short" }
            return nil
        case (.integer(let range), .integer(let number)):
            if let range, !range.contains(number) {
                return "\(here) is \(number): use \(range.lowerBound) to \(range.upperBound)"
            }
            return nil
        case (.array(let element), .array(let list)):
            // Only a wrong item needs its place in words.
            for index in list.indices where element.problem(list[index]) != nil {
                return element.problem(list[index], at: "\(place)[\(index)]")
            }
            return nil
        case (.map(.array(.string)), .object(let members)):
            // Answers have lists of texts there. Requests may have what a manifest would: single values, numbers and flags.
            let wrong = members.first { $0.value.isNull || $0.value.items.contains { $0.text == nil || $0.isArray } }
            return wrong.map { "\(place.isEmpty ? "" : place + ".")\($0.key) is not a value or a list of values" }
        case (.map(let kind), .object(let members)):
            for (name, item) in members.map({ ($0.key, $0.value) }) {
                if let found = kind.problem(item, at: place.isEmpty ? name : "\(place).\(name)") { return found }
            }
            return nil
        case (.object(let properties), .object(let members)), (.named(_, let properties), .object(let members)):
            // Bit n: property n modulo 64 may be there.
            var present: UInt64 = 0
            for member in members {
                guard let index = properties.indices.first(where: { properties[$0].name == member.key }) else {
                    let known = properties.map(\.name).joined(separator: ", ")
                    return "\(place.isEmpty ? "" : "\(place): ")\"\(member.key)\" is not known here; there are \(known)"
                }
                present |= 1 &<< UInt64(index)
            }
            for index in properties.indices where present &>> UInt64(index) & 1 == 1 || properties[index].isRequired {
                let name = properties[index].name
                var path: String { place.isEmpty ? name : "\(place).\(name)" }
                guard let member = value[name] else {
                    if properties[index].isRequired { return "\(path) is missing" }
                    continue
                }
                if let found = properties[index].schema.problem(member, at: path) { return found }
            }
            return nil
        default: return "\(here) is not \(word)"
        }
    }

    /// The reason why a parameter's text violates the schema, or `nil`.
    package func problem(text: String, at place: String) -> String? {
        let value: Value? =
            switch self {
            case .boolean: text == "true" ? true : text == "false" ? false : nil
            case .integer: Int(text).map { Value.integer($0) }
            default: .string(text)
            }
        guard let value else { return "\(place) is \"\(text)\": it must be \(word)" }
        return problem(value, at: place)
    }

    private var word: String {
        switch self {
        case .string: "a text"
        case .integer: "a whole number"
        case .number: "a number"
        case .boolean: "true or false"
        case .array: "a list"
        case .map, .object, .named: "an object"
        case .any: "anything"
        }
    }
}

extension Schema {
    /// The pattern for a name with `parts` components; mirrors `isValidName`.
    package static func name(_ parts: Int) -> Schema {
        .string(
            pattern: "^" + Array(repeating: "[0-9A-Za-z][0-9A-Za-z._-]{0,62}", count: parts).joined(separator: "/")
                + "$")
    }
    /// The role of a key or certificate.
    package static let role = Schema.string(pattern: "^(viewer|operator|tenant:[0-9A-Za-z][0-9A-Za-z._-]{0,62})$")
    /// Bytes as hexadecimal digits.
    package static let hexadecimal = Schema.string(pattern: "^([0-9a-f]{2})+$")
}
