// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Answers
import Fabric
import Fields
import FlowState
import FlowTables
import Store
import Topology
import Wire

/// Health and connection counts of pool members.
extension NodeReports {
    func members(of name: String) -> [MemberAnswer] {
        let stored = replica.state.topology
        let topology = agent.withCurrentMembers(stored)
        guard let path = DevicePath(name), let pool = topology.pools[path] else { return [] }
        let routers = topology.routers.values.filter { topology.balances($0, path) }.sorted { $0.path < $1.path }
        return pool.members.map { member in
            MemberAnswer(
                member: member.value(.api), workload: member.selected?.description,
                selector: stored.entry(
                    of: stored.pools[path] ?? pool, selecting: member.selected, servicePort: member.port)?.value(.api),
                views: routers.map { view(of: member, of: pool, from: $0) })
        }
    }

    /// Ports of a member whose connections are counted, at most.
    private static let countedPorts = 256

    private func view(of member: PoolMember, of pool: Pool, from router: Router) -> MemberAnswer.View {
        let known = agent.health(of: member, in: pool, behind: router.path)
        // A member without a configured port gets connections at the ports of the virtual address.
        var ports: Set<UInt32> = []
        for vip in replica.state.topology.vips.using(pool.path) where vip.routerPath == router.path {
            ports.insert(UInt32(vip.transport.number) << 16 | UInt32(member.port ?? vip.port))
        }
        for virtual in router.translation.virtual + replica.state.topology.publishedAddresses(of: router)
        where virtual.pool == pool.path.name {
            if let own = member.port {
                ports.insert(UInt32(virtual.ipProtocol) << 16 | UInt32(own))
                continue
            }
            for range in virtual.ports.sorted() where range.last >= range.first {
                for asked in Int(range.first)...Int(range.last) where ports.count < Self.countedPorts {
                    ports.insert(UInt32(virtual.ipProtocol) << 16 | UInt32(asked))
                }
            }
        }
        let connections = ports.reduce(0) { sum, one in
            sum
                + agent.state.connections(
                    to: member.address, port: UInt16(truncatingIfNeeded: one), ipProtocol: UInt8(one >> 16),
                    zone: .router(router.path))
        }
        if let host = agent.host(of: member, behind: router.path, among: agent.reach().dead) {
            let since = known.flatMap { $0.isUp ? nil : rfc3339(Int64($0.since / 1000)) }
            return MemberAnswer.View(
                router: router.path.description, health: "down", reason: "its host \(host) doesn't respond",
                since: since, connections: connections)
        }
        return MemberAnswer.View(
            router: router.path.description, health: known.map { $0.isUp ? "up" : "down" } ?? "unknown",
            reason: known?.reason ?? (pool.monitor == nil ? "not checked" : nil),
            since: known.map { rfc3339(Int64($0.since / 1000)) }, connections: connections)
    }

    /// Adds the health of checked members to the metrics.
    func healthMetrics(_ text: inout MetricsText) {
        let topology = agent.withCurrentMembers(replica.state.topology)
        let dead = agent.reach().dead
        var samples: [MetricsText.Sample] = []
        for router in topology.routers.values.sorted(by: { $0.path < $1.path }) {
            for pool in topology.monitored(by: router) {
                for member in pool.members {
                    guard agent.health(of: member, in: pool, behind: router.path) != nil else { continue }
                    let isUp = agent.works(member, in: pool, behind: router.path, lost: dead)
                    samples.append(
                        .init(
                            UInt64(isUp ? 1 : 0), ("pool", pool.path.description),
                            ("router", router.path.description), ("member", member.name)))
                }
            }
        }
        text.gauge("selvage_pool_member_up", "1 while a checked pool member gets new connections.", samples)
    }
}
