// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

extension TopologyDifference {
    /// The tags of everything that differs. Flows with one of them have to be decided again.
    public func tags(from old: Topology, to new: Topology) -> Set<Tag> {
        var tags: Set<Tag> = []
        for path in bridges {
            tags.insert(.bridge(path))
            // An outbound filter of the bridge changes how its floods are decided.
            tags.insert(.flood(bridge: .bridge(path)))
        }
        for name in hosts { tags.insert(.host(name)) }
        if !hosts.isEmpty || !zones.isEmpty { tags.insert(.tunnelEnds) }
        for path in pools { tags.insert(.pool(path)) }
        for path in chains { tags.insert(.chain(path)) }
        for path in addressGroups {
            tags.formUnion(
                Self.tags(of: .addressGroup(path), from: old.addressGroups[path], to: new.addressGroups[path]))
        }
        tags.formUnion(securityTags)
        tags.formUnion(tenantsWithOtherNetworks.map { .ownNetworks(of: .tenant($0)) })
        tags.formUnion(podRouters(in: new).map(Tag.router))
        tags.formUnion(vipTags(from: old, to: new))
        tags.formUnion(serviceTags(from: old, to: new))
        if !mirrors.isEmpty { tags.formUnion(mirrorTags(from: old, to: new)) }
        if !zones.isEmpty {
            for name in Set(old.hosts.keys).union(new.hosts.keys) { tags.insert(.host(name)) }
        }
        for (router, prefixes) in routes {
            for prefix in prefixes { Self.insertRouteTag(prefix, router: .router(router), &tags) }
        }
        // A changed port also affects its MAC, its addresses, the floods that it takes part in and its router's networks. Links
        // carry all of that to other bridges.
        let linkedBridges = LinkedBridges(old, new)
        for path in routers {
            tags.insert(.router(path))
            // Changed translations also change which addresses the router answers ARP for and accepts as its own.
            let (was, now) = (old.routers[path]?.translation.answered, new.routers[path]?.translation.answered)
            guard was ?? [] != now ?? [] else { continue }
            for address in (was ?? []).symmetricDifference(now ?? []) {
                Self.insertRouteTag(Prefix(address, length: address.family.width), router: .router(path), &tags)
            }
            for port in old.ports(of: path) + new.ports(of: path) {
                for bridge in linkedBridges.bridges(near: port) { tags.insert(.stations(bridge: .bridge(bridge))) }
            }
        }
        // Replies of pool members are recognized by address, and datagrams leave a member that is set down.
        for path in routersOfPools(old, new) { tags.insert(.router(path)) }
        for path in hairpinBridges(old, new) { tags.insert(.stations(bridge: .bridge(path))) }
        var changesOfBridge: [DevicePath: (port: Port, changes: [PortChange])] = [:]
        tags.reserveCapacity(tags.count + ports.count)
        for change in portChanges {
            let path = change.path
            tags.insert(.port(path))
            // The first port with metadata turns the service on for its whole bridge.
            if change.after?.metadata.isEmpty == false, change.before?.metadata.isEmpty != false {
                tags.insert(.bridge(path.device))
            }
            if change.before?.vxlan != change.after?.vxlan { tags.insert(.tunnelEnds) }
            for case let port? in [change.before, change.after] {
                if port.kind == .bridge {
                    changesOfBridge[path.device, default: (port, [])].changes.append(change)
                    continue
                }
                for address in port.addresses {
                    Self.insertRouteTag(address.network, router: .router(path.device), &tags)
                }
                for bridge in linkedBridges.bridges(near: port).map(Tag.bridge) {
                    tags.formUnion([.flood(bridge: bridge), .stations(bridge: bridge)])
                }
            }
        }
        // A router's ports decide whether a static route is usable, and which port it leaves by.
        for router in Set(ports.lazy.map(\.device)) {
            for route in [old, new].flatMap({ $0.routers[router]?.routes ?? [] }) where route.mayLeave(byOneOf: ports) {
                Self.insertRouteTag(route.destination, router: .router(router), &tags)
            }
        }
        for (port, changes) in changesOfBridge.values {
            let near = linkedBridges.bridges(near: port).map(Tag.bridge)
            let isWide = changes.count * near.count > Self.maxStationChanges || Self.affectsAllFrames(changes, old, new)
            for bridge in near {
                tags.insert(.flood(bridge: bridge))
                tags.formUnion(isWide ? [.stations(bridge: bridge)] : changes.flatMap { $0.stationTags(on: bridge) })
            }
        }
        return tags
    }

