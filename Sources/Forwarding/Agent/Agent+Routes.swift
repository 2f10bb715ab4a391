// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowState
import FlowTables
import Glibc
import Linux
import Synchronization
import Topology
import Wire

/// Routes that the daemons of uplinks learn, on all hosts. Changes of the state table are applied to the fabric, many at a time.
extension Agent {
    /// Starts to apply route changes.
    func followRoutes() {
        state.onRouteNews { [routeWorker] in
            routeWorker.add { [weak self] in
                guard let self else { return }
                let began = monotonicNanoseconds()
                takeRoutes()
                // The pause collects further changes, so that routes use only part of one processor.
                let took = monotonicNanoseconds() - began
                usleep(UInt32(min(max(AgentLimits.routesPauseNanoseconds, 2 * took), 1_000_000_000) / 1000))
            }
        }
        routeWorker.add { [weak self] in self?.takeRoutes() }
    }

    /// Applies the route changes since the last call.
    func takeRoutes() {
        let keys = state.takeRouteNews()
        if keys.isEmpty { return }
        // Build the tries without the lock. Only a change of uplinks replaces them as well, which is checked below.
        let (before, uplinks) = control.withLock { ($0.fabric.learned, $0.uplinks) }
        var learned = before
        var tags: Set<Tag> = []
        var isChanged = false
        for key in keys {
            guard let router = uplinks[key.port],
                learned.set(key.prefix, port: key.port, router: router, state.route(key) ?? .withdrawn)
            else { continue }
            isChanged = true
            if keys.count <= AgentLimits.routesInvalidatedOneByOne {
                tags.formUnion(LearnedRoutes.tags(of: key.prefix, router: router))
            } else {
                // Re-evaluate all flows of the router: that costs less than a lookup for each route.
                tags.insert(.routes(router: router))
            }
        }
        guard isChanged else { return }
        let isDone = control.withLock { control in
            guard control.uplinks == uplinks else { return false }
            control.fabric = Fabric(control.fabric, learned: learned)
            _ = publish(&control, changed: tags)
            return true
        }
        if !isDone { state.retakeRouteNews(keys) }
    }

    /// Adds the routes of new uplinks to the fabric, and removes those of uplinks that are gone.
    ///
    /// - Returns: route tags of the routers whose uplinks changed.
    func followUplinks(_ control: inout Control) -> Set<Tag> {
        var uplinks: [Tag: Tag] = [:]
        for path in control.topology.ports.uplinks { uplinks[.port(path)] = .router(path.device) }
        if uplinks == control.uplinks { return [] }
        let changed = Set(uplinks.filter { control.uplinks[$0.key] != $0.value }.values)
            .union(control.uplinks.filter { uplinks[$0.key] != $0.value }.values)
        let isOnlyMore = control.uplinks.allSatisfy { uplinks[$0.key] == $0.value }
        var learned = isOnlyMore ? control.fabric.learned : LearnedRoutes()
        for (key, route) in state.allRoutes {
            guard let router = uplinks[key.port], !isOnlyMore || control.uplinks[key.port] == nil else { continue }
            _ = learned.set(key.prefix, port: key.port, router: router, route)
        }
        control.uplinks = uplinks
        control.fabric = Fabric(control.fabric, learned: learned)
        return Set(changed.map { .routes(router: $0) })
    }

    /// Number of destinations that each router with uplinks learned from routing daemons.
    package var learnedRoutes: [DevicePath: Int] {
        control.withLock { control in
            let routers = Set(control.topology.ports.uplinks.map(\.device))
            return Dictionary(uniqueKeysWithValues: routers.map { ($0, control.fabric.learned.count(of: .router($0))) })
        }
    }
}
