// SPDX-License-Identifier: Apache-2.0
import Agent
import Controllers
import Fabric
import FlowState
import FlowTables
import Health
import Linux
import Log
import Store
import Synchronization
import Topology
import Wire

/// Runs the health checks of pool members.
///
/// Checks enter the virtual network by a router port named `selvage-monitor`, which ``MonitorPortController`` places. Each
/// node runs the checks of the monitor ports that it hosts, and stands in for ports that it can't reach (``CheckScope``).
final class HealthCheckService: NodeService {
    private let replica: Replica
    private let agent: Agent
    private let runtime: ControllerRuntime
    private let flowState: FlowStateService
    private let peers: PeerMonitor
    private let applier: TopologyApplier
    private let worker: SerialThread
    private struct Running {
        var monitors: [DevicePath: RouterMonitor] = [:]
        var pools: [DevicePath: [Pool]] = [:]
        /// Routers whose monitor failed.
        var problems: [DevicePath: Retry] = [:]
        var budgets: [String: CheckBudget] = [:]
        var scopes: [DevicePath: CheckScope] = [:]
        /// The lost host by router, for monitor ports that this host stands in for.
        var standingIn: [DevicePath: String] = [:]
        var stoppedHosts = StoppedHosts()
    }
    private let running = Mutex(Running())
    /// Silence of a router after which its monitor is closed and opened again, nanoseconds.
    private static let patience: UInt64 = 10_000_000_000
    /// Longest pause between two attempts to open a router's monitor.
    private static let longestPause = Duration.seconds(30)
    /// Time after an interruption for which a member's host may still stand in for this one, and keep the replies. Nanoseconds.
    private static let handBackTime: UInt64 = 500_000_000
    private static let retryDue = Trigger("health checks")

    init(
        replica: Replica, agent: Agent, runtime: ControllerRuntime, flowState: FlowStateService, peers: PeerMonitor,
        applier: TopologyApplier
    ) throws {
        (self.replica, self.agent, self.runtime) = (replica, agent, runtime)
        (self.flowState, self.peers, self.applier) = (flowState, peers, applier)
        worker = try SerialThread("sel-monitors")
    }

    // MARK: - Checking

    var controllers: [Controller] {
        [
            Controller(
                "health-checks", on: [.topologyChanged, .membersChanged, .peerViewChanged, Self.retryDue],
                thread: worker
            ) {
                [self] _ in update(agent.withCurrentMembers(replica.state.topology))
            }.with(cooldown: .proportional),
            Controller("health-failover") { [self] pass in
                pass.period = hasPools ? .milliseconds(200) : .seconds(1)
                renew()
                avoid(
                    running.withLock { [view = peers.view] in $0.stoppedHosts.update(view, now: monotonicNanoseconds())
                    })
            },
            Controller("pool-alarms", every: .seconds(1)) { [self] pass in
                let topology = replica.state.topology
                guard
                    hasPools || topology.routers.values.contains(where: { !$0.publications.isEmpty })
                        || replica.alarms.isRaised(.pool)
                else { return }
                // Each pass reads all frontends.
                pass.period = .seconds(1 + topology.routers.keys.map(topology.vips.count(of:)).reduce(0, +) / 2000)
                replica.alarms.set(.pool, try await worker.run { [agent] in agent.frontendAlarms(topology) })
            }.with(initialDelay: .seconds(1)),
        ]
    }

    private var hasPools: Bool { replica.withState { !$0.topology.pools.isEmpty } }

    func stop() {
        worker.add { [self] in
            let all = running.withLock { running in
                defer { running.monitors = [:] }
                return running.monitors.values.map { $0 }
            }
            for monitor in all { monitor.close() }
        }
        worker.finish()
    }

    /// The pools that this host checks now, by router, with only the members that it checks.
    private func assign(_ topology: Topology) -> [DevicePath: [Pool]] {
        let view = peers.view
        let lost = view.names(where: \.isLost)
        let before = running.withLock { $0.scopes }
        let isStale = !view.hasLeader || replica.alarms.isRaised(.unwritable) || replica.alarms.isRaised(.slowDisk)
        let replaced = running.withLock { $0.standingIn.values }
        let now = monotonicNanoseconds()
        var scopes: [DevicePath: CheckScope] = [:]
        var standingIn: [DevicePath: String] = [:]
        var wanted: [DevicePath: [Pool]] = [:]
        for host in lost.union(replaced).union([agent.host]) {
            for path in topology.ports.bound(to: host).values.joined() where path.isMonitor {
                guard let router = topology.routers[path.device], topology.ports[path]?.isMonitor == true else {
                    continue
                }
                let checker = host == agent.host ? nil : host
                var scope = before[router.path] ?? CheckScope()
                scope.update(checker: checker, view, isStale: isStale, now: now)
                scopes[router.path] = scope
                var pools = topology.monitored(by: router)
                if scope.members != .all || !lost.isEmpty {
                    for index in pools.indices {
                        pools[index].members.removeAll { member in
                            let place = agent.host(of: member, behind: router.path)
                            return !scope.includes(memberOn: place, own: agent.host, view)
                        }
                    }
                }
                guard scope.members == .all || pools.contains(where: { !$0.members.isEmpty }) else { continue }
                wanted[router.path] = pools
                standingIn[router.path] = checker
            }
        }
        let old = running.withLock { running in
            running.scopes = scopes
            defer { running.standingIn = standingIn }
            return running.standingIn
        }
        for (router, host) in standingIn where old[router] != host {
            Log.health.info(
                "checking local pool members in place of an unreachable host",
                metadata: ["tenant": "\(router.tenant)", "router": "\(router)", "peer": "\(host)"])
        }
        if old != standingIn { applier.standIn(for: standingIn) }
        return wanted
    }

