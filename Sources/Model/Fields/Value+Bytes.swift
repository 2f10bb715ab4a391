// SPDX-License-Identifier: Apache-2.0
import Wire

/// Values in the log and in snapshots: a byte for the type, then the content. This format is stored, so it never changes.
extension Value {
    /// Nesting that is decoded at most, so that malformed bytes can't exhaust the stack.
    private static let maximumDepth = 16

    package func encode(_ out: inout ByteWriter) {
        switch content {
        case .null: out.count(0)
        case .boolean(let flag): out.count(flag ? 2 : 1)
        case .integer(let number):
            out.count(3)
            out.count(UInt64(truncatingIfNeeded: number))
        case .number(let number):
            out.count(4)
            out.number(number.bitPattern)
        case .string(let text):
            out.count(5)
            out.text(text)
        case .array(let items):
            out.count(6)
            out.list(items) { $1.encode(&$0) }
        case .object(let members):
            out.count(7)
            out.list(members) { out, member in
                out.text(member.key)
                member.value.encode(&out)
            }
        }
    }

    package init(decoding reader: inout ByteReader, depth: Int = 0) throws(MalformedBytes) {
        guard depth < Value.maximumDepth else { throw MalformedBytes("values that are nested too deeply") }
        func item(_ reader: inout ByteReader) throws(MalformedBytes) -> Value {
            try Value(decoding: &reader, depth: depth + 1)
        }
        func member(_ reader: inout ByteReader) throws(MalformedBytes) -> Member {
            try Member(reader.text(), item(&reader))
        }
        switch try reader.longCount() {
        case 0: self = .null
        case 1: self = false
        case 2: self = true
        case 3: self = .integer(Int(truncatingIfNeeded: try reader.longCount()))
        case 4: self.init(.number(Double(bitPattern: try reader.number())))
        case 5: self = .string(try reader.text())
        case 6: self = .array(try reader.list(item))
        case 7: self.init(.object(try reader.list(member)))
        case let code: throw MalformedBytes("a value of type \(code), which a later version wrote")
        }
    }
}
