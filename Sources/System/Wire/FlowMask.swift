// SPDX-License-Identifier: Apache-2.0

/// One field of a ``FlowKey``: the word that holds it, and its bits there. Fields have the names of the key's properties.
@frozen
public struct FlowField: Sendable {
    public let word: Int
    public let bits: UInt64

    @inlinable
    init(_ word: Int, _ shift: UInt64, _ width: UInt64) {
        self.word = word
        self.bits = (width == 64 ? ~0 : (1 << width) - 1) << shift
    }

    @inlinable @inline(__always) public static var inPort: FlowField { .init(0, 0, 32) }
    @inlinable @inline(__always) public static var recirculationID: FlowField { .init(0, 32, 32) }
    @inlinable @inline(__always) public static var tunnelID: FlowField { .init(1, 0, 64) }
    @inlinable @inline(__always) public static var etherDestination: FlowField { .init(7, 0, 48) }
    @inlinable @inline(__always) public static var etherType: FlowField { .init(7, 48, 16) }
    @inlinable @inline(__always) public static var etherSource: FlowField { .init(8, 0, 48) }
    @inlinable @inline(__always) public static var vlanTCI: FlowField { .init(8, 48, 16) }
    /// The bit of ``FlowKey/vlanTCI`` that shows a tag.
    @inlinable @inline(__always) public static var hasVLAN: FlowField { .init(8, 60, 1) }
    /// ``hasVLAN`` and the tag's VLAN, without its priority.
    @inlinable @inline(__always) public static var vlan: FlowField { .init(8, 48, 13) }
    @inlinable @inline(__always) public static var vlanTPID: FlowField { .init(9, 0, 16) }
    @inlinable @inline(__always) public static var innerVLANTCI: FlowField { .init(9, 16, 16) }
    @inlinable @inline(__always) public static var innerVLANTPID: FlowField { .init(9, 32, 16) }
    @inlinable @inline(__always) public static var tcpFlags: FlowField { .init(9, 48, 16) }
    @inlinable @inline(__always) public static var ipProtocol: FlowField { .init(10, 0, 8) }
    @inlinable @inline(__always) public static var ipTOS: FlowField { .init(10, 8, 8) }
    /// The upper six bits of ``FlowKey/ipTOS`` (RFC 2474).
    @inlinable @inline(__always) public static var ipDSCP: FlowField { .init(10, 10, 6) }
    @inlinable @inline(__always) public static var ipTTL: FlowField { .init(10, 16, 8) }
    @inlinable @inline(__always) public static var ipFragment: FlowField { .init(10, 24, 8) }
    @inlinable @inline(__always) public static var ipv6Label: FlowField { .init(10, 32, 32) }
    @inlinable @inline(__always) public static var sourcePort: FlowField { .init(15, 0, 16) }
    @inlinable @inline(__always) public static var destinationPort: FlowField { .init(15, 16, 16) }
    @inlinable @inline(__always) public static var mark: FlowField { .init(15, 32, 32) }
    @inlinable @inline(__always) public static var arpSource: FlowField { .init(18, 0, 48) }
    @inlinable @inline(__always) public static var arpTarget: FlowField { .init(19, 0, 48) }
}

/// The bits of a ``FlowKey`` that a flow matches. Bits that aren't set may have any value.
///
/// Every bit that influenced the decision must be set, so that one decision is right for all packets of a flow. Overlapping
/// flows then agree, and it doesn't matter which of them the kernel finds first.
@frozen
public struct FlowMask: Sendable, Hashable {
    /// Ones for the bits that are matched.
    public var bits: FlowKey

    /// A mask that matches everything.
    @inlinable @inline(__always)
    public init() { bits = FlowKey() }

    /// Matches all bits.
    public static let exact: FlowMask = {
        var mask = FlowMask()
        for index in 0..<FlowKey.wordCount { mask.bits.words[index] = ~0 }
        return mask
    }()

    /// Adds all bits of a field.
    @inlinable @inline(__always)
    public mutating func include(_ field: FlowField) { bits.words[field.word] |= field.bits }

    /// Whether all bits of a field are matched.
    @inlinable
    public func includes(_ field: FlowField) -> Bool { bits.words[field.word] & field.bits == field.bits }

    /// Adds the first `length` bits of the IP source.
    @inlinable @inline(__always)
    public mutating func includeSource(prefix length: Int) {
        let mask = prefixMask(length)
        bits.words[11] |= mask.high
        bits.words[12] |= mask.low
    }

    /// Adds the first `length` bits of the IP destination.
    @inlinable @inline(__always)
    public mutating func includeDestination(prefix length: Int) {
        let mask = prefixMask(length)
        bits.words[13] |= mask.high
        bits.words[14] |= mask.low
    }

    /// Adds the bits of another mask.
    @inlinable
    public mutating func formUnion(_ other: FlowMask) {
        for index in 0..<FlowKey.wordCount { bits.words[index] |= other.bits.words[index] }
    }

    /// The key with all bits cleared that aren't matched.
    @inlinable @inline(__always)
    public func apply(_ key: FlowKey) -> FlowKey {
        var out = FlowKey()
        for index in 0..<FlowKey.wordCount { out.words[index] = key.words[index] & bits.words[index] }
        return out
    }

    /// Whether a flow matches `key`. `masked` is the flow's own key after ``apply(_:)``.
    @inlinable
    public func matches(_ key: FlowKey, _ masked: FlowKey) -> Bool {
        var difference: UInt64 = 0
        for index in 0..<FlowKey.wordCount {
            difference |= (key.words[index] & bits.words[index]) ^ masked.words[index]
        }
        return difference == 0
    }
}
