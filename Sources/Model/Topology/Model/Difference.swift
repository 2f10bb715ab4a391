// SPDX-License-Identifier: Apache-2.0
import Wire

/// The objects that were added, removed or changed between two topologies.
package struct TopologyDifference: Sendable {
    package private(set) var ports: Set<PortPath> = []
    /// Each of those ports, before and after.
    package private(set) var portChanges: [PortChange] = []
    /// Ports that are or were linked to a changed port.
    package private(set) var neighbors: Set<PortPath> = []
    /// Destinations whose static routes changed, by router.
    package private(set) var routes = [DevicePath: Set<Prefix>]()
    /// All other objects, by ``ObjectKey/path``. Routers are missing if only their routes changed.
    private(set) var paths = [ObjectKind: Set<DevicePath>]()

    package var bridges: Set<DevicePath> { self[Bridge.kind] }
    package var routers: Set<DevicePath> { self[Router.kind] }
    package var chains: Set<DevicePath> { self[Chain.kind] }
    package var portGroups: Set<DevicePath> { self[PortGroup.kind] }
    package var addressGroups: Set<DevicePath> { self[AddressGroup.kind] }
    package var securityGroups: Set<DevicePath> { self[SecurityGroup.kind] }
    package var pools: Set<DevicePath> { self[Pool.kind] }
    package var vips: Set<DevicePath> { self[VIP.kind] }
    package var mirrors: Set<DevicePath> { self[Mirror.kind] }
    package var hosts: Set<String> { Set(self[Host.kind].map(\.tenant)) }
    package var zones: Set<String> { Set(self[TunnelZone.kind].map(\.tenant)) }
    package var settings: Set<String> { Set(self[TenantSettings.kind].map(\.tenant)) }

    package subscript(_ kind: ObjectKind) -> Set<DevicePath> { paths[kind] ?? [] }

    package var isEmpty: Bool { ports.isEmpty && routes.isEmpty && paths.isEmpty }

    package init() {}

    package init(from old: Topology, to new: Topology) {
        for kind in ObjectKind.all where kind != Port.kind {
            for key in old.changes(of: kind, to: new) { add(key, old[key], new[key]) }
        }
        // A router's first and last VIP switch its NAT on and off.
        for case let router? in Set(vips.flatMap { [old.vips[$0]?.routerPath, new.vips[$0]?.routerPath] })
        where (old.vips.count(of: router) == 0) != (new.vips.count(of: router) == 0) {
            paths[Router.kind, default: []].insert(router)
        }
        let changes = old.ports.changes(to: new.ports)
        ports.reserveCapacity(changes.count)
        // The records of `apply` about a port don't affect packets.
        for change in changes where change.before?.withoutRecords != change.after?.withoutRecords { add(change) }
        for path in bridges where old.bridges[path]?.quality != new.bridges[path]?.quality {
            for port in new.ports.ports(of: path) where port.peer == nil {
                add(PortChange(path: port.path, before: old.ports[port.path], after: port))
            }
        }
    }

    package init(_ changes: [ObjectChange]) {
        for change in changes {
            add(change.key, change.before, change.after)
            let (before, after) = (change.before?.as(Port.self)?.daemon, change.after?.as(Port.self)?.daemon)
            if let path = (before ?? after)?.path { add(PortChange(path: path, before: before, after: after)) }
        }
    }

    private mutating func add(_ change: PortChange) {
        if let peer = change.before?.peer { neighbors.insert(peer) }
        if let peer = change.after?.peer { neighbors.insert(peer) }
        if ports.insert(change.path).inserted { portChanges.append(change) }
    }

    private mutating func add(_ key: ObjectKey, _ before: TopologyObject?, _ after: TopologyObject?) {
        if key.kind == Port.kind {
            return add(PortChange(path: key.portPath, before: before?.as(Port.self), after: after?.as(Port.self)))
        }
        if key.kind == Router.kind {
            var (old, new) = (before?.as(Router.self), after?.as(Router.self))
            let changed = Set(old?.routes ?? []).symmetricDifference(new?.routes ?? [])
            if !changed.isEmpty { routes[key.path] = Set(changed.map(\.destination)) }
            old?.routes = []
            new?.routes = []
            if old == new { return }
        }
        paths[key.kind, default: []].insert(key.path)
    }
}

/// A port before and after a change; `nil` where there is none.
package struct PortChange: Sendable {
    package let path: PortPath
    package let before: Port?
    package let after: Port?
}

/// An object before and after a change; `nil` where there is none.
package struct ObjectChange {
    package let key: ObjectKey
    package let before: TopologyObject?
    package var after: TopologyObject?

    package init(key: ObjectKey, before: TopologyObject?, after: TopologyObject?) {
        (self.key, self.before, self.after) = (key, before, after)
    }
}
