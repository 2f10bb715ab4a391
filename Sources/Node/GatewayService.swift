// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Consensus
import Datapath
import Fabric
import FlowState
import Founding
import Gateway
import Gossip
import Linux
import Netlink
import Store
import Synchronization
import Topology
import Wire

/// Runs a routing daemon for each uplink that the topology binds to this host, and replicates learned routes to all hosts. Uplinks
/// announce networks only while this host is connected to the others, see ``AnnouncementPolicy``.
final class GatewayService: NodeService {
    private let context: NodeContext
    private let flowState: StateService
    private let vxlan: VXLANService
    private let worker: SerialThread
    private let updates: PacedJob
    /// Queries the daemons' status, which may block.
    private let asker: SerialThread
    private struct Running {
        var daemons: [PortPath: UplinkDaemon] = [:]
        var problems: [PortPath: String] = [:]
        var policy = AnnouncementPolicy()
        var hasStopped = false
        /// Uplinks of this host without a daemon: their interface is missing, or they are disabled.
        var idle: Set<PortPath> = []
    }
    private let running = Mutex(Running())

    private static let (interval, pauseWithoutDaemons) = (Duration.milliseconds(50), Duration.seconds(1))
    /// Interval at which leftover routes of idle uplinks are withdrawn.
    private static let idleInterval = Duration.seconds(5)
    /// Route changes that are replicated in one step, at most.
    private static let routesAtOnce = 256

    init(_ context: NodeContext, _ flowState: StateService, _ vxlan: VXLANService) throws {
        (self.context, self.flowState, self.vxlan) = (context, flowState, vxlan)
        worker = try SerialThread("sel-gateway")
        updates = try PacedJob(on: worker)
        asker = try SerialThread("sel-uplinks")
    }

    // MARK: - Daemons

    func connect() { follow() }

    func handle(_ event: NodeEvent) {
        switch event {
        case .topologyChanged: follow()
        case .linksChanged: look()
        default: break
        }
    }

    /// Schedules an update to the current topology.
    private func follow() { updates.request { [self] in update(context.replica.state.topology) } }

    /// Stops all daemons, and waits until they have ended.
    func withdraw() {
        worker.add { [self] in
            let all = running.withLock { running in
                running.hasStopped = true
                defer { running.daemons = [:] }
                return running.daemons
            }
            for (path, daemon) in all {
                daemon.close()
                // Withdraw the routes now. Otherwise other hosts send here until they notice that this host is gone.
                withdrawRoutes(of: path)
            }
        }
        worker.finish()
    }

    /// Ends the thread of ``daemons()``, which must not be called afterwards.
    func stop() { asker.finish() }

    private func update(_ topology: Topology) {
        if running.withLock({ $0.hasStopped }) { return }
        var wanted: [PortPath: UplinkPlan] = [:]
        var idle: Set<PortPath> = []
        for path in topology.ports.uplinks {
            guard let port = topology.ports[path], case .exterior(context.name, let interface) = port.attachment else {
                continue
            }
            if interfaceExists(interface), let plan = UplinkPlan(port, topology) {
                wanted[path] = plan
            } else {
                idle.insert(path)
            }
        }
        let gone = running.withLock { running in
            let gone = running.daemons.filter { wanted[$0.key]?.isSameNamespace(as: $0.value.plan) != true }
            for path in gone.keys { running.daemons[path] = nil }
            running.problems = running.problems.filter { wanted[$0.key] != nil }
            return gone
        }
        for (path, daemon) in gone {
            daemon.close()
            // The uplink moved: the daemon on its new host replaces the routes.
            if case .exterior(let host, _)? = topology.ports[path]?.attachment, host != context.name { continue }
            if wanted[path] == nil { withdrawRoutes(of: path) }
        }
        let uplinks = idle
        running.withLock { $0.idle = uplinks }
        for (path, plan) in wanted {
            if let daemon = running.withLock({ $0.daemons[path] }) { daemon.set(plan) } else { start(plan) }
        }
        announce(topology)
        let problem = running.withLock { $0.problems }.min { $0.key < $1.key }
        context.alarms.set(
            .uplinks,
            problem.map {
                Alarm(.uplinks, "uplink \($0.key) has no daemon: \($0.value)", remedy: "see selvage bgp status")
            })
    }

    private func start(_ plan: UplinkPlan) {
        let path = plan.path
        let port = Wire.Tag.port(path)
        do {
            let daemon = try UplinkDaemon(
                plan, directory: context.configuration.directory.path + "/uplinks",
                // The kernel datapath forwards without the node, so neighbors should keep their routes.
                relaysShutdown: context.agent.datapath.kind == .userspace,
                known: { [weak self] in self?.known(port) ?? [:] },
                report: { [weak self] in self?.report($0, port) }, say: context.say)
            running.withLock { ($0.daemons[path], $0.problems[path]) = (daemon, nil) }
            look()
        } catch {
            running.withLock { $0.problems[path] = "\(error)" }
        }
    }

