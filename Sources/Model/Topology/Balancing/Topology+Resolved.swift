// SPDX-License-Identifier: Apache-2.0
import Wire

/// Returns the addresses that DHCP has leased at a port.
package typealias LeaseLookup = (PortPath) -> [IPAddress]

/// Settings that follow workloads as they come and go: default security groups, and pool members that are selected by name.
extension Topology {
    /// A port's own security groups, or else those of its bridge. Links, L2 gateways and hosts' attachments get no default.
    package func security(of port: Port) -> Set<String> {
        guard port.security.isEmpty, port.isOfWorkload else { return port.security }
        return bridges[port.path.device]?.security ?? []
    }

    /// The topology with default groups written into ports, and with addresses in place of pools' selectors.
    ///
    /// - Parameter host: the host that forwards. With `nil`, unbound ports count as running, and all members as local.
    package func resolved(on host: String?, leases: LeaseLookup) -> Topology {
        var topology = self
        for bridge in bridges.values where !bridge.security.isEmpty {
            for var port in ports.ports(of: bridge.path) where port.security.isEmpty && port.isOfWorkload {
                port.security = bridge.security
                topology.ports[port.path] = port
            }
        }
        var indexes: [Set<DevicePath>: WorkloadIndex] = [:]
        var selected: [String: Int] = [:]
        for var pool in pools.following.values.sorted(by: { $0.path < $1.path }) {
            let bridges = self.bridges(serving: pool.path)
            let index =
                indexes[bridges] ?? WorkloadIndex(bridges.flatMap(topology.ports.ports(of:)), onlyBound: host != nil)
            indexes[bridges] = index
            pool.members = index.members(
                of: pool, leases, room: Pool.selectedPerTenant - selected[pool.path.tenant, default: 0])
            selected[pool.path.tenant, default: 0] += pool.members.count { $0.selected != nil }
            if pool.locality != .any {
                let local = Set(
                    index.all.filter { host != nil && $0.host == host }.flatMap {
                        $0.addresses.map(\.address) + $0.serverAddresses(leases)
                    })
                for place in pool.members.indices {
                    pool.members[place].isLocal = host == nil || local.contains(pool.members[place].address)
                }
            }
            topology.pools[pool.path] = pool
        }
        return topology
    }

    /// The entry of a pool that selects a port by an alias or a group.
    ///
    /// - Parameter servicePort: the member's own TCP or UDP port.
    package func entry(of pool: Pool, selecting path: PortPath?, servicePort: UInt16?) -> PoolMember? {
        guard let port = path.flatMap({ ports[$0] }) else { return nil }
        let (names, groups) = (port.aliases.union([port.path.name]).map { $0.lowercased() }, security(of: port))
        let entries = pool.members.filter { $0.port == servicePort }
        return entries.first { $0.alias.map { names.contains($0.lowercased()) } == true }
            ?? entries.first { $0.group.map(groups.contains) == true }
    }

    /// The tenant's bridges that links connect to the pool's routers; all of them while no router uses the pool.
    private func bridges(serving pool: DevicePath) -> Set<DevicePath> {
        var unseen = routers.values.filter { balances($0, pool) }.map(\.path)
        if unseen.isEmpty { return Set(bridges.keys.filter { $0.tenant == pool.tenant }) }
        var found = Set(unseen)
        while let device = unseen.popLast() {
            unseen += ports.linked(of: device).compactMap(\.peer?.device).filter {
                $0.tenant == pool.tenant && found.insert($0).inserted
            }
        }
        return found.filter { bridges[$0] != nil }
    }
}

/// The ports that a pool's selectors can find, oldest first.
private struct WorkloadIndex {
    let all: [Port]
    private var bySelector: [String: [Int]] = [:]

    init(_ ports: [Port], onlyBound: Bool) {
        all = ports.filter { $0.peer == nil && $0.isEnabled && ($0.host != nil || !onlyBound) }
            .sorted { ($0.tunnelKey, $0.path) < ($1.tunnelKey, $1.path) }
        for (place, port) in all.enumerated() {
            let names = port.aliases.union([port.path.name]).map { "alias \($0.lowercased())" }
            let groups = port.owner == Port.attachmentOwner ? [] : port.security.map { "group \($0)" }
            for selector in names + groups + ["\(port.path.device.name)/\(port.path.name)"] {
                bySelector[selector, default: []].append(place)
            }
        }
    }

    /// If several entries select a server, the most specific one sets its weight and state.
    func members(of pool: Pool, _ leases: LeaseLookup, room: Int) -> [PoolMember] {
        var members = pool.members.filter { $0.selector == nil }
        let limit = min(Pool.membersPerPool, members.count + room)
        var names = Set(members.map(\.name))
        let entries = [\PoolMember.workload, \.alias, \.group].flatMap { kind in
            pool.members.filter { $0[keyPath: kind] != nil }
        }
        for entry in entries {
            guard let selector = entry.alias == nil ? entry.selector : entry.selector?.lowercased() else { continue }
            // A container on several networks has a port on each.
            var containers: Set<String> = []
            for port in bySelector[selector, default: []].lazy.map({ all[$0] }) {
                if members.count >= limit { break }
                if let container = port.container, !containers.insert(container).inserted { continue }
                for address in port.serverAddresses(leases) {
                    var member = PoolMember(address, port: entry.port, weight: entry.weight, state: entry.state)
                    (member.selected, member.isLeaving) = (port.path, entry.isLeaving)
                    (member.forHosts, member.forZones) = (entry.forHosts, entry.forZones)
                    if names.insert(member.name).inserted { members.append(member) }
                }
            }
        }
        return Array(members.prefix(limit))
    }
}

extension Pool {
    /// The members that the selectors of all pools of a tenant may find.
    package static let selectedPerTenant = 16_384

    /// Whether the members in force depend on ports.
    package var followsWorkloads: Bool { members.contains { $0.selector != nil || locality != .any && $0.host == nil } }
}

extension Port {
    /// The owner of ports that `selvage attach` makes.
    package static let attachmentOwner = "attach"

    /// The first address of each family, configured or else leased.
    package func serverAddresses(_ leases: LeaseLookup) -> [IPAddress] {
        let all = addresses.map(\.address) + (container == nil ? leases(path) : [])
        return Transit.families.compactMap { family in all.first { $0.family == family } }
    }
}
