// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Consensus
import Controllers
import Fabric
import FlowState
import FlowTables
import Reachability
import Store
import Topology
import Wire

/// On the leader: raises an alarm for each expectation that doesn't hold, or can't be decided, with the hosts, members and routes that work now.
struct ExpectationController: NodeService, Reconciler {
    let replica: Replica
    let threads: ReportThreads
    /// Removes what has failed from a topology.
    let withoutFailures: @Sendable (Topology) -> Topology
    var tested: Topology?

    private static let maxAlarmsPerTenant = 4

    var controllers: [Controller] {
        [
            Controller("expectations", every: .seconds(2), scope: .leader(clearing: .expectation), reconciler: self)
                .with(stallTimeout: .seconds(3600))
        ]
    }

    mutating func reconcile(_ pass: inout Pass) async throws {
        // At most a fifth of one CPU.
        defer { pass.cooldown = .fixed((pass.now - pass.started) * 4) }
        let tenants = replica.withState { $0.topology.keys(of: Expectations.kind) }.compactMap(\.tenant)
        let working =
            tenants.isEmpty
            ? nil : try await threads.run(on: .shared) { [self] in withoutFailures(replica.state.topology) }
        if working == tested { return }
        var alarms: [Alarm] = []
        for tenant in tenants.sorted() {
            try Task.checkCancellation()
            alarms += try await threads.run(on: .shared, for: Topology.cluster) { [replica] in
                working.map { Self.alarms(of: tenant, in: $0, configured: replica.state.topology) } ?? []
            }
        }
        tested = working
        replica.alarms.set(.expectation, alarms)
    }

    private static func alarms(of tenant: String, in working: Topology, configured: Topology) -> [Alarm] {
        let breaches = working.breaches(of: tenant).filter { !$0.awaitsWorkload }.sorted {
            $0.isCertain && !$1.isCertain
        }
        if breaches.isEmpty { return [] }
        let lost = working.ports.values.filter {
            $0.path.device.tenant == tenant && !$0.isEnabled && configured.ports[$0.path]?.isEnabled == true
        }
        let hosts = Set(lost.compactMap(\.host)).sorted()
        // Dead hosts are the cause only if the expectation would hold with them.
        let remaining = hosts.isEmpty ? breaches : working.reviving(lost, of: tenant).breaches(of: tenant)
        return breaches.prefix(maxAlarmsPerTenant).map { breach in
            guard breach.isCertain else {
                return Alarm(
                    .expectation, about: breach.subject, breach.text,
                    remedy: "it isn't fully enforced: select fewer ports in it, or remove it")
            }
            guard let own = remaining.first(where: { $0.expectation == breach.expectation }) else {
                return Alarm(
                    .expectation, about: breach.subject, "\(breach.subject) is broken: a workload's host is down",
                    remedy: "restore \(hosts.joined(separator: ", ")), or move the workloads", downHosts: hosts)
            }
            return Alarm(
                .expectation, about: own.subject, own.text,
                remedy: own.remedy
                    ?? "check rules, routes and pool members; selvage history --all shows what was changed")
        }
    }
}

extension Topology {
    /// The topology as it would be if some ports worked again, and with them their pool members.
    fileprivate func reviving(_ lost: [Port], of tenant: String) -> Topology {
        var topology = self
        for port in lost { topology.ports[port.path]?.isEnabled = true }
        let addresses = Set(lost.flatMap(\.addresses).map(\.address))
        for pool in pools.monitored.values(of: tenant) {
            for (index, member) in pool.members.enumerated() where addresses.contains(member.address) {
                topology.pools[pool.path]?.members[index].state = .up
            }
        }
        return topology
    }
}

extension Agent {
    /// An uplink with more routes is taken to lead everywhere.
    private static let maxAnalyzedRoutes = 256

    /// A topology with only the hosts, pool members and learned routes that work now.
    func withoutFailures(_ configured: Topology) -> Topology {
        var topology = forAnalysis(withCurrentMembers(configured))
        let dead = Set(hostsWarrantingAlarms().flatMap { topology.ports.bound(to: $0).values.joined() })
        for path in dead { topology.ports[path]?.isEnabled = false }
        for var pool in topology.pools.monitored.values {
            let routers = topology.routers.values.filter { topology.balances($0, pool.path) }
            for (place, member) in pool.members.enumerated()
            where routers.allSatisfy({
                state.health(of: member.identity, pool: .balance(pool.path, router: $0.path))?.isUp == false
            }) {
                pool.members[place].state = .down
            }
            topology.pools[pool.path] = pool
        }
        let learned =
            topology.ports.uplinks.isEmpty ? [:] : Dictionary(grouping: state.allRoutes.map(\.key), by: \.port)
        for path in topology.ports.uplinks.sorted() {
            guard case let routes = dead.contains(path) ? [] : learned[.port(path)] ?? [],
                routes.count <= Self.maxAnalyzedRoutes
            else { continue }
            topology.ports[path]?.uplink = nil
            topology.routers[path.device]?.routes += routes.map(\.prefix).sorted().map {
                Route(destination: $0, weight: .max, nextHop: .port(path))
            }
        }
        return topology
    }
}
