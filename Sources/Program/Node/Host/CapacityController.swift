// SPDX-License-Identifier: Apache-2.0
import Agent
import Controllers
import Fabric
import FlowState
import FlowTables
import Linux
import Store
import Synchronization
import Topology
import Wire

/// Raises an alarm for each limit that has refused flow state in the last minutes.
final class CapacityController: NodeService {
    private let agent: Agent
    private let alarms: AlarmBoard
    private let thread: SerialThread
    /// Naming their holders takes a pass over the topology, so unchanged ones are skipped.
    private let reported = Mutex<Set<Shortage>>([])

    init(agent: Agent, alarms: AlarmBoard, hostThread: SerialThread) {
        (self.agent, self.alarms, thread) = (agent, alarms, hostThread)
    }

    var controllers: [Controller] {
        [Controller("capacity", every: .seconds(1), thread: thread) { [self] _ in check(now: monotonicNanoseconds()) }]
    }

    private func check(now: UInt64) {
        agent.state.shortages.expire(now: now)
        let shortages = agent.state.shortages.recent
        guard reported.withLock({ exchange(&$0, with: shortages) }) != shortages else { return }
        let holders = agent.topology.holders
        var bySubject: [String: Alarm] = [:]
        for shortage in shortages.sorted(by: { $0.holder.bits < $1.holder.bits }) {
            guard let holder = holders[shortage.holder] else { continue }
            let alarm = Alarm(shortage.resource, tenant: holder.tenant, at: holder.name)
            bySubject[alarm.subject] = alarm
        }
        alarms.set(.capacity, Array(bySubject.values))
    }
}

extension Topology {
    /// What each ``Shortage/holder`` stands for. A tenant itself has no further name.
    fileprivate var holders: [Tag: (tenant: String, name: String?)] {
        var holders: [Tag: (tenant: String, name: String?)] = [:]
        for tenant in tenants { holders[.tenant(tenant)] = (tenant, nil) }
        for path in ports.keys { holders[.port(path)] = (path.device.tenant, "port \(path)") }
        for bridge in bridges.keys { holders[.bridge(bridge)] = (bridge.tenant, "bridge \(bridge)") }
        let pools = Dictionary(grouping: pools.keys, by: \.tenant)
        for router in routers.keys {
            holders[.router(router)] = (router.tenant, "router \(router)")
            for pool in pools[router.tenant] ?? [] {
                holders[.balance(pool, router: router)] = (pool.tenant, "pool \(pool)")
            }
        }
        return holders
    }
}

extension Alarm {
    fileprivate init(_ resource: Shortage.Resource, tenant: String, at place: String?) {
        let quota = "raise it under `limits` of the tenant, or find the source with selvage observe"
        let flood = "find the source with selvage observe and selvage state"
        let (effect, remedy) =
            switch resource {
            case .tenantConnections, .portConnections, .tenantTranslations, .portTranslations:
                ("new connections are refused", quota)
            case .connections, .translations:
                ("new connections are refused", "\(flood), or shorten the tenant's `timeouts`")
            case .conntrack:
                (
                    "new connections are refused",
                    "\(flood), shorten the tenant's `timeouts`, or with the kernel datapath raise net.netfilter.nf_conntrack_max"
                )
            case .records: ("new connections don't survive a migration", "\(flood), or shorten the tenant's `timeouts`")
            case .stations: ("new ones aren't learned", "look for a loop or a flood of addresses behind the port")
            case .leases: ("no address is offered", "shorten the lease time, or spread the clients over more ports")
            case .affinities: ("new clients get no affinity", "shorten the pool's `persistence`")
            case .groups: ("joins are ignored", "join fewer groups, or turn the bridge's multicast snooping off")
            case .routes: ("further routes are ignored", "have the BGP peer announce fewer routes, or a default route")
            case .names:
                (
                    "lookups of further addresses fail",
                    "shorten the tenant's `timeouts.domains`, or narrow its wildcards"
                )
            case .healths: ("further members count as healthy", "split the pool")
            case .flows:
                ("further packets are forwarded slowly, one by one", "\(flood), or raise the tenant's quota `flows`")
            case .replicas:
                ("this host has no copy of further connections", "\(flood), or shorten the tenant's `timeouts`")
            case .heldPackets:
                (
                    "further packets may be dropped",
                    "look for a slow or unreachable host with selvage state peers, and for a flood with selvage observe"
                )
            case .loans: ("further workloads use SNAT on the slow path", "spread them over more routers")
            case .serverPorts:
                ("new connections to that server are refused", "add pool members, or shorten the tenant's `timeouts`")
            case .dnsQueries:
                ("further queries get no answer", "check that the bridge's upstream DNS servers reply quickly")
            case .metadataRequests:
                ("further requests fail with status 503", "check that Nova's metadata service replies quickly")
            case .neighborQueries:
                (
                    "packets to further unknown neighbors are dropped",
                    "find the source of the address scan with selvage observe"
                )
            case .sourcePorts: ("new connections are refused", "give the SNAT rule more addresses or ports")
            }
        self.init(
            .capacity, about: "\(tenant) \(resource)",
            "tenant \(tenant) has reached \(resource.limit)\(place.map { " at \($0)" } ?? ""), so \(effect)",
            remedy: "\(remedy); this alarm ends five minutes after the last refusal")
    }
}
