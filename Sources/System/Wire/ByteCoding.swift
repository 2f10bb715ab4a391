// SPDX-License-Identifier: Apache-2.0

/// Writes values one after the other, for ``ByteReader``. Numbers are big-endian; counts have variable length.
public struct ByteWriter: Sendable {
    @usableFromInline var out: [UInt8] = []

    /// The bytes written so far.
    public var bytes: [UInt8] { out }

    public init() { out.reserveCapacity(256) }

    /// Begins with `headroom` zeros, which the sender overwrites with a header.
    public init(headroom: Int) {
        out.reserveCapacity(256 + headroom)
        out.append(contentsOf: repeatElement(0, count: headroom))
    }

    /// The written bytes, without a copy.
    public consuming func finish() -> [UInt8] { out }

    /// A number of fixed size.
    @inlinable
    public mutating func number<Number: FixedWidthInteger & UnsignedInteger & BitwiseCopyable>(_ value: Number) {
        if Number.bitWidth == 8 { return out.append(UInt8(truncatingIfNeeded: value)) }
        withUnsafeBytes(of: value.bigEndian) { out.append(contentsOf: $0) }
    }

    /// A number that is usually small: seven bits a byte, the lowest first.
    public mutating func count(_ value: Int) { count(UInt64(value)) }

    /// A number that is usually small: seven bits a byte, the lowest first.
    public mutating func count(_ value: UInt64) {
        var left = value
        while left >= 0x80 {
            out.append(UInt8(truncatingIfNeeded: left) | 0x80)
            left >>= 7
        }
        out.append(UInt8(left))
    }

    public mutating func flag(_ value: Bool) { out.append(value ? 1 : 0) }

    /// The number of bytes, then the text in UTF-8.
    public mutating func text(_ value: String) {
        count(value.utf8.count)
        out.append(contentsOf: value.utf8)
    }

    /// The number of bytes, then the bytes.
    public mutating func data(_ value: [UInt8]) {
        count(value.count)
        out.append(contentsOf: value)
    }

    /// Bytes without their number.
    @inlinable
    public mutating func raw(_ value: some Sequence<UInt8>) { out.append(contentsOf: value) }

    /// The number of elements, then the elements.
    public mutating func list<Element>(_ list: [Element], _ body: (inout ByteWriter, Element) -> Void) {
        count(list.count)
        for element in list { body(&self, element) }
    }

    /// An address: its family, then 4 or 16 bytes.
    public mutating func address(_ value: IPAddress) {
        out.append(value.family.rawValue)
        if let v4 = value.v4 {
            number(v4.bits)
        } else {
            number(value.high)
            number(value.low)
        }
    }

    public mutating func prefix(_ value: Prefix) {
        address(value.address)
        out.append(UInt8(value.length))
    }

    /// An address, then the length of its network's prefix.
    public mutating func interface(_ value: InterfaceAddress) {
        address(value.address)
        out.append(UInt8(value.length))
    }
}

/// Error for bytes that can't be decoded.
public struct MalformedBytes: Error, Equatable, Sendable, CustomStringConvertible {
    public var description: String

    public init(_ reason: String) { description = reason }
}

/// Reads what ``ByteWriter`` wrote. Whatever the bytes, reading never traps and allocates only for elements that are there.
public struct ByteReader: Sendable {
    @usableFromInline let bytes: [UInt8]
    @usableFromInline var at: Int
    @usableFromInline let end: Int

    /// Reads `bytes` from offset `start` on.
    public init(_ bytes: [UInt8], from start: Int = 0) {
        self.bytes = bytes
        at = min(start, bytes.count)
        end = bytes.count
    }

    /// Whether everything was read.
    public var isAtEnd: Bool { at == end }
    /// Number of unread bytes.
    public var left: Int { end - at }

    /// A number of fixed size.
    @inlinable
    public mutating func number<Number: FixedWidthInteger & UnsignedInteger & BitwiseCopyable>(
        _ type: Number.Type = Number.self
    ) throws(MalformedBytes) -> Number {
        let size = MemoryLayout<Number>.size
        guard size <= end - at else { throw MalformedBytes("truncated") }
        defer { at += size }
        return Number(bigEndian: bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: at, as: Number.self) })
    }

    /// A number of variable length.
    public mutating func longCount() throws(MalformedBytes) -> UInt64 {
        var value: UInt64 = 0
        var shift: UInt64 = 0
        while true {
            let byte: UInt8 = try number()
            guard shift < 63 || byte <= 1 else { throw MalformedBytes("a number of more than 64 bits") }
            value |= UInt64(byte & 0x7f) << shift
            if byte & 0x80 == 0 { return value }
            shift += 7
        }
    }

    /// The number of elements that follow. Each takes at least one byte, so there can't be more of them than unread bytes.
    public mutating func count() throws(MalformedBytes) -> Int {
        let value = try longCount()
        guard value <= UInt64(left) else { throw MalformedBytes("a count exceeds the bytes that follow") }
        return Int(value)
    }

    public mutating func flag() throws(MalformedBytes) -> Bool {
        let byte: UInt8 = try number()
        guard byte <= 1 else { throw MalformedBytes("a flag that is neither 0 nor 1") }
        return byte == 1
    }

    public mutating func text() throws(MalformedBytes) -> String {
        let count = try count()
        defer { at += count }
        guard let text = String(utf8: bytes, at..<at + count) else { throw MalformedBytes("text that is not UTF-8") }
        return text
    }

    /// The number of bytes, then the bytes.
    public mutating func data() throws(MalformedBytes) -> [UInt8] { try raw(try count()) }

    /// The next `count` bytes.
    public mutating func raw(_ count: Int) throws(MalformedBytes) -> [UInt8] {
        guard count >= 0, count <= left else { throw MalformedBytes("truncated") }
        defer { at += count }
        return Array(bytes[at..<at + count])
    }

    public mutating func address() throws(MalformedBytes) -> IPAddress {
        switch AddressFamily(rawValue: try number()) {
        case .ipv4: return IPAddress(IPv4Address(bits: try number()))
        case .ipv6: return IPAddress(high: try number(), low: try number(), family: .ipv6)
        case nil: throw MalformedBytes("an address of an unknown family")
        }
    }

    public mutating func prefix() throws(MalformedBytes) -> Prefix {
        let interface = try interface()
        guard interface.network.address == interface.address else { throw MalformedBytes("a network with host bits") }
        return interface.network
    }

    /// An address, then the length of its network's prefix.
    public mutating func interface() throws(MalformedBytes) -> InterfaceAddress {
        let address = try address()
        let length: UInt8 = try number()
        guard Int(length) <= address.family.width else { throw MalformedBytes("a prefix that is too long") }
        return InterfaceAddress(address, length: Int(length))
    }

    /// The number of elements, then the elements.
    public mutating func list<Element>(
        _ body: (inout ByteReader) throws(MalformedBytes) -> Element
    ) throws(MalformedBytes) -> [Element] {
        var result: [Element] = []
        for _ in 0..<(try count()) { result.append(try body(&self)) }
        return result
    }

    /// Throws if bytes are left.
    public func finish() throws(MalformedBytes) {
        guard isAtEnd else { throw MalformedBytes("extra bytes at the end") }
    }
}
