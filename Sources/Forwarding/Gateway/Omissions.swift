// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections
import Topology
import Wire

/// Facts of the moment for which a host leaves single addresses unannounced. Another host or site may serve them.
package struct Omissions: Sendable, Equatable {
    /// Virtual addresses without a member that takes connections, by router.
    package var unserved: [DevicePath: Set<IPAddress>] = [:]
    /// Ports of this host that have no interface.
    package var unbound: Set<PortPath> = []
    /// Hosts that this one can't reach, and whose own uplinks announce their machines.
    package var apart: Set<String> = []

    package init() {}
}

extension Topology {
    /// A router's virtual addresses whose pools have no member of their family that takes new connections.
    ///
    /// - Parameter works: asked about members that are configured to take them.
    func unserved(of router: Router, works: (Pool, PoolMember) -> Bool) -> [VirtualAddress] {
        router.translation.virtual.filter { virtual in
            guard let pool = pools[DevicePath(tenant: router.path.tenant, name: virtual.pool)] else { return true }
            return !pool.members.contains { member in
                member.address.family == virtual.address.family && member.state == .up && member.weight > 0
                    && works(pool, member)
            }
        }
    }

    /// Addresses where a router serves nothing: neither another virtual address nor NAT has them.
    package func unservedAddresses(of router: Router, works: (Pool, PoolMember) -> Bool) -> Set<IPAddress> {
        let dead = Set(unserved(of: router, works: works))
        if dead.isEmpty { return [] }
        var rest = router.translation
        rest.virtual.removeAll(where: dead.contains)
        return Set(dead.map(\.address)).subtracting(rest.answered)
    }
}
