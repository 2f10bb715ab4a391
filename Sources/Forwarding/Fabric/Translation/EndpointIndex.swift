// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// An address and ports that a frontend listens on, or that a VIP object forwards to.
package struct EndpointRecord: Hashable, Comparable, Sendable {
    var address: IPAddress
    var ipProtocol: UInt8
    /// Records of one rank don't overlap, unless they have the same single port. The lower rank wins.
    var rank: UInt8 = 0
    var ports: PortRange
    /// Index in ``FrontendTables``.
    var frontend: Int32 = -1

    package static func < (a: Self, b: Self) -> Bool {
        if a.address != b.address { return a.address < b.address }
        return (a.ipProtocol, a.rank, a.ports.last, a.frontend, a.ports.first)
            < (b.ipProtocol, b.rank, b.ports.last, b.frontend, b.ports.first)
    }
}

/// Plain pointers into the memory of an ``EndpointIndex``. Lookups also tell how wide a flow may be.
package struct EndpointView {
    /// In order; none is empty.
    fileprivate var pages = UnsafeBufferPointer<UnsafeBufferPointer<EndpointRecord>>(start: nil, count: 0)

    static let lastRank: UInt8 = 1

    package var isEmpty: Bool { pages.isEmpty }

    private func neighbors(of key: EndpointRecord) -> (before: EndpointRecord?, next: EndpointRecord?) {
        let number = pages.indices.partitionPoint { pages[$0][pages[$0].count - 1] < key }
        let earlier = number > 0 ? pages[number - 1].last : nil
        guard number < pages.count else { return (earlier, nil) }
        let page = pages[number]
        let place = page.indices.partitionPoint { page[$0] < key }
        return (place > 0 ? page[place - 1] : earlier, page[place])
    }

    /// Whether any record has the address, and how many of its leading bits decide that.
    package func holds(_ address: IPAddress) -> (isMember: Bool, bits: Int) {
        let (before, next) = neighbors(of: EndpointRecord(address: address, ipProtocol: 0, ports: PortRange(0, 0)))
        if next?.address == address { return (true, address.family.width) }
        func bits(apartFrom other: IPAddress?) -> Int {
            guard let other, other.family == address.family else { return 0 }
            return other.commonPrefix(address) + 1
        }
        return (false, max(bits(apartFrom: before?.address), bits(apartFrom: next?.address)))
    }

    /// The first frontend with an endpoint, and the ports around it that have the same result.
    package func find(_ address: IPAddress, _ port: UInt16, _ ipProtocol: UInt8) -> (index: Int32?, range: PortRange) {
        var key = EndpointRecord(address: address, ipProtocol: ipProtocol, ports: PortRange(port, port))
        var range = PortRange(0, .max)
        while true {
            var (before, next) = neighbors(of: key)
            if before?.address != address || before?.ipProtocol != ipProtocol { before = nil }
            if next?.address != address || next?.ipProtocol != ipProtocol { next = nil }
            if let next, next.rank == key.rank {
                if next.ports.contains(port) {
                    return (
                        next.frontend, PortRange(max(range.first, next.ports.first), min(range.last, next.ports.last))
                    )
                }
                range = PortRange(range.first, min(range.last, next.ports.first - 1))
            }
            if let before, before.rank == key.rank {
                range = PortRange(max(range.first, before.ports.last + 1), range.last)
            }
            // Records of a higher rank would follow.
            guard next != nil, key.rank < Self.lastRank else { return (nil, range) }
            key.rank += 1
        }
    }
}

/// A sorted set of endpoints. A changed copy shares all pages but those that differ.
final class EndpointIndex: @unchecked Sendable {  // written in `init` only
    private final class Page {
        private let arena = Arena()
        let records: UnsafeBufferPointer<EndpointRecord>

        init(_ sorted: ArraySlice<EndpointRecord>) {
            records = UnsafeBufferPointer(start: arena.keep(Array(sorted)), count: sorted.count)
        }
    }

    private static let pageSize = 256
    static let empty = EndpointIndex([])

    private let pages: [Page]
    private let arena = Arena()
    let view: EndpointView

    private init(_ pages: [Page]) {
        self.pages = pages
        view = EndpointView(pages: UnsafeBufferPointer(start: arena.keep(pages.map { $0.records }), count: pages.count))
    }

    /// Removes the records that the index has, and adds the others.
    func toggling(_ records: Set<EndpointRecord>) -> EndpointIndex {
        if records.isEmpty { return self }
        var rest = records.sorted()[...]
        if pages.isEmpty { return EndpointIndex(Self.split(Array(rest))) }
        var result: [Page] = []
        for page in pages {
            let own = page === pages.last ? rest : rest.prefix { $0 <= page.records[page.records.count - 1] }
            rest = rest.dropFirst(own.count)
            if own.isEmpty {
                result.append(page)
            } else {
                result += Self.split(Self.merge(page.records, toggling: own))
            }
        }
        return EndpointIndex(result)
    }

    private static func merge(_ old: UnsafeBufferPointer<EndpointRecord>, toggling changes: ArraySlice<EndpointRecord>)
        -> [EndpointRecord]
    {
        var (merged, start): ([EndpointRecord], Int) = ([], 0)
        for record in changes {
            let place = (start..<old.count).partitionPoint { old[$0] < record }
            merged += old[start..<place]
            let isPresent = place < old.count && old[place] == record
            if !isPresent { merged.append(record) }
            start = isPresent ? place + 1 : place
        }
        return merged + old[start...]
    }

    private static func split(_ sorted: [EndpointRecord]) -> [Page] {
        let count = (sorted.count + pageSize - 1) / pageSize
        return (0..<count).map { Page(sorted[sorted.count * $0 / count..<sorted.count * ($0 + 1) / count]) }
    }
}
