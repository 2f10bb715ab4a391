// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections
import Topology
import Wire

extension Fabric {
    /// The zones of flow state in which an address stands for the machine at a bridge's port: that bridge, and the
    /// devices whose routes lead there. Pools with persistence have zones of their own.
    ///
    /// A tenant may give a machine any address, that of a public server too. So another tenant's router counts only if
    /// it has a route for the address, and the search ends there. Neutron's projects share one tenant, so it also ends
    /// at their external networks.
    package func zones(knowing address: IPAddress, at path: PortPath) -> [Tag] {
        guard let start = tables.indexOfBridge[path.device] else { return [] }
        let tenant = Tag.tenant(path.device.tenant)
        let isOneParty = path.device.tenant != NeutronResource.tenant
        var zones = [bridges[Int(start)].tag]
        var queue = [path.device]
        var seen: Set<DevicePath> = [path.device]
        while let device = queue.popLast() {
            for link in topology.ports.linked(of: device) {
                guard let peer = link.peer, !seen.contains(peer.device), let index = port(peer)?.value else { continue }
                let far = ports[Int(index)]
                if far.isRouter {
                    guard let length = routeLength(to: address, by: index) else { continue }
                    guard length > 0 || isOneParty && far.tenant == tenant else { continue }
                    zones += [routers[Int(far.device)].tag] + persistentPools(of: peer.device)
                } else {
                    guard far.tenant == tenant else { continue }
                    // A route to this bridge leads to another machine with the address, or out of the project.
                    if link.kind == .router, leadsAway(address, by: far.peer, orAll: !isOneParty) { continue }
                    zones.append(bridges[Int(far.device)].tag)
                }
                seen.insert(peer.device)
                if far.tenant == tenant { queue.append(peer.device) }
            }
        }
        return zones
    }

    /// Length of the prefix whose route sends an address out of a router's port; `nil`: it is routed elsewhere.
    private func routeLength(to address: IPAddress, by index: Int32) -> Int? {
        let router = routers[Int(ports[Int(index)].device)]
        let match = routing.lookup(address, root: address.family == .ipv6 ? router.root6 : router.root4)
        let leaves = routing.indices(of: match).contains {
            routing.routes[$0].action == .forward && routing.routes[$0].port == index
        }
        return leaves ? match.length : nil
    }

    /// Whether a router's port has a network with the address, or, with `orAll`, the default route.
    private func leadsAway(_ address: IPAddress, by index: Int32, orAll: Bool) -> Bool {
        if isOnLink(address, ports[Int(index)]) { return true }
        guard orAll else { return false }
        return [AddressFamily.ipv4, .ipv6].contains { routeLength(to: Prefix.all($0).address, by: index) != nil }
    }

    private func persistentPools(of router: DevicePath) -> [Tag] {
        guard let device = topology.routers[router] else { return [] }
        return topology.pools.persistent.values(of: router.tenant).filter { topology.balances(device, $0.path) }
            .map { .balance($0.path, router: router) }
    }
}