    private func update(_ topology: Topology) {
        let wanted = assign(topology)
        let gone = running.withLock { running in
            let gone = running.monitors.filter { wanted[$0.key] == nil }
            for router in gone.keys { (running.monitors[router], running.pools[router]) = (nil, nil) }
            running.problems = running.problems.filter { wanted[$0.key] != nil }
            let tenants = Set(wanted.keys.map(\.tenant))
            running.budgets = running.budgets.filter { tenants.contains($0.key) }
            return gone.values.map { $0 }
        }
        for monitor in gone { monitor.close() }
        for (router, pools) in wanted {
            guard let monitor = monitor(of: router) else { continue }
            let isNew = running.withLock { running in
                defer { running.pools[router] = pools }
                return running.pools[router] != pools
            }
            if isNew { monitor.set(pools) }
        }
        let problems = running.withLock { $0.problems }.sorted { $0.key < $1.key }
        replica.alarms.set(
            .monitors,
            problems.first.map {
                Alarm(
                    .monitors, "members behind router \($0.key) can't be checked from here: \($0.value.reason)",
                    remedy: "fix the cause; the node keeps retrying")
            })
    }

    private func monitor(of router: DevicePath) -> RouterMonitor? {
        if let known = running.withLock({ $0.monitors[router] }) { return known }
        let (budget, last) = running.withLock { running in
            let budget = running.budgets[router.tenant] ?? CheckBudget()
            running.budgets[router.tenant] = budget
            return (budget, running.problems[router])
        }
        if let last, !last.isDue(now: .now) { return nil }
        do {
            let monitor = try RouterMonitor(
                router, budget: budget,
                known: { [self] in
                    agent.state.health(of: $0.member.identity, pool: .balance($0.pool, router: router))
                },
                isExcused: { [self] in isExcused($0.member, behind: router, during: $1) },
                report: { [self] in note($0, $1, isNews: $2, router) })
            // Clear the pools, so that the caller configures the new monitor.
            running.withLock { ($0.monitors[router], $0.pools[router]) = (monitor, nil) }
            return monitor
        } catch {
            // Retry: the kernel may remove an earlier run's interface only a moment after that run ended.
            running.withLock {
                $0.problems[router] = Retry("\(error)", after: last, longest: Self.longestPause, now: .now)
            }
            return nil
        }
    }

    /// Whether this node has stalled during a check, or the member's host was briefly silent. New connections avoid such a
    /// host anyway, but a failed check would also move UDP sessions and affinities.
    private func isExcused(_ member: PoolMember, behind router: DevicePath, during nanoseconds: UInt64) -> Bool {
        agent.wasInterrupted(toward: agent.host(of: member, behind: router), within: nanoseconds + Self.handBackTime)
    }

    private func note(_ target: RouterMonitor.Target, _ health: MemberHealth, isNews: Bool, _ router: DevicePath) {
        var newEntries = NewLogEntries()
        let now = monotonicNanoseconds()
        let pool = Wire.Tag.balance(target.pool, router: router)
        let member = target.member.identity
        // A host that has missed a move of the monitor port sends its members' answers to the old checker. So silence counts
        // once, and no further while another host contradicts it.
        if !isNews, health.isUnheard, agent.state.isUpElsewhere(member, pool: pool, now: now) { return }
        let isChange = agent.state.health(of: member, pool: pool)?.isUp != health.isUp
        _ = agent.state.note(health, of: member, pool: pool, now: now, newEntries: &newEntries)
        // Send a change to all peers at once: every host selects members for new connections by it.
        flowState.replicate(newEntries, isUrgent: isChange, now: now)
        // Re-evaluate flows of datagrams, which move to another member if theirs is down.
        if isChange { agent.stateChanged([.health(of: member, pool: pool)]) }
        if isNews {
            Log.health.log(
                level: health.isUp ? .info : .warning,
                "member \(target.member.name) is \(health.isUp ? "up" : "down"): \(health.reason)",
                metadata: ["tenant": "\(router.tenant)", "pool": "\(target.pool)", "router": "\(router)"])
        }
    }

    // MARK: - Watching

    /// Keeps new connections from the members on these hosts.
    private func avoid(_ hosts: StoppedHosts.Finding) {
        let changed = agent.state.setStopped(
            Set(hosts.all.map(Wire.Tag.host)), forLong: Set(hosts.forLong.map(Wire.Tag.host)))
        if !changed.isEmpty { agent.stateChanged(Set(changed.map { .path(host: $0) })) }
    }

    /// Closes monitors whose router is silent, and retries failed ones when they are due.
    private func renew() {
        let isDue = running.withLock { running in
            for (router, monitor) in running.monitors where monitor.silence > HealthCheckService.patience {
                monitor.close()
                (running.monitors[router], running.pools[router]) = (nil, nil)
                let last = running.problems[router]
                running.problems[router] = Retry(
                    "the router does not respond", after: last, longest: Self.longestPause, now: .now)
            }
            // A failure is over once the router answers.
            let well = running.problems.keys.filter { running.monitors[$0]?.isHeard ?? false }
            for router in well { running.problems[router] = nil }
            return running.scopes.values.contains(where: \.isWaiting) || !well.isEmpty
                || running.problems.contains { $0.value.isDue(now: .now) && running.monitors[$0.key] == nil }
        }
        if isDue { runtime.fire(Self.retryDue) }
    }
}
