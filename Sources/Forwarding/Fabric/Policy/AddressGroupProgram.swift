// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// A compiled address group as the simulation reads it.
package struct AddressGroupView {
    package var tag: Tag
    /// Intervals of IPv4 and IPv6 addresses, which alternate between members and others. The first begins at 0.
    package var ipv4: IntervalView
    package var ipv6: IntervalView
    /// Whether the first interval holds members.
    package var ipv4BeginsWithMembers: Bool
    package var ipv6BeginsWithMembers: Bool
}

/// An address group as sorted intervals. A lookup is one binary search.
final class AddressGroupProgram: @unchecked Sendable {  // written in `init` only
    let view: AddressGroupView
    private let arena: Arena

    convenience init(_ group: AddressGroup) { self.init(.addressGroup(group.path), group.members) }

    convenience init(_ tag: Tag, _ members: Set<Prefix>) { self.init(tag, sorted: members.sorted()) }

    init(_ tag: Tag, sorted members: [Prefix]) {
        func bounds(_ family: AddressFamily) -> (bounds: [UInt64], count: Int, begins: Bool) {
            var ends: [(at: (UInt64, UInt64), isStart: Bool)] = []
            var bounds: [UInt64] = []
            // Prefixes either nest or lie apart. In this order, a nested one follows the prefix that contains it, and is left
            // out.
            var last: Prefix?
            for prefix in members where prefix.family == family {
                if let last, last.contains(prefix.address) { continue }
                last = prefix
                let mask = prefixMask(prefix.length)
                ends.append(((prefix.address.high, prefix.address.low), true))
                var (high, low) = (prefix.address.high | ~mask.high, prefix.address.low | ~mask.low)
                if family == .ipv4 { (high, low) = (high | 0xffff_ffff, .max) }
                let (next, carries) = low.addingReportingOverflow(1)
                if carries, high == .max { continue }
                ends.append(((carries ? high + 1 : high, next), false))
            }
            // There is no border between two adjacent prefixes.
            var merged: [(at: (UInt64, UInt64), isStart: Bool)] = []
            for end in ends {
                if let last = merged.last, last.at == end.at, last.isStart != end.isStart {
                    merged.removeLast()
                } else {
                    merged.append(end)
                }
            }
            let begins = merged.first.map { $0.at == (0, 0) } ?? false
            if !begins { merged.insert(((0, 0), false), at: 0) }
            for end in merged {
                bounds.append(end.at.0)
                if family == .ipv6 { bounds.append(end.at.1) }
            }
            return (bounds, merged.count, begins)
        }
        let arena = Arena()
        func intervals(_ made: (bounds: [UInt64], count: Int, begins: Bool)) -> IntervalView {
            IntervalView(bounds: arena.keep(made.bounds), count: made.count, firstRow: 0)
        }
        let (four, six) = (bounds(.ipv4), bounds(.ipv6))
        view = AddressGroupView(
            tag: tag, ipv4: intervals(four), ipv6: intervals(six), ipv4BeginsWithMembers: four.begins,
            ipv6BeginsWithMembers: six.begins)
        self.arena = arena
    }
}

extension IntervalView {
    /// Index of the interval that holds a value of one word.
    @inline(__always)
    package func find(_ value: UInt64) -> Int {
        var (low, high) = (0, count)
        while high - low > 1 {
            let middle = (low + high) / 2
            if bounds[middle] <= value { low = middle } else { high = middle }
        }
        return low
    }

    @inline(__always)
    package func find(_ value: (UInt64, UInt64)) -> Int {
        var (low, high) = (0, count)
        while high - low > 1 {
            let middle = (low + high) / 2
            if (bounds[2 * middle], bounds[2 * middle + 1]) <= value { low = middle } else { high = middle }
        }
        return low
    }

    /// Number of leading bits that distinguish a value of `width` bits from the intervals next to its own.
    @inline(__always)
    package func bits(_ value: UInt64, _ index: Int, width: Int) -> Int {
        var bits = 0
        let shift = 64 - width
        if index > 0 { bits = ((value ^ (bounds[index] &- 1)) << UInt64(shift)).leadingZeroBitCount + 1 }
        if index + 1 < count {
            bits = max(bits, ((value ^ bounds[index + 1]) << UInt64(shift)).leadingZeroBitCount + 1)
        }
        return min(bits, width)
    }

    /// The same for an IPv4 address, which is in the upper half of a word.
    @inline(__always)
    package func bits4(_ value: UInt64, _ index: Int) -> Int {
        var bits = 0
        if index > 0 { bits = (value ^ (bounds[index] &- 1 << 32)).leadingZeroBitCount + 1 }
        if index + 1 < count { bits = max(bits, (value ^ bounds[index + 1]).leadingZeroBitCount + 1) }
        return min(bits, 32)
    }

    @inline(__always)
    package func bits6(_ value: (UInt64, UInt64), _ index: Int) -> Int {
        func common(_ other: (UInt64, UInt64)) -> Int {
            value.0 == other.0
                ? 64 + (value.1 ^ other.1).leadingZeroBitCount : (value.0 ^ other.0).leadingZeroBitCount
        }
        var bits = 0
        if index > 0 {
            let first = (bounds[2 * index], bounds[2 * index + 1])
            bits = common((first.1 == 0 ? first.0 &- 1 : first.0, first.1 &- 1)) + 1
        }
        if index + 1 < count { bits = max(bits, common((bounds[2 * index + 2], bounds[2 * index + 3])) + 1) }
        return min(bits, 128)
    }
}
