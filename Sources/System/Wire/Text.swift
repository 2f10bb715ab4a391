// SPDX-License-Identifier: Apache-2.0

/// Names and addresses are ASCII. Reading and writing them by bytes avoids the costly rules of Unicode.
extension String {
    /// The pieces between occurrences of an ASCII character, empty ones included.
    package func pieces(between separator: Unicode.Scalar) -> [String] {
        withBytes { bytes in
            let separator = UInt8(ascii: separator)
            var (pieces, start) = ([String](), 0)
            pieces.reserveCapacity(6)
            while start <= bytes.count {
                var end = start
                while end < bytes.count, bytes[end] != separator { end += 1 }
                pieces.append(String(decoding: bytes.extracting(start..<end), as: UTF8.self))
                start = end + 1
            }
            return pieces
        }
    }

    /// `first/second/third`, in one allocation.
    package init(path first: String, _ second: String, _ third: String) {
        self.init(capacity: first.utf8.count + second.utf8.count + third.utf8.count + 2) { out in
            out.put(text: first)
            out.put("/")
            out.put(text: second)
            out.put("/")
            out.put(text: third)
        }
    }

    /// Like `init(validating:as:)`, but quicker for ASCII.
    package init?(utf8 bytes: [UInt8], _ range: Range<Int>) {
        let text = bytes.withUnsafeBufferPointer { all in
            let part = UnsafeBufferPointer(rebasing: all[range])
            return part.allSatisfy { $0 < 0x80 }
                ? String(decoding: part, as: UTF8.self) : String(validating: part, as: UTF8.self)
        }
        guard let text else { return nil }
        self = text
    }

    /// The bytes that pairs of hexadecimal digits stand for; `nil` if the text has anything else.
    package var hexadecimalBytes: [UInt8]? {
        withBytes { text in
            var (reader, bytes) = (TextReader(bytes: text), [UInt8]())
            bytes.reserveCapacity(text.count / 2)
            while !reader.isAtEnd {
                guard let byte = reader.number(radix: 16, digits: 2...2) else { return nil }
                bytes.append(UInt8(byte))
            }
            return bytes
        }
    }

    /// Whether the text has anything but printable ASCII, or a double quote or backslash.
    package var needsEscapes: Bool { withBytes { $0.contains { $0.needsEscape } } }

    @inline(__always)
    func withBytes<Result>(_ body: (UnsafeBufferPointer<UInt8>) -> Result) -> Result {
        var text = self
        return text.withUTF8(body)
    }

    /// A text that `write` makes, of `capacity` bytes at most.
    @inline(__always)
    init(capacity: Int, _ write: (inout TextWriter) -> Void) {
        self.init(unsafeUninitializedCapacity: capacity) { buffer in
            var writer = TextWriter(buffer: buffer)
            write(&writer)
            return writer.count
        }
    }
}

extension UInt8 {
    /// See ``Swift/String/needsEscapes``.
    var needsEscape: Bool { self &- 0x20 >= 0x5f || self == UInt8(ascii: "\"") || self == UInt8(ascii: "\\") }
}

/// Writes ASCII into a buffer.
struct TextWriter {
    let buffer: UnsafeMutableBufferPointer<UInt8>
    private(set) var count = 0

    mutating func put(_ character: Unicode.Scalar) { put(byte: UInt8(ascii: character)) }

    mutating func put(text: String) {
        text.withBytes { bytes in
            count = UnsafeMutableBufferPointer(rebasing: buffer[count...]).initialize(fromContentsOf: bytes) + count
        }
    }

    /// Writes a number with at least `width` digits, in lower case.
    mutating func put(_ number: UInt32, radix: UInt32, width: Int = 1) {
        if number >= radix || width > 1 { put(number / radix, radix: radix, width: width - 1) }
        let digit = UInt8(number % radix)
        put(byte: digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10)
    }

    private mutating func put(byte: UInt8) {
        precondition(count < buffer.count, "more text than announced")
        buffer[count] = byte
        count += 1
    }
}

/// Reads ASCII from the front of a buffer.
struct TextReader {
    let bytes: UnsafeBufferPointer<UInt8>
    var at = 0

    var isAtEnd: Bool { at == bytes.count }

    mutating func take(_ character: Unicode.Scalar) -> Bool {
        guard at < bytes.count, bytes[at] == UInt8(ascii: character) else { return false }
        at += 1
        return true
    }

    /// Reads as many digits as there are, up to the upper bound. `nil` if there are too few.
    mutating func number(radix: UInt32, digits: ClosedRange<Int>) -> UInt32? {
        let start = at
        var number: UInt32 = 0
        while at < bytes.count, at - start < digits.upperBound, let digit = digitValue(bytes[at]), digit < radix {
            number = number * radix + UInt32(digit)
            at += 1
        }
        return at - start >= digits.lowerBound ? number : nil
    }
}

/// The value of a decimal or hexadecimal digit.
private func digitValue(_ byte: UInt8) -> UInt8? {
    switch byte {
    case UInt8(ascii: "0")...UInt8(ascii: "9"): byte - UInt8(ascii: "0")
    case UInt8(ascii: "a")...UInt8(ascii: "f"): byte - UInt8(ascii: "a") + 10
    case UInt8(ascii: "A")...UInt8(ascii: "F"): byte - UInt8(ascii: "A") + 10
    default: nil
    }
}

extension StringProtocol {
    /// The text without white space and line breaks at both ends.
    package var trimmed: String {
        var rest = drop(while: \.isWhitespace)
        while rest.last?.isWhitespace == true { rest = rest.dropLast() }
        return String(rest)
    }
}
