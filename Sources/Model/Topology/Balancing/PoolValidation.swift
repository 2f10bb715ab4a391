// SPDX-License-Identifier: Apache-2.0
import Wire

/// Validation of pools and virtual addresses.
extension Topology {
    func check(_ pool: Pool, _ found: inout [Problem]) {
        let name = "pool \(pool.path)"
        if pool.members.count > Pool.membersPerPool {
            found.add(
                name, "has \(pool.members.count) members, but the limit is \(Pool.membersPerPool)",
                remedy: "spread them over several pools")
        }
        if let seconds = pool.persistence, seconds < 1 || seconds > Pool.longestPersistence {
            found.add(
                name, "persistence is \(seconds) s", remedy: "use 1 to \(Pool.longestPersistence), or leave it out")
        }
        if let monitor = pool.monitor { check(monitor, of: pool, &found) }
        var seen: Set<String> = []
        for member in pool.members {
            let own = "\(name) member \(member.name)"
            if !seen.insert(member.name).inserted {
                found.add(own, "appears twice", remedy: "give it a larger weight instead")
            }
            if let group = member.group, securityGroups[DevicePath(tenant: pool.path.tenant, name: group)] == nil {
                found.add(
                    own, "security group \(group) does not exist",
                    remedy: "add it to tenant \(pool.path.tenant), or specify another")
            }
            if member.selector == nil, !isHost(member.address) {
                found.add(
                    own, "\(member.address) isn't a valid host address",
                    remedy: "use a unicast address")
            }
            if member.port == 0 {
                found.add(own, "port 0 isn't valid", remedy: "use 1 to 65535, or leave it out")
            }
            if member.weight > PoolMember.largestWeight {
                found.add(own, "weight is \(member.weight)", remedy: "use 0 to \(PoolMember.largestWeight)")
            }
        }
    }

    private func check(_ monitor: HealthMonitor, of pool: Pool, _ found: inout [Problem]) {
        let name = "pool \(pool.path) healthCheck"
        if !HealthMonitor.times.contains(monitor.delay) || !HealthMonitor.times.contains(monitor.timeout)
            || monitor.timeout > monitor.delay
        {
            found.add(
                name, "delay is \(monitor.delay) ms and timeout \(monitor.timeout) ms",
                remedy: "use 0.1 to 3600 seconds, with a timeout no longer than the delay")
        }
        if !HealthMonitor.counts.contains(monitor.rise) || !HealthMonitor.counts.contains(monitor.fall) {
            found.add(
                name, "rise is \(monitor.rise) and fall \(monitor.fall)",
                remedy: "use \(HealthMonitor.counts.lowerBound) to \(HealthMonitor.counts.upperBound)")
        }
        if !HealthMonitor.isPath(monitor.path) || monitor.host.map({ !HealthMonitor.isHostName($0) }) ?? false
            || monitor.statuses.isEmpty || monitor.statuses.count > 16
        {
            found.add(
                name, "has an invalid request",
                remedy: "use a path such as /healthz, a host name, and up to 16 status code ranges")
        }
        if monitor.hasPort, monitor.port == nil, let member = pool.members.first(where: { $0.port == nil }) {
            found.add(
                name, "has no port to check for member \(member.name)",
                remedy: "set port on the health check or on the member")
        }
    }

    /// For each VIP, the first one with its address, protocol and one of its ports. That may be the VIP itself.
    private static func firstRivals(in list: [VirtualAddress]) -> [Int] {
        var rivals = Array(list.indices)
        for places in Dictionary(grouping: list.indices, by: { "\(list[$0].ipProtocol) \(list[$0].address)" }).values {
            let owners = places.flatMap { repeatElement($0, count: list[$0].ports.count) }
            for (owner, first) in zip(owners, places.flatMap { list[$0].ports }.firstOverlaps) where first != .max {
                rivals[owner] = min(rivals[owner], owners[first])
            }
        }
        return rivals
    }

    func checkVirtualAddresses(of router: Router, _ found: inout [Problem]) {
        let list = router.translation.virtual
        if list.count > VirtualAddress.perRouter {
            found.add(
                router.path, "has \(list.count) VIPs, but the limit is \(VirtualAddress.perRouter)",
                remedy: "spread them over several routers")
        }
        let floating = Set(router.translation.floating.map(\.address))
        let addresses = Set(list.map(\.address))
        var ids: Set<String> = []
        let rivals = Self.firstRivals(in: list)
        var loops: [String: PoolMember?] = [:]
        for (place, virtual) in list.enumerated() {
            let name = "\(router.path) VIP \(virtual.id)"
            func problem(_ reason: String, _ remedy: String) { found.add(name, reason, remedy: remedy) }
            if !ids.insert(virtual.id).inserted {
                problem("appears twice", "give each VIP of the router a unique id")
            }
            if !isHost(virtual.address) {
                problem("\(virtual.address) isn't a valid host address", "use a unicast address")
            }
            if floating.contains(virtual.address) {
                problem(
                    "\(virtual.address) is a floating IP of the router",
                    "use different addresses for the VIP and the floating IP")
            }
            if ![IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp].contains(virtual.ipProtocol) {
                problem("\(IPProtocol.name(of: virtual.ipProtocol)) has no ports", "use tcp, udp or sctp")
            }
            if virtual.ports.isEmpty || virtual.ports.count > VirtualAddress.rangesPerAddress {
                problem(
                    "has \(virtual.ports.count) port ranges",
                    "use 1 to \(VirtualAddress.rangesPerAddress)")
            }
            for range in virtual.ports.sorted() {
                if range.first > range.last {
                    problem("range \(range) ends before it begins", "write \(range.last)-\(range.first)")
                } else if range.first == 0 {
                    problem("port 0 isn't valid", "use 1 to 65535")
                }
            }
            if rivals[place] < place {
                problem("uses the same address and port as \(list[rivals[place]].id)", "use each port in only one VIP")
            }
            guard let pool = pools[DevicePath(tenant: router.path.tenant, name: virtual.pool)] else {
                problem(
                    "pool \(virtual.pool) does not exist",
                    "add the pool to tenant \(router.path.tenant), or specify another")
                continue
            }
            if loops[virtual.pool] == nil {
                loops[virtual.pool] = .some(pool.members.first { addresses.contains($0.address) })
            }
            if case let member?? = loops[virtual.pool] {
                problem(
                    "member \(member.name) of pool \(virtual.pool) is a VIP itself",
                    "list its backend servers instead")
            }
        }
    }
}
