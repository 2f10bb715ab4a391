// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Answers
import Consensus
import Datapath
import Fabric
import FlowState
import Founding
import Gateway
import Gossip
import HashTreeCollections
import Linux
import Netlink
import Store
import Synchronization
import Topology
import Wire

/// Runs a routing daemon for each uplink that the topology binds to this host, and replicates learned routes to all
/// hosts. ``AnnouncementPolicy`` decides when an uplink steps back for others.
final class GatewayService: NodeService {
    private let context: NodeContext
    private let flowState: StateService
    private let vxlan: VXLANService
    private let peers: PeerWatch
    private let worker: SerialThread
    private let updates: PacedJob
    /// Queries the daemons' status, which may block.
    private let asker: SerialThread
    private struct Running {
        var daemons: [PortPath: UplinkDaemon] = [:]
        var problems: [PortPath: String] = [:]
        var policies: [PortPath: AnnouncementPolicy] = [:]
        var omissions = Omissions()
        /// See ``UplinkVoice/explanation``.
        var explanations: [PortPath: String] = [:]
        /// Uplinks without an established session, and when the daemons were asked. `nil` before the first time.
        var sessionless: (uplinks: Set<PortPath>, since: ContinuousClock.Instant)?
        var isAskingSessions = false
        var hasStopped = false
        /// Uplinks of this host without a daemon: their interface is missing, or they are disabled.
        var idle: Set<PortPath> = []
    }
    private let running = Mutex(Running())

    private static let (interval, pauseWithoutDaemons) = (Duration.milliseconds(50), Duration.seconds(1))
    /// Interval at which leftover routes of idle uplinks are withdrawn.
    private static let idleInterval = Duration.seconds(5)
    /// Interval at which members of pools and interfaces of machines are looked at.
    private static let omissionsInterval = Duration.milliseconds(500)
    /// Time for which the known state of sessions counts.
    private static let sessionsLifetime = Duration.seconds(5)
    /// Route changes that are replicated in one step, at most.
    private static let routesAtOnce = 256

