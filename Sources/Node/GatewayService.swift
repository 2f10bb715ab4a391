import API
import Agent
import Consensus
import Datapath
import Fabric
import FlowState
// SPDX-License-Identifier: Apache-2.0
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
final class GatewayService: Sendable {
    /// Weak, because the thread of ``HostWatch`` outlives the node.
    private weak let node: Node?
    private let worker: SerialThread
    /// Queries the daemons' status, which may block.
    private let asker: SerialThread
    private struct Running {
        var daemons: [PortPath: UplinkDaemon] = [:]
        var plans: [PortPath: UplinkPlan] = [:]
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
    private static let toldAtOnce = 256

    init(_ node: Node) throws {
        self.node = node
        worker = try SerialThread("sel-gateway")
        asker = try SerialThread("sel-uplinks")
    }

    // MARK: - Daemons

    /// Schedules an update to the current topology.
    func follow() {
        worker.add { [self] in
            if let node { update(node.replica.state.topology, node) }
        }
    }

    /// Stops all daemons, and waits until they have ended.
    func stop() {
        worker.add { [self] in
            let all = running.withLock { running in
                running.hasStopped = true
                defer { running.daemons = [:] }
                return running.daemons
            }
            for (path, daemon) in all {
                daemon.close()
                // Withdraw the routes now. Otherwise other hosts send here until they notice that this host is gone.
                withdraw(path)
            }
        }
        worker.finish()
    }

    /// Ends the thread of ``uplinks()``, which must not be called afterwards.
    func end() { asker.finish() }

    private func update(_ topology: Topology, _ node: Node) {
        if running.withLock({ $0.hasStopped }) { return }
        var wanted: [PortPath: UplinkPlan] = [:]
        var idle: Set<PortPath> = []
        for path in topology.ports.uplinks {
            guard let port = topology.ports[path], case .exterior(node.name, let interface) = port.attachment else {
                continue
            }
            if interfaceExists(interface), let plan = UplinkPlan(port, topology) {
                wanted[path] = plan
            } else {
                idle.insert(path)
            }
        }
        let gone = running.withLock { running in
            let gone = running.daemons.filter { path, _ in
                guard let plan = wanted[path], let old = running.plans[path] else { return true }
                return !plan.isSameNamespace(as: old)
            }
            for path in gone.keys { (running.daemons[path], running.plans[path]) = (nil, nil) }
            running.problems = running.problems.filter { wanted[$0.key] != nil }
            return gone
        }
        for (path, daemon) in gone {
            daemon.close()
            // The uplink moved: the daemon on its new host replaces the routes.
            if case .exterior(let host, _)? = topology.ports[path]?.attachment, host != node.name { continue }
            if wanted[path] == nil { withdraw(path) }
        }
        let uplinks = idle
        running.withLock { $0.idle = uplinks }
        for (path, plan) in wanted {
            if let daemon = running.withLock({ $0.daemons[path] }) {
                if running.withLock({ $0.plans[path] }) != plan { daemon.set(plan) }
                running.withLock { $0.plans[path] = plan }
            } else {
                start(plan, node)
            }
        }
        announce(topology, node)
        tellProblems(node)
    }

    private func start(_ plan: UplinkPlan, _ node: Node) {
        let path = plan.path
        let port = Wire.Tag.port(path)
        do {
            let daemon = try UplinkDaemon(
                plan, directory: node.configuration.directory.path + "/uplinks",
                // The kernel datapath forwards without the node, so neighbors should keep their routes.
                relaysShutdown: node.agent.datapath.kind == .userspace,
                known: { [weak self] in self?.known(port) ?? [:] },
                report: { [weak self] in self?.report($0, port) }, say: node.say)
            running.withLock { running in
                (running.daemons[path], running.plans[path]) = (daemon, plan)
                running.problems[path] = nil
            }
            look()
        } catch {
            running.withLock { $0.problems[path] = "\(error)" }
        }
    }

    private func tellProblems(_ node: Node) {
        let problem = running.withLock { $0.problems }.min { $0.key < $1.key }
        node.replica.alarm("uplinks", problem.map { "uplink \($0.key) has no daemon: \($0.value)" })
    }

    /// Passes carriers and MTUs of interfaces to the daemons, and starts daemons whose interface appeared.
    func look() {
        guard let node, let links = try? RouteNetlink().links() else { return }
        let flags = Dictionary(links.map { ($0.name, $0.flags) }, uniquingKeysWith: { a, _ in a })
        let mtus = Dictionary(links.map { ($0.name, $0.mtu) }, uniquingKeysWith: { a, _ in a })
        let (daemons, plans) = running.withLock { ($0.daemons, $0.plans) }
        for (path, daemon) in daemons {
            guard let plan = plans[path] else { continue }
            // `IFF_UP` and `IFF_LOWER_UP`.
            let running: UInt32 = 1 | 1 << 16
            daemon.setLink(
                hasCarrier: (flags[plan.interface] ?? 0) & running == running, mtu: mtus[plan.interface])
        }
        let uplinks = node.replica.state.topology.ports.uplinks
        let isMissing = uplinks.contains { path in
            guard daemons[path] == nil,
                case .exterior(node.name, let interface)? = node.replica.state.topology.ports[path]?.attachment
            else { return false }
            return flags[interface] != nil
        }
        if isMissing { follow() }
    }

    // MARK: - Routes

