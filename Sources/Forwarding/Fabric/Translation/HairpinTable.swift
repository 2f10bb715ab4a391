// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Ports of routers on bridges that have both clients and servers which the router redirects them to. Such a server would answer
/// its neighbor directly, past the router.
package struct HairpinTable: Sendable {
    /// Ports by the bridge that they are linked to, in the same order on all hosts.
    private var ofBridge: [Int32: [Int32]] = [:]
    private var ofRouter: [Int32: [(port: Int32, bridge: Int32)]] = [:]

    package subscript(_ bridge: Int32) -> [Int32]? { ofBridge[bridge] }

    /// Replaces a router's entries.
    mutating func update(_ router: Int32, _ ports: [(port: Int32, bridge: Int32)], _ records: PortRecords) {
        for (port, bridge) in ofRouter[router] ?? [] {
            // Another router's port may have this index by now: remove only one of the two.
            guard var left = ofBridge[bridge], let place = left.firstIndex(of: port) else { continue }
            left.remove(at: place)
            ofBridge[bridge] = left.isEmpty ? nil : left
        }
        ofRouter[router] = ports.isEmpty ? nil : ports
        for (port, bridge) in ports {
            ofBridge[bridge, default: []].append(port)
            ofBridge[bridge]?.sort { records[Int($0)].tag.bits < records[Int($1)].tag.bits }
        }
    }
}

extension Topology {
    /// Ports that link a router to bridges with machines that it redirects connections to.
    func hairpins(of router: Router) -> Set<PortPath> {
        // Finding the links with members would read all pools.
        if vips.count(of: router.path) > 0 || !router.translation.nodeAddresses.isEmpty {
            return Set(bridgeLinks(of: router.path).map(\.path))
        }
        if router.translation.virtual.isEmpty, router.translation.rules.isEmpty { return [] }
        let links = bridgeLinks(of: router.path)
        if links.isEmpty { return [] }
        let targets = targets(of: router)
        return Set(links.filter { targets.contains(where: $0.isOnLink) }.map(\.path))
    }

    fileprivate func bridgeLinks(of router: DevicePath) -> [Port] {
        ports(of: router).filter { port in
            guard case .peer(let other) = port.attachment else { return false }
            // Other tenants' bridges take no part: their answers aren't this router's to redirect.
            return ports[other]?.kind == .bridge && other.device.tenant == router.tenant
        }
    }

    /// Addresses that a router redirects connections to.
    private func targets(of router: Router) -> Set<IPAddress> {
        var found: Set<IPAddress> = []
        for name in Set(router.translation.virtual.filter { !Transit.contains(Prefix($0.address)) }.map(\.pool)) {
            let pool = pools[DevicePath(tenant: router.path.tenant, name: name)]
            found.formUnion(pool?.members.map(\.address) ?? [])
        }
        for rule in router.translation.rules {
            guard case .destination(let target) = rule.action else { continue }
            found.formUnion((0..<target.count).map(target.address))
        }
        return found
    }
}

extension Port {
    fileprivate func isOnLink(_ address: IPAddress) -> Bool { addresses.contains { $0.network.contains(address) } }
}

extension TopologyDifference {
    /// The changed pools that a router's VIPs use.
    func changedPools(of router: DevicePath, in topology: Topology) -> Set<DevicePath> {
        let names = Set(pools.lazy.filter { $0.tenant == router.tenant }.map(\.name))
        let vips = topology.routers[router]?.translation.virtual ?? []
        return Set(
            vips.lazy.filter { names.contains($0.pool) }.map { DevicePath(tenant: router.tenant, name: $0.pool) })
    }

    /// False if each changed pool has members behind the same links of the router as before.
    func poolsMayChangeHairpins(of router: DevicePath, _ old: Topology, _ new: Topology) -> Bool {
        let links = new.bridgeLinks(of: router)
        return changedPools(of: router, in: new).contains { path in
            let (before, after) = (old.pools[path]?.members ?? [], new.pools[path]?.members ?? [])
            return links.contains { link in
                before.contains { link.isOnLink($0.address) } != after.contains { link.isOnLink($0.address) }
            }
        }
    }

    /// Bridges that start or stop bringing answers to routers, because the routers' translations changed.
    func hairpinBridges(_ old: Topology, _ new: Topology) -> Set<DevicePath> {
        var found: Set<DevicePath> = []
        for path in routers.union(routersOfPools(old, new).filter { poolsMayChangeHairpins(of: $0, old, new) }) {
            let before = old.routers[path].map(old.hairpins) ?? []
            let after = new.routers[path].map(new.hairpins) ?? []
            for port in before.symmetricDifference(after) {
                for topology in [old, new] {
                    if case .peer(let other) = topology.ports[port]?.attachment { found.insert(other.device) }
                }
            }
        }
        return found
    }
}
