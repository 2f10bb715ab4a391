// SPDX-License-Identifier: Apache-2.0
import Agent
import Fabric
import FlowState
import FlowTables
import Health
import Linux
import Store
import Synchronization
import Topology
import Wire

/// Runs the health checks of pool members.
///
/// Checks enter the virtual network by a router port named `selvage-monitor`, which ``MonitorPortService`` places. Each
/// node runs the checks of the monitor ports that it hosts, and stands in for ports that it can't reach (``CheckScope``).
final class MonitorService: NodeService {
    private let context: NodeContext
    private let flowState: StateService
    private let peers: PeerWatch
    private let worker: SerialThread
    private let updates: PacedJob
    private struct Running {
        var monitors: [DevicePath: RouterMonitor] = [:]
        var pools: [DevicePath: [Pool]] = [:]
        /// Routers whose monitor failed.
        var problems: [DevicePath: Retry] = [:]
        var budgets: [String: CheckBudget] = [:]
        var scopes: [DevicePath: CheckScope] = [:]
        /// The lost host by router, for monitor ports that this host stands in for.
        var standingIn: [DevicePath: String] = [:]
        var hasStopped = false
    }
    private let running = Mutex(Running())
    /// Silence of a router after which its monitor is closed and opened again, nanoseconds.
    private static let patience: UInt64 = 10_000_000_000
    /// Longest pause between two attempts to open a router's monitor.
    private static let longestPause = Duration.seconds(30)
    /// Interval at which failed monitors and stopped hosts are looked at.
    private static let (interval, pauseWithoutPools) = (Duration.milliseconds(200), Duration.seconds(1))
    /// Interval at which virtual addresses are checked for members.
    private static let surveyInterval = Duration.seconds(1)

    init(_ context: NodeContext, _ flowState: StateService, _ peers: PeerWatch) throws {
        self.context = context
        self.flowState = flowState
        self.peers = peers
        worker = try SerialThread("sel-monitors")
        updates = try PacedJob(on: worker)
    }

    // MARK: - Checking

    func connect() { follow() }

    func handle(_ event: NodeEvent) {
        switch event {
        case .topologyChanged, .peerViewChanged: follow()
        default: break
        }
    }

    /// Schedules an update to the current topology.
    private func follow() { updates.request { [self] in update(context.replica.state.topology) } }

    func stop() {
        worker.add { [self] in
            let all = running.withLock { running in
                running.hasStopped = true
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
        let isStale = !view.hasLeader || context.alarms.isRaised(.unwritable) || context.alarms.isRaised(.slowDisk)
        let replaced = running.withLock { $0.standingIn.values }
        let now = monotonicNanoseconds()
        var scopes: [DevicePath: CheckScope] = [:]
        var standingIn: [DevicePath: String] = [:]
        var wanted: [DevicePath: [Pool]] = [:]
        for host in lost.union(replaced).union([context.name]) {
            for path in topology.ports.bound(to: host).values.joined() where path.isMonitor {
                guard let router = topology.routers[path.device], topology.ports[path]?.isMonitor == true else {
                    continue
                }
                let checker = host == context.name ? nil : host
                var scope = before[router.path] ?? CheckScope()
                scope.update(checker: checker, view, isStale: isStale, now: now)
                scopes[router.path] = scope
                var pools = topology.monitored(by: router)
                if scope.members != .all || !lost.isEmpty {
                    for index in pools.indices {
                        pools[index].members.removeAll { member in
                            let place = context.agent.host(of: member, behind: router.path)
                            return !scope.includes(memberOn: place, own: context.name, view)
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
            context.say(
                "members behind router \(router) that are on this host are checked here: \(host) doesn't answer")
        }
        if old != standingIn { context.events.post(.standingIn(standingIn)) }
        return wanted
    }

    private func update(_ topology: Topology) {
        if running.withLock({ $0.hasStopped }) { return }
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
        context.alarms.set(
            .monitors,
            problems.first.map {
                Alarm(
                    .monitors, "members behind router \($0.key) can't be checked from here: \($0.value.reason)",
                    remedy: "mend that; the node keeps trying")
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
                known: { [context] in
                    context.agent.state.health(of: $0.member.identity, pool: .balance($0.pool, router: router))
                },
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

    private func note(_ target: RouterMonitor.Target, _ health: MemberHealth, isNews: Bool, _ router: DevicePath) {
        var newEntries = NewLogEntries()
        let now = monotonicNanoseconds()
        let pool = Wire.Tag.balance(target.pool, router: router)
        let member = target.member.identity
        // A host that has missed a move of the monitor port sends its members' answers to the old checker. So silence counts
        // once, and no further while another host contradicts it.
        if !isNews, health.isUnheard, context.agent.state.isUpElsewhere(member, pool: pool, now: now) { return }
        let isChange = context.agent.state.health(of: member, pool: pool)?.isUp != health.isUp
        _ = context.agent.state.note(health, of: member, pool: pool, now: now, newEntries: &newEntries)
        // Send a change to all peers at once: every host selects members for new connections by it.
        flowState.replicate(newEntries, isUrgent: isChange, now: now)
        // Re-evaluate flows of datagrams, which move to another member if theirs is down.
        if isChange { context.agent.stateChanged([.health(of: member, pool: pool)]) }
        if isNews {
            context.say(
                "\(health.isUp ? "" : "warning: ")member \(target.member.name) of pool \(target.pool) is \(health.isUp ? "up" : "down"), "
                    + "seen from \(router): \(health.reason)")
        }
    }

    // MARK: - Watching

    /// Retries failed monitors, avoids stopped hosts, and reports virtual addresses without members.
    func run() async {
        var surveyed = ContinuousClock.now
        var stopped = StoppedHosts()
        while !Task.isCancelled {
            let isIdle = context.replica.state.topology.pools.isEmpty
            await Beat.next(isIdle ? MonitorService.pauseWithoutPools : MonitorService.interval)
            renew()
            avoid(stopped.update(peers.view, now: monotonicNanoseconds()))
            if ContinuousClock.now - surveyed >= Self.surveyInterval, !isIdle || context.alarms.isRaised(.pool) {
                surveyed = .now
                await worker.run { [context] in
                    context.alarms.set(.pool, context.agent.poolAlarms(context.agent.topology))
                }
            }
        }
    }

    /// Keeps new connections from the members on these hosts.
    private func avoid(_ hosts: Set<String>) {
        let changed = context.agent.state.setStopped(Set(hosts.map(Wire.Tag.host)))
        if !changed.isEmpty { context.agent.stateChanged(Set(changed.map { .path(host: $0) })) }
    }

    /// Closes monitors whose router is silent, and retries failed ones when they are due.
    private func renew() {
        let isDue = running.withLock { running in
            for (router, monitor) in running.monitors where monitor.silence > MonitorService.patience {
                monitor.close()
                (running.monitors[router], running.pools[router]) = (nil, nil)
                let last = running.problems[router]
                running.problems[router] = Retry(
                    "the router does not answer", after: last, longest: Self.longestPause, now: .now)
            }
            // A failure is over once the router answers.
            let well = running.problems.keys.filter { running.monitors[$0]?.isHeard ?? false }
            for router in well { running.problems[router] = nil }
            return running.scopes.values.contains(where: \.isWaiting) || !well.isEmpty
                || running.problems.contains { $0.value.isDue(now: .now) && running.monitors[$0.key] == nil }
        }
        if isDue { follow() }
    }
}
