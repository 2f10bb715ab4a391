// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// A bridge that routers of other tenants are linked to. Neutron's projects are one tenant, so each of its routers
/// counts as another.
package struct SharedBridge: Sendable, Equatable {
    package var subnets: [Prefix]
    /// Routers of the bridge's own tenant on it. Their routes show which link a routed network belongs to.
    package var routers: [Int32] = []
}

extension FabricTables {
    /// Notes whether a bridge is shared. The records of its ports and their peers must be current.
    mutating func fillSharing(_ index: Int32, _ bridge: Bridge, routerPorts: [Int32]) {
        let tenant = Tag.tenant(bridge.path.tenant)
        var shared: SharedBridge?
        if bridge.path.tenant == NeutronResource.tenant, !routerPorts.isEmpty {
            shared = SharedBridge(subnets: bridge.subnets)
        } else if routerPorts.contains(where: { ports[Int($0)].tenant != tenant }) {
            let own = routerPorts.map { ports[Int($0)] }.filter { $0.tenant == tenant }
            shared = SharedBridge(subnets: bridge.subnets, routers: Set(own.map(\.device)).sorted())
        }
        if sharedBridges[index] != shared { sharedBridges[index] = shared }
    }

    /// Sets ``PortRecord/isGuest`` and ``PortRecord/checksSources`` for the ports of a router.
    mutating func markForeignLinks(of router: Router, _ own: [Int32], _ entries: [(prefix: Prefix, route: RouteRecord)])
    {
        let upstream = Set(entries.lazy.filter { $0.prefix.length == 0 }.map(\.route.port))
        for index in own where ports[Int(index)].attachment == .peer {
            let port = ports[Int(index)]
            let peer = ports[Int(port.peer)]
            let isForeign = peer.tenant != port.tenant
            // The default route of a router of Neutron leads to its external network.
            let isExternal = router.path.tenant == NeutronResource.tenant && upstream.contains(index)
            let isGuest = !peer.isRouter && (isForeign || isExternal)
            let checks = isForeign && !upstream.contains(index)
            // A write would copy all records.
            guard port.isGuest != isGuest || port.checksSources != checks else { continue }
            ports[Int(index)].isGuest = isGuest
            ports[Int(index)].checksSources = checks
        }
    }
}