    init(_ context: NodeContext, _ flowState: StateService, _ vxlan: VXLANService, _ peers: PeerWatch)
        throws
    {
        self.context = context
        self.flowState = flowState
        self.vxlan = vxlan
        self.peers = peers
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
        case .peerViewChanged: if assess() { follow() }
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
                wanted[path] = lastResort(plan, topology) ?? plan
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
        // New uplinks have no decision yet. A changed decision may need another plan.
        if assess() { follow() }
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
                plan, directory: context.configuration.uplinkFiles,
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
        let links = DroppedErrors.attempt("carriers of uplinks aren't checked") { try RouteNetlink().links() }
        guard let links else { return }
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

    /// Checks what this host may announce, and updates the daemons when that changes.
    func run() async {
        var looked = ContinuousClock.now
        var surveyed = ContinuousClock.now
        while !Task.isCancelled {
            let isIdle = running.withLock { $0.daemons.isEmpty }
            await Beat.next(isIdle ? Self.pauseWithoutDaemons : Self.interval)
            // Routes of an uplink without a daemon are leftovers of an earlier run that other hosts still replicate.
            if ContinuousClock.now - looked > Self.idleInterval {
                looked = .now
                worker.add { [self] in for path in running.withLock({ $0.idle }) { withdrawRoutes(of: path) } }
            }
            if running.withLock({ $0.daemons.isEmpty }) { continue }
            if assess() { follow() }
            if ContinuousClock.now - surveyed > Self.omissionsInterval, worker.backlog == 0 {
                surveyed = .now
                worker.add { [self] in
                    if omissions(context.replica.state.topology) != running.withLock({ $0.omissions }) { follow() }
                }
            }
        }
    }

    /// Has the policies decide anew. Returns whether a decision changed.
    private func assess() -> Bool {
        let topology = context.replica.state.topology
        return running.withLock { running in
            // Read both under the lock, so that a policy never gets an older view after a newer one.
            let view = peers.view
            let now = monotonicNanoseconds()
            let before = running.policies
            running.policies = [:]
            for path in running.daemons.keys {
                guard let speaker = topology.routers[path.device]?.bgp else { continue }
                var policy = before[path] ?? AnnouncementPolicy()
                policy.update(
                    view, rivals: AnnouncementPolicy.rivals(of: path, in: topology), speaker, now: now)
                running.policies[path] = policy
            }
            return running.policies.contains { path, policy in
                policy.stance != before[path]?.stance || policy.isStale != before[path]?.isStale
            }
        }
    }

    /// The plan of an uplink that is or will be a last resort; `nil` for other uplinks.
    private func lastResort(_ plan: UplinkPlan, _ topology: Topology) -> UplinkPlan? {
        guard let reason = running.withLock({ $0.policies[plan.path]?.stance.reason }), !reason.isConfirmed else {
            return nil
        }
        let uplinks = topology.uplinks(of: plan.path.device)
        return plan.lastResort(behind: reason.rivals.flatMap { uplinks[$0] ?? [] }.compactMap(\.uplink))
    }

    private func omissions(_ topology: Topology) -> Omissions {
        var omissions = Omissions()
        let routers = Set(running.withLock { $0.daemons.keys.map(\.device) })
        let announcements = routers.flatMap { topology.routers[$0]?.bgp?.announced ?? [] }
        guard announcements.contains(where: { $0.form != .whole }) else { return omissions }
        let agent = context.agent
        omissions.unbound = agent.unboundPorts
        // Other hosts may still forward without their nodes, and nobody else would announce their machines.
        omissions.apart = peers.view.apart.intersection(routers.flatMap { topology.uplinks(of: $0).keys })
        for router in topology.routers.values where !router.translation.virtual.isEmpty {
            let addresses = topology.unservedAddresses(of: router) { [lost = omissions.apart] pool, member in
                agent.works(member, in: pool, behind: router.path, lost: lost)
            }
            if !addresses.isEmpty { omissions.unserved[router.path] = addresses }
        }
        return omissions
    }

    private func announce(_ topology: Topology) {
        let (daemons, policies) = running.withLock { ($0.daemons, $0.policies) }
        let omissions = omissions(topology)
        var voices: [PortPath: UplinkVoice] = [:]
        for (path, uplinks) in Dictionary(grouping: daemons.values, by: \.plan.path.device) {
            guard let router = topology.routers[path] else { continue }
            let all = topology.announced(by: router, on: context.name)
            let rest =
                omissions == Omissions() ? all : topology.announced(by: router, on: context.name, omitting: omissions)
            for daemon in uplinks {
                let plan = daemon.plan
                let voice = UplinkVoice(
                    plan, policies[plan.path] ?? AnnouncementPolicy(),
                    own: topology.floating(behind: router, on: context.name, except: omissions.unbound),
                    announced: { $0 ? rest : all })
                daemon.announce(voice.prefixes)
                voices[plan.path] = voice
            }
        }
        let before = running.withLock { running in
            running.omissions = omissions
            defer { running.explanations = voices.compactMapValues(\.explanation) }
            return running.explanations
        }
        context.alarms.set(.withdrawn, voices.values.compactMap(\.alarm))
        for (path, voice) in voices where voice.alarm == nil && policies[path]?.stance != .starting {
            if let text = voice.explanation, text != before[path] { context.say("uplink \(path): \(text)") }
        }
    }

    /// The answer to a node that considers stepping back for this host. It never waits for a daemon: sessions count as
    /// established until the daemons have answered, and the node asks again soon.
    func standing(for node: NodeID) -> Standing {
        let name = context.replica.withState { $0.nodes[node]?.name }
        let uplinks = running.withLock { running in
            if !running.isAskingSessions, !running.daemons.isEmpty {
                running.isAskingSessions = true
                asker.add { [self] in askSessions() }
            }
            let known = running.sessionless.flatMap { .now - $0.since < Self.sessionsLifetime ? $0.uplinks : nil }
            return running.daemons.filter { path, daemon in
                running.policies[path]?.stance == .announcing && daemon.hasCarrier && known?.contains(path) != true
            }
        }
        return Standing(
            hasLeader: context.replica.agreement.leader != nil,
            hasTunnel: context.agent.tunnels().contains { $0.state == .up && $0.host != name },
            uplinks: Set(uplinks.keys.map(\.description)))
    }

    private func askSessions() {
        let sessionless = running.withLock { $0.daemons }.filter { _, daemon in
            let status = daemon.status()
            // The sessions of a snippet aren't known.
            return !status.isRunning || !status.peers.isEmpty && !status.peers.contains { $0.state == "established" }
        }
        running.withLock { running in
            running.sessionless = (Set(sessionless.keys), .now)
            running.isAskingSessions = false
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
                for (path, text) in running.withLock({ $0.explanations }) { all[path.description]?.withheld = text }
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
