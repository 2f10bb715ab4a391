// SPDX-License-Identifier: Apache-2.0

/// A 48-bit IEEE 802 address.
@frozen
public struct MACAddress: Hashable, Sendable {
    /// The address in the low 48 bits, first byte on the wire in the most significant place.
    public var bits: UInt64

    /// Takes the low 48 bits of `bits`.
    @inlinable
    public init(bits: UInt64) { self.bits = bits & 0xffff_ffff_ffff }

    /// All ones: every station.
    public static let broadcast = MACAddress(bits: 0xffff_ffff_ffff)
    /// All zeros: no station.
    public static let zero = MACAddress(bits: 0)

    /// The group bit: multicast or broadcast.
    @inlinable public var isGroup: Bool { bits & 0x0100_0000_0000 != 0 }
    @inlinable public var isBroadcast: Bool { bits == 0xffff_ffff_ffff }

    /// The group address of an IPv4 multicast address (RFC 1112 section 6.4).
    public static func multicast(for address: IPv4Address) -> MACAddress {
        MACAddress(bits: 0x0100_5e00_0000 | UInt64(address.bits & 0x7f_ffff))
    }

    /// The group address of an IPv6 multicast address (RFC 2464 section 7).
    public static func multicast(for address: IPv6Address) -> MACAddress {
        MACAddress(bits: 0x3333_0000_0000 | (address.low & 0xffff_ffff))
    }
}

extension MACAddress: CustomStringConvertible, LosslessStringConvertible {
    /// Six pairs of hexadecimal digits with colons.
    public var description: String {
        String(capacity: 17) { out in
            for place in 0..<6 {
                if place > 0 { out.put(":") }
                out.put(UInt32(bits >> (40 - 8 * place) & 255), radix: 16, width: 2)
            }
        }
    }

    /// Reads `aa:bb:cc:dd:ee:ff`; nothing else.
    public init?(_ text: String) {
        let bits = text.withBytes { bytes -> UInt64? in
            var (reader, bits) = (TextReader(bytes: bytes), UInt64(0))
            for place in 0..<6 {
                guard place == 0 || reader.take(":"), let byte = reader.number(radix: 16, digits: 2...2) else {
                    return nil
                }
                bits = bits << 8 | UInt64(byte)
            }
            return reader.isAtEnd ? bits : nil
        }
        guard let bits else { return nil }
        self.init(bits: bits)
    }
}
