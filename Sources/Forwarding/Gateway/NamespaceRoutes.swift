// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Routes of a namespace's routing table, updated by the kernel's messages. For each destination, the next hops with the lowest metric are
/// used.
struct NamespaceRoutes {
    /// Route as the kernel reports it.
    struct Message: Equatable {
        var prefix: Prefix
        var metric: UInt32
        /// Cost set by the daemon, see ``routeCost(preference:systems:metric:)``.
        var cost: UInt32
        var gateways: [IPAddress]
        /// Whether the daemon reports the cost apart from the kernel's route, and may change it alone.
        var isPricedApart = false
    }
    private struct NextHops: Equatable {
        var cost: UInt32
        var gateways: Set<IPAddress>
        var isPricedApart: Bool
    }

    private var routes: [Prefix: [UInt32: NextHops]] = [:]
    /// Destinations that may have changed since the last ``takeChanges()``.
    private var changed: Set<Prefix> = []
    var count: Int { routes.count }

    /// Adds a route, or replaces the one with the same metric.
    mutating func add(_ route: Message) {
        let hops = NextHops(
            cost: route.cost, gateways: Set(route.gateways), isPricedApart: route.isPricedApart)
        if routes[route.prefix]?[route.metric] == hops { return }
        routes[route.prefix, default: [:]][route.metric] = hops
        changed.insert(route.prefix)
    }

    /// Removes a route, or some of its next hops.
    mutating func remove(_ route: Message) {
        guard var hops = routes[route.prefix]?[route.metric] else { return }
        hops.gateways.subtract(route.gateways)
        routes[route.prefix]?[route.metric] = hops.gateways.isEmpty || route.gateways.isEmpty ? nil : hops
        if routes[route.prefix]?.isEmpty == true { routes[route.prefix] = nil }
        changed.insert(route.prefix)
    }

    /// Changes the cost of those routes to a destination whose cost is reported apart.
    mutating func set(cost: UInt32, of prefix: Prefix) {
        for (metric, hops) in routes[prefix] ?? [:] where hops.isPricedApart && hops.cost != cost {
            routes[prefix]?[metric]?.cost = cost
            changed.insert(prefix)
        }
    }

    /// Replaces all routes.
    mutating func replace(_ all: [Message]) {
        let before = routes
        routes = [:]
        for route in all {
            routes[route.prefix, default: [:]][
                route.metric,
                default: NextHops(cost: route.cost, gateways: [], isPricedApart: route.isPricedApart)
            ]
            .gateways.formUnion(route.gateways)
        }
        for (prefix, hops) in routes where before[prefix] != hops { changed.insert(prefix) }
        for prefix in before.keys where routes[prefix] == nil { changed.insert(prefix) }
    }

    /// Best route to a destination.
    subscript(_ prefix: Prefix) -> UplinkRoute {
        guard let best = routes[prefix]?.min(by: { $0.key < $1.key }) else { return .withdrawn }
        return UplinkRoute(
            gateways: Array(best.value.gateways.sorted().prefix(UplinkRoute.mostGateways)), metric: best.value.cost)
    }

    var prefixes: some Collection<Prefix> { routes.keys }

    /// Returns the destinations that may have changed since the last call.
    mutating func takeChanges() -> Set<Prefix> {
        defer { changed = [] }
        return changed
    }
}
