// SPDX-License-Identifier: Apache-2.0

/// An IPv6 address (RFC 4291).
@frozen
public struct IPv6Address: Hashable, Sendable, Comparable {
    /// The first eight bytes, in host order.
    public var high: UInt64
    /// The last eight bytes, in host order.
    public var low: UInt64

    /// An address from its two halves in host order.
    @inlinable
    public init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    /// Numeric order.
    @inlinable
    public static func < (a: IPv6Address, b: IPv6Address) -> Bool { (a.high, a.low) < (b.high, b.low) }

    /// `::`.
    public static let unspecified = IPv6Address(high: 0, low: 0)
    /// `ff02::1`, all nodes of the link.
    public static let allNodes = IPv6Address(high: 0xff02 << 48, low: 1)
    /// `ff02::2`, all routers of the link.
    public static let allRouters = IPv6Address(high: 0xff02 << 48, low: 2)

    /// ff00::/8.
    @inlinable public var isMulticast: Bool { high >> 56 == 0xff }
    /// fe80::/10.
    @inlinable public var isLinkLocal: Bool { high >> 54 == 0xfe80 >> 6 }
    /// `::`.
    @inlinable public var isUnspecified: Bool { high | low == 0 }

    /// The multicast group for neighbor solicitations of this address (RFC 4291 section 2.7.1).
    public var solicitedNode: IPv6Address {
        IPv6Address(high: 0xff02 << 48, low: 0x1_ff00_0000 | (low & 0xff_ffff))
    }

    /// The link-local address that an interface derives from its MAC (RFC 4291 appendix A).
    public static func linkLocal(for mac: MACAddress) -> IPv6Address {
        let high24 = mac.bits >> 24 ^ 0x02_0000
        return IPv6Address(high: 0xfe80 << 48, low: high24 << 40 | 0xff_fe00_0000 | (mac.bits & 0xff_ffff))
    }
}

extension IPv6Address: CustomStringConvertible, LosslessStringConvertible {
    /// One of the eight 16-bit groups.
    private func group(_ place: Int) -> UInt32 { UInt32((place < 4 ? high : low) >> (48 - 16 * (place & 3)) & 0xffff) }

    /// The canonical text form (RFC 5952).
    public var description: String {
        // The first of the longest runs of zeros, if it has two groups at least.
        var (gap, start) = (8..<8, 0)
        while start < 8 {
            var end = start
            while end < 8, group(end) == 0 { end += 1 }
            if end - start > max(gap.count, 1) { gap = start..<end }
            start = end + 1
        }
        return String(capacity: 39) { out in
            for place in 0..<8 {
                if place == gap.lowerBound {
                    out.put(":")
                    out.put(":")
                } else if !gap.contains(place) {
                    if place > 0, place != gap.upperBound { out.put(":") }
                    out.put(group(place), radix: 16)
                }
            }
        }
    }

    /// Reads any text form of RFC 4291 section 2.2, also with a dotted IPv4 tail; no zone.
    public init?(_ text: String) {
        guard let address = text.withBytes({ Self(rest: TextReader(bytes: $0)) }) else { return nil }
        self = address
    }

    init?(rest: TextReader) {
        var reader = rest
        // The groups that were read. Those before a gap move to `head`.
        var (tail, count) = (UInt128(0), 0)
        var head: UInt128?
        if reader.take(":") {
            guard reader.take(":") else { return nil }
            head = 0
        }
        while !reader.isAtEnd, count < 8 {
            if let v4 = IPv4Address(rest: reader) {
                (tail, count, reader.at) = (tail << 32 | UInt128(v4.bits), count + 2, reader.bytes.count)
                break
            }
            guard let group = reader.number(radix: 16, digits: 1...4) else { return nil }
            (tail, count) = (tail << 16 | UInt128(group), count + 1)
            if reader.isAtEnd { break }
            guard reader.take(":"), !reader.isAtEnd else { return nil }
            if head == nil, reader.take(":") { (head, tail) = (tail << (16 * (8 - count)), 0) }
        }
        guard reader.isAtEnd, head == nil ? count == 8 : count < 8 else { return nil }
        let all = (head ?? 0) | tail
        self.init(high: UInt64(all >> 64), low: UInt64(truncatingIfNeeded: all))
    }
}
