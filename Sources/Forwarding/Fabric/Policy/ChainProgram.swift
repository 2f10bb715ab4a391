// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Header fields that a chain reads, in this order: those that keep flows general come first.
package enum Dimension: Int, CaseIterable, Sendable {
    case etherType, vlan, ipProtocol, fragment, destination, source, dscp
    case destinationPort, sourcePort, icmp, tcpFlags, state

    /// Reading this dimension, or a later one, limits a flow to single connections.
    package static let firstNarrow = Dimension.destinationPort

    package var bit: UInt16 { 1 &<< UInt16(truncatingIfNeeded: rawValue) }
    /// Size of its values in bits; 0 for addresses.
    package var width: Int {
        switch self {
        case .etherType, .destinationPort, .sourcePort, .icmp: 16
        case .vlan: 12
        case .ipProtocol: 8
        case .fragment: 2
        case .dscp: 6
        case .tcpFlags: 9
        case .state: 3
        case .destination, .source: 0
        }
    }
    var isAddress: Bool { self == .destination || self == .source }
}

/// A packet's relation to its connection, as chains distinguish it.
package enum ConnectionClass: UInt32, CaseIterable, Sendable {
    case new, established, establishedReturn, related, relatedReturn, invalid
}

/// An entry of a compiled chain: conditions that must all hold. A rule that is inverted as a whole becomes one entry for each of
/// its conditions.
package struct ChainEntry: Sendable {
    /// The effect of a match.
    package enum Action: UInt8, Sendable { case accept, drop, reject, `return`, `continue`, log, jump, translate }

    /// Dimensions that it reads, a bit for each.
    package var dimensions: UInt16
    package var action: Action
    /// Index of the chain to jump to, or of the translation's target.
    package var target: Int32
    /// Position of its rule in the chain.
    package var rule: Int32
    /// Its other conditions, in ``ChainView/extras``. The first `freeCount` of them read nothing of the packet, so they keep
    /// flows general.
    package var extraStart: Int32
    package var freeCount: Int32
    package var extraCount: Int32
}

/// A condition that is checked for a single entry, without bitmaps.
package struct ChainExtra: Sendable {
    /// The property that is compared.
    package enum Kind: UInt8, Sendable {
        case inPort, outPort, inGroup, outGroup, ingressGroup, samePort, sameHost, traversed
        case sourceMAC, destinationMAC, sourceGroup, destinationGroup, domains

        /// Whether it reads nothing of the packet.
        var isFree: Bool { rawValue <= Kind.traversed.rawValue }
    }
    package var kind: Kind
    package var isInverted: Bool
    /// The result if the packet has no such port or field.
    package var whenAbsent: Bool
    /// Index of an address group, or in ``ChainDomains/patterns``.
    package var reference: Int32
    /// A tag or a MAC; for a set of ports, its position in ``ChainView/tags``.
    package var value: UInt64
    /// The mask of a MAC, the size of a set of ports, or a second tag.
    package var mask: UInt64
}

/// A compiled chain as the simulation reads it: plain pointers into memory that its ``ChainProgram`` owns.
package struct ChainView {
    package var tag: Tag
    package var count: Int
    /// Words in a bitmap, which has one bit for each entry.
    package var words: Int
    package var entries: UnsafePointer<ChainEntry>
    package var extras: UnsafePointer<ChainExtra>
    /// Port tags, in sorted runs.
    package var tags: UnsafePointer<UInt64>
    /// Indexed by ``Dimension``.
    package var dimensions: UnsafePointer<DimensionView>
    /// Bitmaps, one after another.
    package var rows: UnsafePointer<UInt64>
    /// TCP flags that any entry reads.
    package var flagsMask: UInt16
    package var domains: Unmanaged<ChainDomains>?
}

/// The `domains` of a chain's rules.
package final class ChainDomains: Sendable {
    package let tenant: Tag
    package let patterns: [Set<DomainPattern>]

    init(_ source: ChainSource) { (tenant, patterns) = (.tenant(source.path.tenant), source.domains) }
}

/// One dimension, divided into intervals. Within an interval, the same entries may match.
package struct DimensionView {
    /// Intervals of values, or of IPv4 addresses.
    package var values: IntervalView
    /// Intervals of IPv6 addresses.
    package var wide: IntervalView
    /// Row for packets without the field.
    package var absentRow: Int
}

/// Sorted intervals, each with a row: a bitmap of the entries that may match there.
package struct IntervalView {
    /// First values of the intervals, ascending from 0. An IPv4 address is in the upper half of a word. An IPv6 address takes two
    /// words, the upper one first.
    var bounds: UnsafePointer<UInt64>
    package var count: Int
    /// Row of the first interval; the others follow.
    package var firstRow: Int
}

/// A chain compiled to a decision structure: for each field a list of intervals, for each interval a row with one bit for each
/// entry. The rows that a packet falls into, combined, leave the entries that match. The first of these decides.
///
/// A packet costs one search for each field that is read, and some words of bitmaps. A thousand rules cost 1.06 times as much as
/// ten.
package final class ChainProgram: @unchecked Sendable {  // written in `init` only
    /// Origin of a list of rules.
    package enum Kind: Sendable {
        /// A chain of a tenant.
        case chain
        case translation
        /// Security groups, with their rules as users read them.
        case security([SecurityRuleLabel])
    }

    package let path: DevicePath
    package let kind: Kind
    package let view: ChainView
    private let arena: Arena
    private let domains: ChainDomains?

    init(_ source: ChainSource, tag: Tag, kind: Kind = .chain) {
        path = source.path
        self.kind = kind
        let domains = source.domains.isEmpty ? nil : ChainDomains(source)
        self.domains = domains
        let arena = Arena()
        let words = (source.entries.count + 63) / 64
        var rows: [UInt64] = []
        var rowCount = 0
        func intervals(_ cut: ChainSource.Cut) -> IntervalView {
            defer { rowCount += cut.rows.count }
            for row in cut.rows { rows += row }
            return IntervalView(bounds: arena.keep(cut.bounds), count: cut.rows.count, firstRow: rowCount)
        }
        let dimensions = Dimension.allCases.map { dimension -> DimensionView in
            let values = intervals(source.cut(dimension, isWide: false, words: words))
            let wide = intervals(
                dimension.isAddress ? source.cut(dimension, isWide: true, words: words) : ChainSource.Cut())
            rows += source.absentRow(dimension, words: words)
            defer { rowCount += 1 }
            return DimensionView(values: values, wide: wide, absentRow: rowCount)
        }
        view = ChainView(
            tag: tag, count: source.entries.count, words: words, entries: arena.keep(source.entries),
            extras: arena.keep(source.extras), tags: arena.keep(source.tags), dimensions: arena.keep(dimensions),
            rows: arena.keep(rows), flagsMask: source.flagsMask, domains: domains.map(Unmanaged.passUnretained))
        self.arena = arena
    }
}
