// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Objects in the log, the state and snapshots. The same object always gives the same bytes.
///
///     kind, format 1 to 14, frozen fields                  if no later field is in use
///     kind, 15, format 1 to 14, frozen fields, later fields
///     kind, 15, name, fields                               for kinds without a frozen layout
///
/// Later fields are those with `since`. They are stored as a ``Value`` with the names and values of `/v1`, which never change either.
extension TopologyObject {
    private static let declaredFormat: UInt8 = 15

    /// The oldest command format that can hold the object.
    package var commandFormat: UInt8 {
        let frozen = self.as(Port.self)?.format ?? kind.layoutType.map { frozenFormat($0) } ?? 0
        let later = laterFields.map { kind.type.keys.format(of: $0) } ?? 0
        let limits = kind == TenantSettings.kind ? self.as(TenantSettings.self)?.limitsFormat : nil
        return max(frozen > 13 ? Self.recordFormat : 1, kind.since, later, limits ?? 0)
    }

    private func frozenFormat<T: FrozenLayout>(_: T.Type) -> UInt8 { self.as(T.self)?.format ?? 0 }

    /// The fields in use that the frozen layout can't hold; `nil` if it holds all.
    private var laterFields: Value? {
        func collect<T: ObjectType>(_ object: T) -> Value? {
            let (kind, fields) = (T.kind, T.fields)
            let isFrozen = kind.since == 0
            var members: [Value.Member] = []
            for index in kind.laterFields {
                let field = fields[index]
                guard field.isSet(object) else { continue }
                let value = field.write(object, .api)
                if isFrozen, field.key.since == 0, value.items.allSatisfy({ field.key.inner.format(of: $0) == 0 }) {
                    continue
                }
                members.append(.init(field.key.apiName, value))
            }
            return members.isEmpty && isFrozen ? nil : Value(.object(members))
        }
        return collect(content)
    }

    package func encode(_ out: inout ByteWriter) {
        func encodeFrozen(_ object: some FrozenLayout) {
            let format = object.format
            out.number(format)
            object.encode(&out, format: format)
        }
        func encodeFrozen<T: FrozenLayout>(as _: T.Type) { if let object = self.as(T.self) { encodeFrozen(object) } }
        let (kind, later) = (kind, laterFields)
        out.number(kind.code)
        if later != nil { out.number(Self.declaredFormat) }
        if let port = self.as(Port.self) {
            encodeFrozen(port)
        } else if let type = kind.layoutType {
            encodeFrozen(as: type)
        } else {
            out.text(key.name)
        }
        later?.encode(&out)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        let kind = try reader.kind()
        var format: UInt8 = try reader.number()
        let hasLaterFields = format == Self.declaredFormat
        let type = kind.layoutType
        if hasLaterFields, type != nil { format = try reader.number() }
        guard type.map({ (1...$0.newestFormat).contains(format) }) ?? hasLaterFields else {
            throw MalformedBytes("a \(kind.name) of format \(format), which a later version wrote")
        }
        if kind == Port.kind {
            self.init(try Port(from: &reader, format: format))
        } else if let type {
            self.init(try type.init(from: &reader, format: format))
        } else {
            self.init(kind.type.init(try reader.key(kind)))
        }
        if hasLaterFields { try content.readLaterFields(try Value(decoding: &reader)) }
    }
}

extension ObjectType {
    fileprivate mutating func readLaterFields(_ value: Value) throws(MalformedBytes) {
        let scope = Scope(Reading(.api), "", path: key.name)
        let fields = Self.kind.laterFields.map { Self.fields[$0] }.filter { value[$0.key.apiName] != nil }
        _ = scope.reading.members(value, "", known: fields.map { $0.key.apiName })
        for field in fields { field.restore(value, into: &self, scope) }
        if let mistake = scope.reading.mistakes.first {
            throw MalformedBytes("\(key), which a later version wrote: \(mistake.reason)")
        }
    }
}

extension ObjectKind {
    private static let storage = byCode { kind in
        let fields = kind.fields { $0.exists(in: .api) && (kind.since > 0 || $0.newestFormat > 0) }
        return (type: kind.type as? any FrozenLayout.Type, fields: fields)
    }

    fileprivate var layoutType: (any FrozenLayout.Type)? { Self.storage[Int(code) - 1].type }
    /// Indices of the fields that may need more than the frozen layout.
    fileprivate var laterFields: [Int] { Self.storage[Int(code) - 1].fields }
}

extension ObjectKey {
    package func encode(_ out: inout ByteWriter) {
        out.number(kind.code)
        out.text(name)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) { self = try reader.key(try reader.kind()) }
}

extension ByteReader {
    fileprivate mutating func kind() throws(MalformedBytes) -> ObjectKind {
        let code: UInt8 = try number()
        for kind in ObjectKind.all where kind.code == code { return kind }
        throw MalformedBytes("an object of kind \(code), which a later version wrote")
    }

    fileprivate mutating func key(_ kind: ObjectKind) throws(MalformedBytes) -> ObjectKey {
        guard let key = ObjectKey(kind, try text()) else { throw MalformedBytes("an invalid object name") }
        return key
    }
}
