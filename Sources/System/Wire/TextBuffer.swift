// SPDX-License-Identifier: Apache-2.0

/// A growing buffer for text that is put together from many short pieces, such as JSON. An array would check its ownership and
/// call `memcpy` for each.
package struct TextBuffer: ~Copyable {
    private var storage: UnsafeMutablePointer<UInt8>
    private var capacity: Int
    private var count = 0

    package init(capacity: Int) { (storage, self.capacity) = (.allocate(capacity: capacity), capacity) }

    deinit { storage.deallocate() }

    package func withBytes<Result>(_ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        body(UnsafeRawBufferPointer(start: storage, count: count))
    }

    package var bytes: [UInt8] { withBytes { Array($0) } }

    package mutating func append(ascii character: Unicode.Scalar) { extend(by: 1)[0] = UInt8(ascii: character) }

    package mutating func append(literal text: StaticString) { text.withUTF8Buffer { append($0) } }

    package mutating func append(_ text: String) { text.withBytes { append($0) } }

    package mutating func append(decimal number: Int) {
        if number < 0 { append(ascii: "-") }
        var (rest, digits) = (number.magnitude, 1)
        while rest >= 10 { (rest, digits) = (rest / 10, digits + 1) }
        let room = extend(by: digits)
        rest = number.magnitude
        for at in (0..<digits).reversed() {
            room[at] = UInt8(ascii: "0") + UInt8(rest % 10)
            rest /= 10
        }
    }

    /// Appends a text with spaces for its control characters.
    package mutating func append(line text: String) {
        text.withBytes { bytes in
            let room = extend(by: bytes.count)
            for at in bytes.indices { room[at] = max(bytes[at], 0x20) }
        }
    }

    /// Appends a text in double quotes, unless it ``Swift/String/needsEscapes``.
    package mutating func append(quotingPlain text: String) -> Bool {
        text.withBytes { bytes in
            let room = extend(by: bytes.count + 2)
            var isPlain = true
            for at in bytes.indices {
                room[at &+ 1] = bytes[at]
                if bytes[at].needsEscape { isPlain = false }
            }
            (room[0], room[bytes.count + 1]) = (UInt8(ascii: "\""), UInt8(ascii: "\""))
            if !isPlain { count -= bytes.count + 2 }
            return isPlain
        }
    }

    @inline(__always)
    private mutating func append(_ bytes: UnsafeBufferPointer<UInt8>) {
        if let start = bytes.baseAddress { extend(by: bytes.count).initialize(from: start, count: bytes.count) }
    }

    /// Lengthens the text, and returns the new part for the caller to fill.
    @inline(__always)
    private mutating func extend(by length: Int) -> UnsafeMutablePointer<UInt8> {
        if length > capacity - count { grow(to: 2 * (count + length)) }
        defer { count += length }
        return storage + count
    }

    @inline(never)
    private mutating func grow(to capacity: Int) {
        let old = storage
        (storage, self.capacity) = (.allocate(capacity: capacity), capacity)
        storage.initialize(from: old, count: count)
        old.deallocate()
    }
}
