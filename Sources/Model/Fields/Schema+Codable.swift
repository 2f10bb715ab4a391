// SPDX-License-Identifier: Apache-2.0

extension Schema {
    /// The schema of a type's JSON, found by decoding one. Its properties must be numbers, text, truth values, arrays and
    /// such structures, without recursion.
    package init(of type: (some Decodable).Type) {
        let sketch = SchemaSketch()
        do { _ = try sketch.sample(type) } catch { preconditionFailure("\(type) has no schema: \(error)") }
        self = sketch.schema
    }
}

private protocol SketchedArray {
    static var element: any Decodable.Type { get }
    init()
}
extension Array: SketchedArray where Element: Decodable { static var element: any Decodable.Type { Element.self } }

/// A decoder that makes up values, and notes what it was asked for.
private final class SchemaSketch: Decoder {
    struct Unsupported: Error {}

    var schema = Schema.any
    var properties: [Schema.Property] = []
    var optional: Set<String> = []
    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func sample<T: Decodable>(_ type: T.Type) throws -> T {
        let value: Any
        switch type {
        case is String.Type: (schema, value) = (.string(), "")
        case is Bool.Type: (schema, value) = (.boolean, false)
        case is Double.Type: (schema, value) = (.number, 0.0)
        case let integer as any BinaryInteger.Type: (schema, value) = (.integer(), integer.init())
        case let array as any SketchedArray.Type: (schema, value) = (.array(Schema(of: array.element)), array.init())
        default:
            value = try T(from: self)
            schema = .object(properties)
        }
        guard let value = value as? T else { throw Unsupported() }
        return value
    }

    func container<Name: CodingKey>(keyedBy: Name.Type) -> KeyedDecodingContainer<Name> {
        KeyedDecodingContainer(Members(sketch: self))
    }
    func unkeyedContainer() throws -> any UnkeyedDecodingContainer { throw Unsupported() }
    func singleValueContainer() throws -> any SingleValueDecodingContainer { throw Unsupported() }

    private struct Members<Key: CodingKey>: KeyedDecodingContainerProtocol {
        let sketch: SchemaSketch
        var codingPath: [any CodingKey] { [] }
        var allKeys: [Key] { [] }

        func contains(_ key: Key) -> Bool { true }
        /// Only optional properties ask this.
        func decodeNil(forKey key: Key) -> Bool {
            sketch.optional.insert(key.stringValue)
            return false
        }
        func decode<T: Decodable>(_ type: T.Type, forKey key: Key) throws -> T {
            let inner = SchemaSketch()
            let value = try inner.sample(type)
            sketch.properties.append(
                .init(key.stringValue, inner.schema, required: !sketch.optional.contains(key.stringValue), ""))
            return value
        }
        func nestedContainer<Inner>(keyedBy: Inner.Type, forKey: Key) throws -> KeyedDecodingContainer<Inner> {
            throw Unsupported()
        }
        func nestedUnkeyedContainer(forKey: Key) throws -> any UnkeyedDecodingContainer { throw Unsupported() }
        func superDecoder() throws -> any Decoder { throw Unsupported() }
        func superDecoder(forKey: Key) throws -> any Decoder { throw Unsupported() }
    }
}
