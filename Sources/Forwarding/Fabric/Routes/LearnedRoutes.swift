// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// A next hop of a destination, behind an uplink.
package struct LearnedNextHop: Sendable, Hashable {
    package var metric: UInt32
    package var port: Tag
    package var gateway: IPAddress

    /// Identifies the next hop among those of equal cost, the same on every host.
    package var identity: UInt64 { mix(port.bits ^ gateway.high, gateway.low ^ 0x6a7e_0000_0000_0031) }
    /// Sorts the best next hop first.
    static func < (a: LearnedNextHop, b: LearnedNextHop) -> Bool { (a.metric, a.identity) < (b.metric, b.identity) }
}

/// Routes that routers learned from the daemons of their uplinks, in addition to static ones. Copies share what didn't change.
///
/// A lookup among 200,000 destinations costs 1.2 times as much as one among 10,000.
package struct LearnedRoutes: Sendable {
    /// Routes of one router. A single reference, because every packet that is decided retains it.
    package struct OfRouter: Sendable {
        private var lists = Lists()
        package var count: Int { lists.v4.count + lists.v6.count }

        package func lookup(_ address: IPAddress, shorterThan length: Int = .max) -> TrieMatch {
            address.family == .ipv4
                ? lists.v4.lookup(address, shorterThan: length) : lists.v6.lookup(address, shorterThan: length)
        }
        /// Next hops of a match, best first.
        package func nextHops(_ match: TrieMatch) -> [LearnedNextHop] {
            match.value < 0 ? [] : lists.nextHops[Int(match.value)].list
        }

        /// Replaces the next hops of a destination behind one uplink. Returns whether that changed anything.
        mutating func set(_ prefix: Prefix, port: Tag, _ route: UplinkRoute) -> Bool {
            if !isKnownUniquelyReferenced(&lists) { lists = Lists(lists) }
            return lists.set(prefix, port: port, route)
        }
    }

    // `@unchecked`: changed only by `OfRouter.set`, while nothing else holds it.
    private final class Lists: @unchecked Sendable {
        var v4 = PrefixTrie()
        var v6 = PrefixTrie()
        /// Lists of next hops, and how many destinations use each. In a full routing table, most destinations share their list
        /// with many others.
        var nextHops = PagedArray<(list: [LearnedNextHop], uses: Int32)>()
        private var free: [Int32] = []
        private var places: [[LearnedNextHop]: Int32] = [:]
        /// Lists that other destinations can reuse, at most. Each change copies the index of these lists.
        private static let mostShared = 1024

        init() {}
        init(_ other: Lists) {
            (v4, v6, nextHops) = (other.v4, other.v6, other.nextHops)
            (free, places) = (other.free, other.places)
        }

        /// Adds a use of a list, and returns its place.
        private func take(_ list: [LearnedNextHop]) -> Int32 {
            if let place = places[list] {
                nextHops[Int(place)].uses += 1
                return place
            }
            let place = free.popLast() ?? Int32(nextHops.count)
            if Int(place) == nextHops.count { nextHops.append((list, 1)) } else { nextHops[Int(place)] = (list, 1) }
            if places.count < Self.mostShared { places[list] = place }
            return place
        }

        /// Ends one use of a place.
        private func give(back place: Int32) {
            nextHops[Int(place)].uses -= 1
            guard nextHops[Int(place)].uses == 0 else { return }
            if places[nextHops[Int(place)].list] == place { places[nextHops[Int(place)].list] = nil }
            nextHops[Int(place)].list = []
            free.append(place)
        }

        /// Replaces the next hops of a destination behind one uplink. Returns whether that changed anything.
        func set(_ prefix: Prefix, port: Tag, _ route: UplinkRoute) -> Bool {
            let place = prefix.family == .ipv4 ? v4[prefix] : v6[prefix]
            let before = place.map { nextHops[Int($0)].list } ?? []
            var list = before.filter { $0.port != port }
            list += route.gateways.map { LearnedNextHop(metric: route.metric, port: port, gateway: $0) }
            list.sort(by: <)
            if list == before { return false }
            if let place { give(back: place) }
            if list.isEmpty {
                if prefix.family == .ipv4 { v4.remove(prefix) } else { v6.remove(prefix) }
                return true
            }
            let new = take(list)
            if prefix.family == .ipv4 { v4.set(prefix, new) } else { v6.set(prefix, new) }
            return true
        }
    }

    package private(set) var routers: [Tag: OfRouter] = [:]

    package init() {}

    /// Number of destinations that a router learned.
    package func count(of router: Tag) -> Int { routers[router]?.count ?? 0 }

    /// Replaces the next hops of a destination behind one uplink. Returns whether that changed anything.
    package mutating func set(_ prefix: Prefix, port: Tag, router: Tag, _ route: UplinkRoute) -> Bool {
        guard routers[router]?.set(prefix, port: port, route) ?? !route.gateways.isEmpty else { return false }
        if routers[router] == nil {
            var new = OfRouter()
            _ = new.set(prefix, port: port, route)
            routers[router] = new
        } else if routers[router]?.count == 0 {
            routers[router] = nil
        }
        return true
    }

    /// Tags of flows that depend on routes to a destination, or on their absence.
    package static func tags(of prefix: Prefix, router: Tag) -> Set<Tag> {
        var tags: Set<Tag> = []
        TopologyDifference.insertRouteTag(prefix, router: router, &tags)
        return tags
    }
}
