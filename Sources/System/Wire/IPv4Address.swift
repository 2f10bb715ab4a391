// SPDX-License-Identifier: Apache-2.0

/// An IPv4 address (RFC 791).
@frozen
public struct IPv4Address: Hashable, Sendable, Comparable {
    /// The address as an integer in host order: 10.0.0.1 is `0x0a000001`.
    public var bits: UInt32

    /// An address from its integer in host order.
    @inlinable
    public init(bits: UInt32) { self.bits = bits }

    /// Numeric order.
    @inlinable
    public static func < (a: IPv4Address, b: IPv4Address) -> Bool { a.bits < b.bits }

    /// 224.0.0.0/4.
    @inlinable public var isMulticast: Bool { bits >> 28 == 0xe }
    /// 255.255.255.255.
    @inlinable public var isBroadcast: Bool { bits == 0xffff_ffff }
}

extension IPv4Address: CustomStringConvertible, LosslessStringConvertible {
    public var description: String {
        String(capacity: 15) { out in
            for place in 0..<4 {
                if place > 0 { out.put(".") }
                out.put(bits >> (24 - 8 * place) & 255, radix: 10)
            }
        }
    }

    /// Reads four decimal numbers from 0 to 255 with dots between, without leading zeros.
    public init?(_ text: String) {
        guard let address = text.withBytes({ Self(rest: TextReader(bytes: $0)) }) else { return nil }
        self = address
    }

    /// Reads all that is left of a text.
    init?(rest: TextReader) {
        var reader = rest
        bits = 0
        for place in 0..<4 {
            guard place == 0 || reader.take("."),
                let byte = reader.take("0") ? 0 : reader.number(radix: 10, digits: 1...3), byte < 256
            else { return nil }
            bits = bits << 8 | byte
        }
        guard reader.isAtEnd else { return nil }
    }
}
