// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowState
import FlowTables
import Simulation
import Synchronization
import Topology
import Wire

/// Members of pools, as this host sees them.
extension Agent {
    /// The host of a member's port; `nil` if no single host is known.
    package func host(of member: PoolMember, behind router: DevicePath) -> String? {
        fabric.host(ofMember: member.address, behind: router, state)
    }

    /// The host of a member's port, if it is one of `hosts`.
    package func host(of member: PoolMember, behind router: DevicePath, among hosts: Set<String>) -> String? {
        if hosts.isEmpty { return nil }
        return host(of: member, behind: router).flatMap { hosts.contains($0) ? $0 : nil }
    }

    /// A member's port, if it is known to be down.
    package func downPort(of member: PoolMember, behind router: DevicePath) -> PortPath? {
        let fabric = fabric
        return fabric.port(ofMember: member.address, behind: router, state).flatMap {
            fabric.isDown($0, state) ? fabric.path($0) : nil
        }
    }

    /// The workloads' ports that are known to be down.
    package var downPorts: [Port] {
        let fabric = fabric
        return fabric.topology.ports.values.filter { port in
            port.isOfWorkload && fabric.port(port.path).map { fabric.isDown($0, state) } == true
        }
    }

    /// Configured or leased.
    package func addresses(of ports: [Port]) -> Set<IPAddress> {
        Set(ports.flatMap { $0.addresses.map(\.address) + leases(at: $0.path) })
    }

    /// The result of a member's health checks; `nil` if there is none.
    package func health(of member: PoolMember, in pool: Pool, behind router: DevicePath) -> MemberHealth? {
        pool.monitor == nil ? nil : state.health(of: member.identity, pool: .balance(pool.path, router: router))
    }

    /// Whether a member has neither failed its checks, nor is on one of the `lost` hosts.
    package func works(_ member: PoolMember, in pool: Pool, behind router: DevicePath, lost: Set<String>) -> Bool {
        health(of: member, in: pool, behind: router)?.isUp != false
            && host(of: member, behind: router, among: lost) == nil
    }

    /// The addresses that DHCP has leased at a port, one of each family at most.
    package func leases(at port: PortPath) -> [IPAddress] {
        Transit.families.compactMap { state.leasedAddress(at: .port(port), family: $0) }
    }

    /// A stored topology with the members that pools' selectors have on this host now. Doesn't block.
    package func withCurrentMembers(_ stored: Topology) -> Topology {
        var result = stored
        let inForce = topology.pools
        for var pool in stored.pools.following.values {
            pool.members = inForce[pool.path]?.members ?? []
            result.pools[pool.path] = pool
        }
        return result
    }

    /// Ports that belong on this host and aren't bound. Doesn't block.
    package var unboundPorts: Set<PortPath> { published.withLock { $0.unbound } }
}