    /// Passes carriers and MTUs of interfaces to the daemons, and starts daemons whose interface appeared.
    private func look() {
        guard let links = try? RouteNetlink().links() else { return }
        let flags = Dictionary(links.map { ($0.name, $0.flags) }, uniquingKeysWith: { a, _ in a })
        let mtus = Dictionary(links.map { ($0.name, $0.mtu) }, uniquingKeysWith: { a, _ in a })
        let daemons = running.withLock { $0.daemons }
        for daemon in daemons.values {
            let plan = daemon.plan
            // `IFF_UP` and `IFF_LOWER_UP`.
            let running: UInt32 = 1 | 1 << 16
            daemon.setLink(
                hasCarrier: (flags[plan.interface] ?? 0) & running == running, mtu: mtus[plan.interface])
        }
        let uplinks = context.replica.state.topology.ports.uplinks
        let isMissing = uplinks.contains { path in
            guard daemons[path] == nil,
                case .exterior(context.name, let interface)? = context.replica.state.topology.ports[path]?.attachment
            else { return false }
            return flags[interface] != nil
        }
        if isMissing { follow() }
    }

    // MARK: - Routes

    private func report(_ changes: [(prefix: Prefix, route: UplinkRoute)], _ port: Wire.Tag) {
        for start in stride(from: 0, to: changes.count, by: Self.routesAtOnce) {
            var newEntries = NewLogEntries()
            let now = monotonicNanoseconds()
            for (prefix, route) in changes[start..<min(changes.count, start + Self.routesAtOnce)] {
                _ = context.agent.state.learn(RouteKey(prefix, port: port), route, now: now, newEntries: &newEntries)
            }
            // Send a few changes to all peers at once. Many, such as a full table, are replicated in the background.
            let isFew = changes.count <= Self.routesAtOnce
            flowState.replicate(newEntries, isUrgent: isFew, now: now)
        }
    }

    /// The routes of an uplink in the replicated state, whichever host reported them. Withdrawn routes are left out.
    private func known(_ port: Wire.Tag) -> [Prefix: UplinkRoute] {
        Dictionary(
            context.agent.state.allRoutes.lazy.filter { $0.key.port == port && !$0.route.gateways.isEmpty }
                .map { ($0.key.prefix, $0.route) },
            uniquingKeysWith: { a, _ in a })
    }

    private func withdrawRoutes(of path: PortPath) {
        let port = Wire.Tag.port(path)
        let all = known(port)
        if !all.isEmpty { report(all.map { ($0.key, .withdrawn) }, port) }
    }

    // MARK: - Announcing

    /// Checks whether this host may announce routes, and updates the daemons when that changes.
    func run() async {
        var last: [PortPath: Bool] = [:]
        var looked = ContinuousClock.now
        while !Task.isCancelled {
            let isIdle = running.withLock { $0.daemons.isEmpty }
            await Beat.next(isIdle ? Self.pauseWithoutDaemons : Self.interval)
            // Routes of an uplink without a daemon are leftovers of an earlier run that other hosts still replicate.
            if ContinuousClock.now - looked > Self.idleInterval {
                looked = .now
                worker.add { [self] in for path in running.withLock({ $0.idle }) { withdrawRoutes(of: path) } }
            }
            if running.withLock({ $0.daemons.isEmpty }) { continue }
            let fit = assess()
            if fit != last { follow() }
            last = fit
        }
    }

    /// Checks how this host is connected. Returns for each uplink whether it announces. A host without tunnels counts as connected: it is
    /// the only one.
    private func assess() -> [PortPath: Bool] {
        let now = monotonicNanoseconds()
        let tunnels = context.agent.tunnels()
        let isIsolated = !tunnels.isEmpty && !tunnels.contains { $0.state == .up }
        let isLeaderless = context.replica.agreement.leader == nil
        let topology = context.replica.state.topology
        return running.withLock { running in
            running.policy.update(isIsolated: isIsolated, isLeaderless: isLeaderless, now: now)
            return Dictionary(
                uniqueKeysWithValues: running.daemons.keys.map { path in
                    let speaker = topology.routers[path.device]?.bgp
                    return (path, speaker.map { running.policy.announces($0, now: now) } ?? false)
                })
        }
    }

    private func announce(_ topology: Topology) {
        let (daemons, policy) = running.withLock { ($0.daemons, $0.policy) }
        let now = monotonicNanoseconds()
        var announced: [DevicePath: Set<Prefix>] = [:]
        for (path, daemon) in daemons {
            guard let router = topology.routers[path.device], let speaker = router.bgp,
                policy.announces(speaker, now: now)
            else {
                daemon.announce([])
                continue
            }
            let all = announced[router.path] ?? topology.announced(by: router, on: context.name)
            announced[router.path] = all
            daemon.announce(all)
        }
    }

    // MARK: - Reports

    /// Status of the uplinks of this host, of EVPN and of the underlay's routing.
    func daemons() async -> [String: DaemonStatus] {
        await withCheckedContinuation { continuation in
            asker.add { [self] in
                let (daemons, problems) = running.withLock { ($0.daemons, $0.problems) }
                var all: [String: DaemonStatus] = [:]
                for (path, daemon) in daemons { all[path.description] = daemon.status() }
                for (path, problem) in problems { all[path.description] = DaemonStatus(failure: problem) }
                all[UplinkAnswer.evpn] = vxlan.evpn()
                all[UplinkAnswer.underlay] = context.underlay?.status()
                continuation.resume(returning: all)
            }
        }
    }
}

extension UplinkPlan {
    /// Whether the daemon of another plan can take over this plan without a new namespace.
    fileprivate func isSameNamespace(as other: UplinkPlan) -> Bool {
        mac == other.mac && addresses == other.addresses && interface == other.interface
            && uplink.daemon == other.uplink.daemon
    }
}