    /// The routers with `fromGroup` routes in tenants whose Kubernetes settings changed, which those routes depend on.
    func podRouters(in new: Topology) -> [DevicePath] {
        let tenants = self[KubernetesCluster.kind].map(\.tenant)
        if tenants.isEmpty { return [] }
        return new.routers.values.filter { tenants.contains($0.path.tenant) && $0.routes.contains { $0.group != nil } }
            .map(\.path)
    }

    private static func tags(of group: Tag, from old: AddressGroup?, to new: AddressGroup?) -> Set<Tag> {
        guard let old = old?.members, let new = new?.members, !old.isEmpty, !new.isEmpty else { return [group] }
        var tags: Set<Tag> = [.members(of: group)]
        for prefix in old.symmetricDifference(new) {
            guard prefix.length == prefix.family.width || prefix.length >= 8 && new.contains(prefix) else {
                return [group]
            }
            tags.formUnion([.member(prefix.address, of: group), .members(near: prefix.address, of: group)])
        }
        return tags
    }

    /// With more changed ports, one tag for the bridge is cheaper than tags for their addresses.
    private static let maxStationChanges = 1024

    /// Whether changed ports of one bridge matter to frames that have none of their addresses.
    private static func affectsAllFrames(_ changes: [PortChange], _ old: Topology, _ new: Topology) -> Bool {
        let ports = changes.flatMap { [$0.before, $0.after] }.compactMap(\.self)
        if ports.contains(where: { $0.peer != nil || $0.segment != nil || !$0.services.isEmpty }) { return true }
        // The first and the last port with one of these features switch it for the bridge.
        let features: [(Port) -> Bool] = [
            { $0.vlan != .access(0) }, { !$0.security.isEmpty }, { !$0.metadata.isEmpty },
        ]
        return features.contains { has in
            guard let bridge = ports.first(where: has)?.path.device else { return false }
            return old.ports.ports(of: bridge).contains(where: has) != new.ports.ports(of: bridge).contains(where: has)
        }
    }

    /// Routers that balance a pool whose members, their configured states or monitoring changed.
    func routersOfPools(_ old: Topology, _ new: Topology) -> Set<DevicePath> {
        let moved = pools.filter { old.pools[$0]?.places != new.pools[$0]?.places }
        if moved.isEmpty { return [] }
        var found: Set<DevicePath> = []
        for topology in [old, new] {
            for router in topology.routers.values where moved.contains(where: router.balances) {
                found.insert(router.path)
            }
        }
        return found
    }

    static func insertRouteTag(_ prefix: Prefix, router: Tag, _ tags: inout Set<Tag>) {
        if prefix.length >= Tag.routeBits(prefix.family) {
            tags.insert(.routes(router: router, near: prefix.address))
            tags.insert(.wideRoutes(router: router))
        } else {
            tags.insert(.routes(router: router))
        }
    }
}

extension PortChange {
    fileprivate func stationTags(on bridge: Tag) -> [Tag] {
        [before, after].compactMap(\.self).flatMap { port -> [Tag] in
            let addresses = port.addresses.map(\.address) + port.allowed.map(\.prefix.address)
            return [.station(port.mac, bridge: bridge)] + addresses.map { .station($0, bridge: bridge) }
        }
    }
}

extension Route {
    /// Whether a change of these ports may affect the route.
    fileprivate func mayLeave(byOneOf ports: Set<PortPath>) -> Bool {
        switch nextHop {
        case .port(let own): ports.contains(own)
        case .gateway(_, let via): via.map(ports.contains) ?? true
        case .blackhole, .reject: false
        }
    }
}
