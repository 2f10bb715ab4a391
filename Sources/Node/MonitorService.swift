// SPDX-License-Identifier: Apache-2.0
import Agent
import Consensus
import Endpoints
import Fabric
import FlowState
import FlowTables
import Gossip
import Health
import Linux
import Store
import Synchronization
import Topology
import Wire

/// Runs the health checks of pool members.
///
/// Checks enter the virtual network by a router port named `selvage-monitor`, which manifests don't contain. The leader creates one for
/// each router that balances a monitored pool. It selects a host that answers, and another one if that host fails. Each node runs the
/// checks of the monitor ports that it hosts, and stands in for ports that it can't reach (``CheckScope``).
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
    /// Interval at which the leader checks whether the hosts of monitor ports answer.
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

    // MARK: - Monitor ports

    /// Retries failed monitors, and reports virtual addresses without members. On the leader, also keeps
    /// monitor ports on hosts that answer.
    func run() async {
        var plan = MonitorPortPlan()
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
                    context.alarms.set(.pool, context.agent.poolAlarms(context.replica.state.topology))
                }
            }
            guard context.replica.agreement.role == .leader else {
                if plan.settled != nil || !plan.refused.isEmpty { context.alarms.clear(.monitorPorts) }
                plan = MonitorPortPlan()
                continue
            }
            if peers.view.isUndecided, !isIdle { continue }
            let state = context.replica.state
            let basis = MonitorPortPlan.Basis(revision: state.topology.revision, present: present(state))
            guard plan.isDue(basis, now: .now) else { continue }
            let due = plan.begin(state.topology.monitorChanges(present: basis.present), now: .now)
            var isWhole = await submit(due.map { $0 }) == nil
            // One refused change fails the whole transaction. Submit each by itself, so that other routers are still checked.
            if !isWhole, due.count > 0 {
                isWhole = true
                for change in due {
                    guard let reason = await submit([change]) else { continue }
                    if reason.isFinal {
                        plan.refuse(change.key, reason.text, now: .now)
                    } else {
                        isWhole = false
                    }
                }
            }
            plan.end(due.keys, settled: isWhole ? basis : nil)
            let first = plan.refused.min { $0.key < $1.key }
            context.alarms.set(
                .monitorPorts,
                first.map {
                    Alarm(
                        .monitorPorts, "members behind router \($0.key.device) are not checked: \($0.value.reason)",
                        remedy: "mend that; the leader keeps trying")
                })
        }
    }

    /// Keeps new connections from the members on these hosts.
    private func avoid(_ hosts: Set<String>) {
        let changed = context.agent.state.setStopped(Set(hosts.map(Wire.Tag.host)))
        if !changed.isEmpty { context.agent.stateChanged(Set(changed.map { .path(host: $0) })) }
    }

    /// Submits port changes. Returns `nil` on success, otherwise the reason and whether it is final: a retry would fail, too.
    private func submit(_ changes: [(key: PortPath, value: Port?)]) async -> (text: String, isFinal: Bool)? {
        if changes.isEmpty { return nil }
        let outcome = await context.replica.write(from: .local) { draft in
            for (path, port) in changes.sorted(by: { $0.key < $1.key }) {
                if let port { draft.put(TopologyObject(port)) } else { draft.delete(.port(path)) }
            }
        }
        switch outcome {
        case .done:
            for case (let path, .exterior(let host, _)?) in changes.map({ ($0.key, $0.value?.attachment) }) {
                context.say("members behind router \(path.device) are checked from \(host)")
            }
            return nil
        case .refused(.rejected(_, let problems)):
            return (problems.first.map { "\($0.object) \($0.reason)" } ?? "it was refused", true)
        case .refused(let refusal): return ("\(refusal.error)", false)
        case .unknown: return ("\(StoreRefusal.unknownOutcome)", false)
        }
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

    /// Hosts that can run checks: membership doesn't consider them dead, and their tunnels work.
    private func present(_ state: ClusterState) -> Set<String> {
        let view = peers.view
        // If only the leader's own tunnels are broken, the others know better.
        let connected = view.names { $0.standing?.hasTunnel == true }
        if view.isIsolated, !connected.isEmpty { return connected }
        let down = context.agent.reach().dead
        var present: Set<String> = [context.name]
        for record in state.nodes.values where record.id != context.replica.id && !down.contains(record.name) {
            let heard = flowState.membership.withLock { $0.state(of: PeerID(record.id.value))?.state }
            if let heard, heard <= .suspect { present.insert(record.name) }
        }
        // A node without tunnels reaches no member on another host.
        let forwarding = present.filter { state.topology.hosts[$0]?.tunnelAddresses.isEmpty == false }
        return forwarding.isEmpty ? present : forwarding
    }
}
