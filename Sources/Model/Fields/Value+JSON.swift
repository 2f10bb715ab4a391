// SPDX-License-Identifier: Apache-2.0
import Wire

extension Value {
    /// Parses JSON (RFC 8259). Unlike Foundation's decoder it refuses a key that comes twice; like it, it allows a last comma.
    package init(json bytes: [UInt8]) throws(JSONError) {
        var parser = JSONParser(bytes: bytes)
        self = try parser.value(depth: 0)
        if parser.peek() != nil { throw parser.expected("the end") }
    }

    /// The value as compact JSON with sorted keys.
    package var json: [UInt8] {
        var out = TextBuffer(capacity: 512)
        writeJSON(&out)
        return out.bytes
    }

    package func writeJSON(_ out: inout TextBuffer) {
        func put(_ character: Unicode.Scalar) { out.append(ascii: character) }
        func quote(_ text: String) { if !out.append(quotingPlain: text) { out.append(inQuotes(text)) } }
        switch content {
        case .string(let text): quote(text)
        case .array(let items):
            put("[")
            for index in items.indices {
                if index > 0 { put(",") }
                items[index].writeJSON(&out)
            }
            put("]")
        case .object(let members):
            put("{")
            var order = Array(members.indices)
            order.sort { members[$0].key < members[$1].key }
            for index in order {
                if index != order[0] { put(",") }
                quote(members[index].key)
                put(":")
                members[index].value.writeJSON(&out)
            }
            put("}")
        case .integer(let number): out.append(decimal: number)
        case .boolean(let flag): out.append(literal: flag ? "true" : "false")
        case .number, .null: out.append(text ?? "null")
        }
    }

    /// Applies a JSON merge patch (RFC 7396).
    package func merging(_ patch: Value) -> Value {
        guard patch.isObject else { return patch }
        var merged = Dictionary(members.map { ($0.key, $0.value) }) { first, _ in first }
        for member in patch.members {
            merged[member.key] = member.value.isNull ? nil : (merged[member.key] ?? .null).merging(member.value)
        }
        return .object(merged)
    }
}

/// Text that isn't JSON.
package struct JSONError: Error, CustomStringConvertible {
    package let description: String
}

private struct JSONParser {
    let bytes: [UInt8]
    var at = 0
    private static let maximumDepth = 64

    func expected(_ what: String) -> JSONError { JSONError(description: "expected \(what) at byte \(at)") }

    /// The next character after white space.
    mutating func peek() -> Unicode.Scalar? {
        while at < bytes.count, bytes[at] == 32 || bytes[at] == 10 || bytes[at] == 13 || bytes[at] == 9 { at += 1 }
        return at < bytes.count ? Unicode.Scalar(bytes[at]) : nil
    }

    private mutating func take(_ character: Unicode.Scalar) -> Bool {
        guard peek() == character else { return false }
        at += 1
        return true
    }

    mutating func value(depth: Int) throws(JSONError) -> Value {
        guard depth < Self.maximumDepth else { throw JSONError(description: "it is nested too deeply") }
        if take("\"") { return .string(try string()) }
        if take("[") {
            var items: [Value] = []
            items.reserveCapacity(4)
            while !take("]") {
                items.append(try value(depth: depth + 1))
                guard take(",") || peek() == "]" else { throw expected("a comma or ]") }
            }
            return .array(items)
        }
        guard take("{") else { return try literal() }
        var members: [Value.Member] = []
        members.reserveCapacity(4)
        while !take("}") {
            guard take("\"") else { throw expected("a key in double quotes") }
            let key = try string()
            guard take(":") else { throw expected("a colon") }
            members.append(.init(key, try value(depth: depth + 1)))
            guard take(",") || peek() == "}" else { throw expected("a comma or }") }
        }
        members.sort { $0.key < $1.key }
        for index in members.indices.dropFirst() where members[index].key == members[index - 1].key {
            throw JSONError(description: "the key \"\(members[index].key)\" appears twice")
        }
        return Value(.object(members))
    }

    private mutating func literal() throws(JSONError) -> Value {
        let word = bytes[at...].prefix { $0 > 32 && !",]}".utf8.contains($0) }
        let text = String(decoding: word, as: UTF8.self)
        defer { at = word.endIndex }
        if text == "null" { return .null }
        if let flag = Bool(text) { return .boolean(flag) }
        let digits = word.dropFirst(word.first == UInt8(ascii: "-") ? 1 : 0).prefix { (48...57).contains($0) }
        guard digits.count == 1 || digits.first ?? 48 != 48, word.allSatisfy({ "0123456789+-.eE".utf8.contains($0) }),
            !text.hasSuffix("."), let number = Double(text), number.isFinite
        else { throw expected("a value") }
        return (Int(text) ?? Int(exactly: number)).map(Value.integer) ?? Value(.number(number))
    }

    /// Reads from behind the opening quote.
    private mutating func string() throws(JSONError) -> String {
        var text = ""
        while true {
            let start = at
            while at < bytes.count, bytes[at] >= 32, bytes[at] != UInt8(ascii: "\""), bytes[at] != UInt8(ascii: "\\") {
                at += 1
            }
            guard let run = String(utf8: bytes, start..<at) else { throw expected("UTF-8") }
            if text.isEmpty { text = run } else { text += run }
            guard at < bytes.count, bytes[at] >= 32 else { throw expected("a closing quote") }
            if take("\"") { return text }
            // A character beyond U+FFFF takes two escapes.
            var units: [UInt16] = []
            while at < bytes.count, bytes[at] == UInt8(ascii: "\\") { units.append(try escape()) }
            guard let escaped = String(validating: units, as: UTF16.self) else {
                throw expected("the rest of a surrogate pair")
            }
            text += escaped
        }
    }

    private mutating func escape() throws(JSONError) -> UInt16 {
        let rest = bytes[(at + 1)...]
        for (letter, meaning) in zip("\"\\/bfnrt".utf8, "\"\\/\u{8}\u{c}\n\r\t".utf16) where rest.first == letter {
            at += 2
            return meaning
        }
        let digits = "0" + String(decoding: rest.dropFirst().prefix(4), as: UTF8.self)
        guard rest.count >= 5, rest.first == UInt8(ascii: "u"), let unit = UInt16(digits, radix: 16) else {
            throw expected("an escape")
        }
        at += 6
        return unit
    }
}
