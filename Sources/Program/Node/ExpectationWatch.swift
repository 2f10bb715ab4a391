// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Consensus
import Fabric
import FlowState
import FlowTables
import Reachability
import Store
import Topology
import Wire

/// On the leader: raises an alarm for each expectation that doesn't hold with the hosts, members and routes that work now.
struct ExpectationWatch: NodeService {
    private let context: NodeContext
    private let reports: any ReportSource

    private static let interval = Duration.seconds(2)
    /// An uplink with more routes is taken to lead everywhere.
    private static let mostRoutes = 256
    private static let mostOfTenant = 4

    init(_ context: NodeContext, _ reports: any ReportSource) {
        self.context = context
        self.reports = reports
    }

    func run() async {
        var tested: Topology?
        var pause = Self.interval
        while await Beat.next(pause) {
            let leads = context.replica.agreement.leader == context.replica.id
            let tenants =
                leads ? context.replica.withState { $0.topology.keys(of: Expectations.kind) }.compactMap(\.tenant) : []
            let began = ContinuousClock.now
            let working = tenants.isEmpty ? nil : try? await reports.threads.run(on: .shared) { workingTopology() }
            guard exchange(&tested, with: working) != working else { continue }
            var alarms: [Alarm] = []
            for tenant in tenants.sorted() {
                let breaches = try? await reports.threads.run(on: .shared) {
                    working?.breaches(of: tenant).filter(\.isCertain)
                }
                if breaches == nil { tested = Topology() }
                alarms += (breaches ?? []).prefix(Self.mostOfTenant).map {
                    Alarm(
                        .expectation, about: $0.subject, $0.text,
                        remedy:
                            "mend dead hosts and members first; selvage history --all shows what was changed"
                    )
                }
            }
            context.alarms.set(.expectation, alarms)
            // At most a fifth of one processor.
            pause = max(Self.interval, (.now - began) * 4)
        }
    }

    private func workingTopology() -> Topology {
        let agent = context.agent
        var topology = context.replica.state.topology
        let dead = Set(agent.reach().dead.flatMap { topology.ports.bound(to: $0).values.joined() })
        for path in dead { topology.ports[path]?.isEnabled = false }
        for var pool in topology.pools.values where pool.monitor != nil {
            let routers = topology.routers.values.filter { $0.balances(pool.path) }
            for (place, member) in pool.members.enumerated()
            where routers.allSatisfy({
                agent.state.health(of: member.identity, pool: .balance(pool.path, router: $0.path))?.isUp == false
            }) {
                pool.members[place].state = .down
            }
            topology.pools[pool.path] = pool
        }
        let learned =
            topology.ports.uplinks.isEmpty ? [:] : Dictionary(grouping: agent.state.allRoutes.map(\.key), by: \.port)
        for path in topology.ports.uplinks.sorted() {
            guard case let routes = dead.contains(path) ? [] : learned[.port(path)] ?? [],
                routes.count <= Self.mostRoutes
            else { continue }
            topology.ports[path]?.uplink = nil
            topology.routers[path.device]?.routes += routes.map(\.prefix).sorted().map {
                Route(destination: $0, weight: .max, nextHop: .port(path))
            }
        }
        return topology
    }
}
