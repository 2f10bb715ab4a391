// SPDX-License-Identifier: Apache-2.0
import Fabric
import Wire

/// The longest prefix that holds a destination, among the routes that a router learned.
struct LearnedLookup {
    let routes: LearnedRoutes.OfRouter
    var match: TrieMatch

    /// `nil`: the router learned no routes.
    init?(_ fabric: Fabric, _ router: Tag, _ destination: IPAddress) {
        guard let routes = fabric.learned.routers[router] else { return nil }
        self.routes = routes
        match = routes.lookup(destination)
    }
}

extension Simulator {
    /// Chooses among the sorted next hops of a destination: the lowest usable cost, then this host's own uplinks if they are
    /// preferred, then by hash. `nil`: none is usable.
    mutating func choose(_ nextHops: [LearnedNextHop], _ router: InPlace<RouterRecord>) -> RouteRecord? {
        var (first, end, count, near) = (-1, nextHops.count, 0, 0)
        for index in nextHops.indices {
            if first >= 0, nextHops[index].metric != nextHops[first].metric {
                end = index
                break
            }
            guard let port = port(of: nextHops[index], router) else { continue }
            if first < 0 { first = index }
            count += 1
            if portRecords[Int(port)].attachment == .local { near += 1 }
        }
        if first < 0 { return nil }
        let isNear = router.prefersNear && near > 0
        if count > 1, let back = routeToEdge(among: nextHops[first..<end], router, mustBeLocal: isNear) { return back }
        let hash = (isNear ? near : count) > 1 ? spreadHash() ?? flowHash() : 0
        var best: (nextHop: LearnedNextHop, port: Int32, rank: UInt64)?
        for nextHop in nextHops[first..<end] {
            guard let port = port(of: nextHop, router), !isNear || portRecords[Int(port)].attachment == .local else {
                continue
            }
            let rank = mix(hash ^ nextHop.identity, 0xa076_1d64_78bd_642f)
            if rank > best?.rank ?? 0 || best == nil { best = (nextHop, port, rank) }
        }
        return best.map { RouteRecord($0.nextHop, port: $0.port) }
    }

    /// The uplink of a next hop; `nil`: it isn't usable, or its host doesn't answer.
    mutating func port(of nextHop: LearnedNextHop, _ router: InPlace<RouterRecord>) -> Int32? {
        if lastTag != nextHop.port { depend(on: nextHop.port) }
        guard let index = fabric.port(nextHop.port)?.value else { return nil }
        let port = portRecords[Int(index)]
        guard port.isRouter, port.companion >= 0, port.isEnabled, routerRecords[Int(port.device)].tag == router.tag,
            isHostUsable(of: port)
        else { return nil }
        return index
    }
}
