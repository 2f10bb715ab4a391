// SPDX-License-Identifier: Apache-2.0

/// A tree of plain values. YAML and JSON are read into it, and written from it.
package struct Value: Sendable, Equatable {
    /// The types of JSON. Objects keep the order of their members.
    package enum Content: Sendable, Equatable {
        case null
        case boolean(Bool)
        case integer(Int)
        case number(Double)
        case string(String)
        case array([Value])
        case object([Member])
    }

    /// A key of an object, with its value.
    package struct Member: Sendable, Equatable {
        package var key: String
        package var value: Value
        /// Position of the key.
        package var position: Position

        package init(_ key: String, _ value: Value, at position: Position = .unknown) {
            (self.key, self.value, self.position) = (key, value, position)
        }

        /// The key as a value, to read it or to report a mistake in it.
        package var name: Value { Value(.string(key), at: position) }

        package static func == (a: Member, b: Member) -> Bool { a.key == b.key && a.value == b.value }
    }

    /// Line and column in a file, from 1. Positions don't count in comparisons of values.
    package struct Position: Sendable {
        package var line: Int32
        package var column: Int32
        package static let unknown = Position(line: 0, column: 0)

        package init(line: Int, column: Int) {
            (self.line, self.column) = (.init(clamping: line), .init(clamping: column))
        }
    }

    package var content: Content
    package var position: Position

    package init(_ content: Content, at position: Position = .unknown) {
        (self.content, self.position) = (content, position)
    }

    package static func == (a: Value, b: Value) -> Bool { a.content == b.content }

    package static let null = Value(.null)
    package static func boolean(_ flag: Bool) -> Value { Value(.boolean(flag)) }
    package static func integer(_ number: Int) -> Value { Value(.integer(number)) }
    package static func string(_ text: String) -> Value { Value(.string(text)) }
    package static func array(_ items: [Value]) -> Value { Value(.array(items)) }
    package static func object(_ members: [String: Value]) -> Value {
        Value(.object(members.map { Member($0.key, $0.value) }.sorted { $0.key < $1.key }))
    }

    package var isNull: Bool { if case .null = content { true } else { false } }
    package var isArray: Bool { if case .array = content { true } else { false } }
    package var isObject: Bool { if case .object = content { true } else { false } }

    /// A single value as text. A list of one value counts as that value.
    package var text: String? {
        switch content {
        case .boolean(let flag): String(flag)
        case .integer(let number): String(number)
        case .number(let number): String(number)
        case .string(let text): text
        case .array(let items): items.count == 1 ? items[0].text : nil
        case .null, .object: nil
        }
    }

    /// The items of a list. A single value counts as a list of one, null as an empty list.
    package var items: [Value] { if case .array(let items) = content { items } else { isNull ? [] : [self] } }

    /// The members of an object; empty for other values.
    package var members: [Member] {
        get { if case .object(let members) = content { members } else { [] } }
        set { content = .object(newValue) }
    }

    package subscript(_ key: String) -> Value? {
        get {
            guard case .object(let members) = content else { return nil }
            for index in members.indices where members[index].key == key { return members[index].value }
            return nil
        }
        set { members = members.filter { $0.key != key } + (newValue.map { [Member(key, $0)] } ?? []) }
    }

    /// The value on one line, as in `protocol tcp; port 80, 443`.
    package func words(items comma: String = ", ", members semicolon: String = "; ") -> String {
        switch content {
        case .array(let items): items.map { $0.words(items: comma, members: semicolon) }.joined(separator: comma)
        case .object(let members):
            members.map { "\($0.key) \($0.value.words(items: comma, members: semicolon))" }.joined(separator: semicolon)
        default: text ?? ""
        }
    }
}

extension Value: ExpressibleByStringLiteral, ExpressibleByBooleanLiteral, ExpressibleByArrayLiteral,
    ExpressibleByDictionaryLiteral
{
    package init(stringLiteral text: String) { self = .string(text) }
    package init(booleanLiteral flag: Bool) { self = .boolean(flag) }
    package init(arrayLiteral items: Value...) { self = .array(items) }
    package init(dictionaryLiteral members: (String, Value)...) {
        self.init(.object(members.map { Member($0.0, $0.1) }))
    }
}

extension Value: Codable {
    package init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        // Each failed attempt costs an error, so frequent types come first.
        if container.decodeNil() {
            self = .null
        } else if let text = try? container.decode(String.self) {
            self = .string(text)
        } else if let members = try? container.decode([String: Value].self) {
            self = .object(members)
        } else if let items = try? container.decode([Value].self) {
            self = .array(items)
        } else if let number = try? container.decode(Int.self) {
            self = .integer(number)
        } else if let flag = try? container.decode(Bool.self) {
            self = .boolean(flag)
        } else {
            self.init(.number(try container.decode(Double.self)))
        }
    }

    private struct Name: CodingKey {
        let stringValue: String
        var intValue: Int? { nil }
        init(stringValue: String) { self.stringValue = stringValue }
        init?(intValue: Int) { nil }
    }

    package func encode(to encoder: any Encoder) throws {
        switch content {
        case .null: try Bool?.none.encode(to: encoder)
        case .boolean(let flag): try flag.encode(to: encoder)
        case .integer(let number): try number.encode(to: encoder)
        case .number(let number): try number.encode(to: encoder)
        case .string(let text): try text.encode(to: encoder)
        case .array(let items): try items.encode(to: encoder)
        case .object(let members):
            var container = encoder.container(keyedBy: Name.self)
            for member in members {
                // The encoder's generic entry tries several casts first: frequent types avoid it.
                let key = Name(stringValue: member.key)
                switch member.value.content {
                case .string(let text): try container.encode(text, forKey: key)
                case .integer(let number): try container.encode(number, forKey: key)
                default: try container.encode(member.value, forKey: key)
                }
            }
        }
    }
}

extension Value {
    package static func text(_ value: some CustomStringConvertible) -> Value { .string(value.description) }
}