    private func report(_ changes: [(prefix: Prefix, route: UplinkRoute)], _ port: Wire.Tag) {
        guard let node else { return }
        for start in stride(from: 0, to: changes.count, by: Self.toldAtOnce) {
            var newEntries = NewLogEntries()
            let now = monotonicNanoseconds()
            for (prefix, route) in changes[start..<min(changes.count, start + Self.toldAtOnce)] {
                _ = node.agent.state.learn(RouteKey(prefix, port: port), route, now: now, newEntries: &newEntries)
            }
            // Send a few changes to all peers at once. Many, such as a full table, are replicated in the background.
            let isFew = changes.count <= Self.toldAtOnce
            node.flowState.replication.replicate(newEntries, first: isFew ? node.flowState.peers : [], now: now)
        }
    }

    /// The routes of an uplink in the replicated state, whichever host reported them. Withdrawn routes are left out.
    private func known(_ port: Wire.Tag) -> [Prefix: UplinkRoute] {
        guard let node else { return [:] }
        return Dictionary(
            node.agent.state.allRoutes.lazy.filter { $0.key.port == port && !$0.route.gateways.isEmpty }
                .map { ($0.key.prefix, $0.route) },
            uniquingKeysWith: { a, _ in a })
    }

    private func withdraw(_ path: PortPath) {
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
            try? await Task.sleep(for: isIdle ? Self.pauseWithoutDaemons : Self.interval)
            guard let node else { return }
            // Routes of an uplink without a daemon are leftovers of an earlier run that other hosts still replicate.
            if ContinuousClock.now - looked > Self.idleInterval {
                looked = .now
                worker.add { [self] in for path in running.withLock({ $0.idle }) { withdraw(path) } }
            }
            if running.withLock({ $0.daemons.isEmpty }) { continue }
            let fit = assess(node)
            if fit != last { follow() }
            last = fit
        }
    }

    /// Checks how this host is connected. Returns for each uplink whether it announces. A host without tunnels counts as connected: it is
    /// the only one.
    private func assess(_ node: Node) -> [PortPath: Bool] {
        let now = monotonicNanoseconds()
        let tunnels = node.agent.tunnels()
        let isIsolated = !tunnels.isEmpty && !tunnels.contains { $0.state == .up }
        let isLeaderless = node.replica.agreement.leader == nil
        let topology = node.replica.state.topology
        return running.withLock { running in
            running.policy.update(isIsolated: isIsolated, isLeaderless: isLeaderless, now: now)
            return Dictionary(
                uniqueKeysWithValues: running.daemons.keys.map { path in
                    let speaker = topology.routers[path.device]?.bgp
                    return (path, speaker.map { running.policy.announces($0, now: now) } ?? false)
                })
        }
    }

    private func announce(_ topology: Topology, _ node: Node) {
        let (daemons, policy) = running.withLock { ($0.daemons, $0.policy) }
        let now = monotonicNanoseconds()
        var announced: [DevicePath: Set<Prefix>] = [:]
        for (path, daemon) in daemons {
            guard let router = topology.routers[path.device], let speaker = router.bgp else {
                daemon.announce([])
                continue
            }
            guard policy.announces(speaker, now: now) else {
                daemon.announce([])
                continue
            }
            let all = announced[router.path] ?? topology.announced(by: router, on: node.name)
            announced[router.path] = all
            daemon.announce(all)
        }
    }

    // MARK: - Reports

    /// Status of the uplinks of this host, of EVPN and of the underlay's routing.
    func uplinks() async -> [UplinkAnswer] {
        await withCheckedContinuation { continuation in
            asker.add { [self] in continuation.resume(returning: ask()) }
        }
    }

    private static func answer(_ peer: PeerStatus) -> UplinkAnswer.Peer {
        .init(
            address: peer.address, system: peer.system, state: peer.state,
            sinceMilliseconds: peer.since.map { UInt64(max(0, $0)) * 1000 }, received: peer.received,
            accepted: peer.accepted, announced: peer.announced, liveness: peer.liveness, problem: peer.problem)
    }

    private func ask() -> [UplinkAnswer] {
        let (daemons, problems) = running.withLock { ($0.daemons, $0.problems) }
        var list = daemons.map { path, daemon in
            let status = daemon.status()
            return UplinkAnswer(
                port: path.description, isRunning: status.isRunning, failures: status.failures, routes: status.routes,
                announced: status.announced.map(\.description), problem: status.problem,
                peers: status.peers.map(Self.answer))
        }
        list += problems.map {
            UplinkAnswer(
                port: $0.key.description, isRunning: false, failures: 0, routes: 0, announced: [], problem: $0.value,
                peers: [])
        }
        if let evpn = node?.evpn() {
            list.append(
                UplinkAnswer(
                    port: UplinkAnswer.evpn, isRunning: evpn.isRunning, failures: evpn.failures,
                    routes: evpn.peers.map(\.accepted).reduce(0, +), announced: [], problem: evpn.problem,
                    peers: evpn.peers.map(Self.answer)))
        }
        if let underlay = node?.underlay?.status() {
            list.append(
                UplinkAnswer(
                    port: UplinkAnswer.underlay, isRunning: underlay.isRunning, failures: underlay.failures,
                    routes: underlay.peers.map(\.accepted).reduce(0, +),
                    announced: underlay.announced.map(\.description), problem: underlay.problem,
                    peers: underlay.peers.map(Self.answer)))
        }
        return list.sorted { $0.port < $1.port }
    }
}

extension UplinkPlan {
    /// Whether the daemon of another plan can take over this plan without a new namespace.
    fileprivate func isSameNamespace(as other: UplinkPlan) -> Bool {
        mac == other.mac && addresses == other.addresses && interface == other.interface
            && uplink.daemon == other.uplink.daemon
    }
}
