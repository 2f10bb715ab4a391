// SPDX-License-Identifier: Apache-2.0
import Wire

/// A compiled route.
package struct RouteRecord: Sendable {
    /// The fate of packets that take the route.
    package enum Action: UInt8, Sendable {
        /// Out of `port`, to `gateway`, or to the destination itself when the gateway is all zeros.
        case forward
        /// The router's own address.
        case local
        /// A network's broadcast or network address: never forwarded (RFC 2644).
        case broadcast
        case blackhole
        case reject
    }

    package var action: Action
    /// Length of the source prefix; 0 matches every source.
    package var sourceLength: UInt8
    package var weight: UInt16
    /// Outgoing port, or for `local` the port that owns the address.
    package var port: Int32
    package var source: IPAddress
    package var gateway: IPAddress
    /// Identifies the route where flows are shared among routes of equal cost. The same on every host.
    package var identity: UInt64
    /// The tag of the group that the packet's ingress port must be in; 0: any port.
    package var group: UInt64 = 0

    /// Whether both routes are for the same packets, and neither is preferred.
    @inline(__always)
    package func ranksEqual(to other: RouteRecord) -> Bool {
        sourceLength == other.sourceLength && weight == other.weight && source == other.source && group == other.group
    }
}

extension RouteRecord {
    /// The route by a learned next hop, whose uplink is `port`.
    package init(_ nextHop: LearnedNextHop, port: Int32) {
        self.init(
            action: .forward, sourceLength: 0, weight: 0, port: port,
            source: IPAddress(high: 0, low: 0, family: nextHop.gateway.family), gateway: nextHop.gateway,
            identity: nextHop.identity)
    }
}

/// Longest-prefix-match tries of all routers, in flat arrays. They are path-compressed, so that a lookup visits few nodes.
///
/// Lookups are **precise**: they return how many leading bits of the destination decided. A flow has to match only these.
package struct RoutingTable: Sendable {
    private var nodes: [TrieNode] = []
    /// Routes of each prefix, by its node's value.
    private var runs: [Range<Int>] = []
    package private(set) var routes: [RouteRecord] = []
    /// Number of nodes and routes, including unused ones.
    var size: Int { nodes.count + routes.count }

    /// Adds a router's routes of one family and returns the root to look up from; -1 when there are none.
    mutating func add(_ entries: [(prefix: Prefix, route: RouteRecord)], family: AddressFamily) -> Int32 {
        var byPrefix: [Prefix: [RouteRecord]] = [:]
        for entry in entries { byPrefix[entry.prefix, default: []].append(entry.route) }
        if byPrefix.isEmpty { return -1 }
        let sorted = byPrefix.keys.sorted()
        return build(sorted[...], byPrefix)
    }

    /// Builds the trie of a run of sorted prefixes: the node is their longest common prefix.
    private mutating func build(_ run: ArraySlice<Prefix>, _ routesOf: [Prefix: [RouteRecord]]) -> Int32 {
        guard let first = run.first, let last = run.last else { return -1 }
        var length = min(first.length, last.length, first.address.commonPrefix(last.address))
        for prefix in run { length = min(length, prefix.length) }
        let index = Int32(nodes.count)
        nodes.append(TrieNode(prefix: first.address.masked(length), length: Int32(length)))
        var rest = run
        if first.length == length {
            let list = (routesOf[first] ?? []).sorted {
                if ($0.group == 0) != ($1.group == 0) { return $1.group == 0 }
                return ($1.sourceLength, $0.weight, $0.identity) < ($0.sourceLength, $1.weight, $1.identity)
            }
            nodes[Int(index)].value = Int32(runs.count)
            runs.append(routes.count..<routes.count + list.count)
            routes += list
            rest = run.dropFirst()
        }
        let split = rest.firstIndex { $0.address.bit(length) == 1 } ?? rest.endIndex
        let zero = build(rest[rest.startIndex..<split], routesOf)
        let one = build(rest[split..<rest.endIndex], routesOf)
        nodes[Int(index)].child0 = zero
        nodes[Int(index)].child1 = one
        return index
    }

    /// Finds the longest prefix that holds `address` and is shorter than `limit`.
    @inline(__always)
    package func lookup(_ address: IPAddress, root: Int32, shorterThan limit: Int = .max) -> TrieMatch {
        var match = TrieMatch()
        var at = root
        while at >= 0 {
            let node = nodes[Int(at)]
            guard Int(node.length) < limit, match.visit(node, address) else { break }
            at = match.descend(node, address)
        }
        return match
    }

    /// Indices in ``routes`` of the prefix that a lookup found, best first.
    @inline(__always)
    package func indices(of match: TrieMatch) -> Range<Int> { match.value < 0 ? 0..<0 : runs[Int(match.value)] }
}
