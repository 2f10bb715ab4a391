// SPDX-License-Identifier: Apache-2.0
import Agent
import FlowTables
import Gateway
import HashTreeCollections
import Store
import Topology
import Wire

extension Agent {
    /// Alarms about virtual addresses without a member that takes new connections.
    func poolAlarms(_ topology: Topology) -> [Alarm] {
        if topology.pools.isEmpty { return [] }
        let dead = reach().dead
        var alarms = fullPoolAlarms(topology)
        for router in topology.routers.values where router.isEnabled && !router.translation.virtual.isEmpty {
            let unserved = topology.unserved(of: router) { works($1, in: $0, behind: router.path, lost: dead) }
            let served = Set(Set(router.translation.virtual).subtracting(unserved).map(\.pool))
            for virtual in unserved where !Transit.isEntry(virtual.address) {
                let pool = DevicePath(tenant: router.path.tenant, name: virtual.pool)
                // A pool with selectors is published in both families, even if its workloads have one.
                if Transit.contains(Prefix(virtual.address)), served.contains(virtual.pool),
                    topology.pools[pool]?.members.contains(where: { $0.address.family == virtual.address.family })
                        == false
                {
                    continue
                }
                let (cause, remedy, hosts) = explain(
                    topology.pools[pool], virtual.address.family, router.path, dead: dead)
                let subject =
                    Transit.contains(Prefix(virtual.address))
                    ? "published port \"\(virtual.id)\"" : "VIP \(virtual.address)"
                alarms.append(
                    Alarm(
                        .pool, about: "\(router.path) \(virtual.id)",
                        "\(subject) of router \(router.path) has no member: "
                            + "in pool \(pool), \(cause)",
                        remedy: "\(remedy); see selvage member \(pool)", downHosts: hosts))
            }
        }
        return alarms
    }

    private func fullPoolAlarms(_ topology: Topology) -> [Alarm] {
        let pools = Array(topology.pools.selecting.values)
        let counts = Dictionary(
            pools.map { ($0.path.tenant, $0.members.count { $0.selected != nil }) }, uniquingKeysWith: +)
        let full =
            pools.filter { $0.members.count >= Pool.membersPerPool }.map { ("pool \($0.path)", Pool.membersPerPool) }
            + counts.filter { $1 >= Pool.selectedPerTenant }.map { ("tenant \($0)", $1) }
        return full.map { name, limit in
            Alarm(
                .pool, about: name,
                "\(name) has reached its limit of \(limit) pool members, so further workloads get no connections",
                remedy: "select fewer workloads")
        }
    }

    private func explain(
        _ pool: Pool?, _ family: AddressFamily, _ router: DevicePath, dead: Set<String>
    ) -> (cause: String, remedy: String, downHosts: [String]) {
        let members = pool?.members.filter { $0.address.family == family } ?? []
        if members.isEmpty {
            return (
                "there is no IPv\(family.rawValue) member",
                "add one, or check that the selected workloads have an address or a DHCP lease", []
            )
        }
        let configured = members.filter { $0.state == .up && $0.weight > 0 }
        if configured.isEmpty { return ("all members are draining, set down or have weight 0", "enable a member", []) }
        let hosts = configured.map { host(of: $0, behind: router, among: dead) }
        if hosts.contains(nil) { return ("health checks fail", "start a server", []) }
        let names = Set(hosts.compactMap(\.self)).sorted()
        return ("all members are on unreachable hosts (\(names.joined(separator: ", ")))", "bring a host back", names)
    }
}
