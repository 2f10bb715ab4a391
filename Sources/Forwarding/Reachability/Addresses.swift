// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// A set of addresses of both families. Those of IPv4 lie below all routed ones of IPv6.
typealias Addresses = RangeSet<UInt128>

extension IPAddress {
    var number: UInt128 {
        family == .ipv4 ? UInt128(high >> 32) : Swift.max(1 << 32, UInt128(high) << 64 | UInt128(low))
    }

    init(number: UInt128) {
        self =
            number < 1 << 32
            ? IPAddress(IPv4Address(bits: UInt32(number)))
            : IPAddress(high: UInt64(number >> 64), low: UInt64(truncatingIfNeeded: number), family: .ipv6)
    }
}

extension Prefix {
    var numbers: Range<UInt128> {
        let last = address.number | ~(UInt128.max << (family.width - length))
        return address.number..<Swift.min(last, .max - 1) + 1
    }
}

extension Addresses {
    /// Without loopback, link-local and multicast addresses.
    static let routed = Addresses(
        [1 << 24..<127 << 24, 128 << 24..<0xa9fe << 16, 0xa9ff << 16..<224 << 24, 1 << 112..<0xfe << 120]
            as [Range<UInt128>])

    /// `RangeSet` sorts without specialization, which is slow unless the ranges are already in order.
    init(networks: some Sequence<Prefix>) {
        self.init(networks.map(\.numbers).sorted { $0.lowerBound < $1.lowerBound })
    }
    init(addresses: some Sequence<IPAddress>) { self.init(networks: addresses.map { Prefix($0) }) }
    init(all family: AddressFamily) { self = Addresses(networks: [.all(family)]).intersection(.routed) }

    /// The other routed addresses of a family. With many ranges, `subtracting` would take quadratic time.
    func complement(in family: AddressFamily) -> Addresses {
        var gaps: [Range<UInt128>] = []
        var start: UInt128 = 0
        for range in ranges {
            gaps.append(start..<range.lowerBound)
            start = range.upperBound
        }
        return Addresses(gaps + [start..<UInt128.max]).intersection(Addresses(all: family))
    }

    /// Addresses, networks and ranges of one family. Most of all is written as `0.0.0.0/0`, and exceptions with `not`.
    var words: [String] {
        guard let family else { return [] }
        let rest = complement(in: family)
        return rest.size < size
            ? ["\(Prefix.all(family))"] + rest.ranges.map { "not " + Self.word($0) } : ranges.map(Self.word)
    }

    /// The family of the first address.
    var family: AddressFamily? { ranges.first.map { IPAddress(number: $0.lowerBound).family } }

    var size: UInt128 { ranges.reduce(0) { $0 + ($1.upperBound - $1.lowerBound) } }

    private static func word(_ range: Range<UInt128>) -> String {
        let (first, last) = (IPAddress(number: range.lowerBound), IPAddress(number: range.upperBound - 1))
        if first == last { return "\(first)" }
        let length = first.commonPrefix(last)
        let network = Prefix(first.masked(length), length: length)
        return network.numbers == range ? "\(network)" : "\(first)-\(last)"
    }
}

/// The sum of the marks of all sets that an address is in. Addresses with equal sums are in the same sets.
struct AddressMarks {
    /// The places where the sum changes, in order, with its new value.
    private(set) var steps: [(start: UInt128, sum: Int)] = [(0, 0)]

    init(_ marked: [(range: Range<UInt128>, mark: Int)]) {
        var changes: [(place: UInt128, by: Int)] = []
        for (range, mark) in marked {
            changes.append((range.lowerBound, mark))
            changes.append((range.upperBound, 0 &- mark))
        }
        var sum = 0
        for change in changes.sorted(by: { $0.place < $1.place }) {
            sum &+= change.by
            if steps.last?.start == change.place { steps.removeLast() }
            if steps.last?.sum != sum { steps.append((change.place, sum)) }
        }
    }

    subscript(number: UInt128) -> Int { steps[steps.indices.partitionPoint { steps[$0].start <= number } - 1].sum }
}
