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
    func announcers(of address: IPAddress, byBGP: Bool) -> [String] { vips.announcers(of: address, byBGP: byBGP) }

    func members(of name: String) -> [MemberAnswer] {
        let stored = replica.state.topology
        let topology = agent.withCurrentMembers(stored)
        guard let path = DevicePath(name), let pool = topology.pools[path] else { return [] }
        let routers = topology.routers.values.filter { topology.balances($0, path) }.sorted { $0.path < $1.path }
        let frontends =
            routers.flatMap(\.frontends).filter { $0.pool == path } + stored.vips.using(path).flatMap(\.frontends)
        return pool.members.map { member in
            MemberAnswer(
                member: member.value(.api), workload: member.selected?.description,
                selector: stored.entry(
                    of: stored.pools[path] ?? pool, selecting: member.selected, servicePort: member.port)?.value(.api),
                views: routers.map { view(of: member, of: pool, from: $0, frontends) })
        }
    }

    /// Ports of a member whose connections are counted, at most.
    private static let countedPorts = 256

    private func view(of member: PoolMember, of pool: Pool, from router: Router, _ frontends: [Frontend])
        -> MemberAnswer.View
    {
        let known = agent.health(of: member, in: pool, behind: router.path)
        // A member without a configured port gets connections at the ports of the virtual address.
        var ports: Set<UInt32> = []

        for frontend in frontends where frontend.device == router.path {
            for range in member.port.map({ [PortRange($0, $0)] }) ?? frontend.targets {
                for port in stride(from: range.first, through: range.last, by: 1).prefix(
                    Self.countedPorts - ports.count)
                {
                    ports.insert(UInt32(frontend.ipProtocol) << 16 | UInt32(port))
                }
            }
        }
        let connections = ports.reduce(0) { sum, one in
            sum
                + agent.state.connections(
                    to: member.address, port: UInt16(truncatingIfNeeded: one), ipProtocol: UInt8(one >> 16),
                    zone: .router(router.path))
        }
        let lostHost = agent.host(of: member, behind: router.path, among: agent.reach().dead)
        if let reason = lostHost.map({ "its host \($0) doesn't respond" })
            ?? agent.downPort(of: member, behind: router.path).map({ "its port \($0) is down" })
        {
            let since = known.flatMap { $0.isUp ? nil : rfc3339(Int64($0.since / 1000)) }
            return MemberAnswer.View(
                router: router.path.description, health: "down", reason: reason,
                since: since, connections: connections)
        }
        var view = MemberAnswer.View(
            router: router.path.description, health: known.map { $0.isUp ? "up" : "down" } ?? "unknown",
            reason: known?.reason ?? (pool.monitor == nil ? "not checked" : nil),
            since: known.map { rfc3339(Int64($0.since / 1000)) }, connections: connections)
        let drained = Set(agent.topology.hosts.values.filter(\.isDrained).map(\.name))
        if known?.isUp != false, let host = agent.host(of: member, behind: router.path, among: drained) {
            view.isDrained = true
            view.reason = "its host \(host) is drained"
        }
        return view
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
