// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Answers
import Consensus
import Controllers
import Datapath
import Fabric
import FlowState
import Founding
import Gateway
import Gossip
import HashTreeCollections
import Linux
import Log
import Netlink
import Store
import Synchronization
import Topology
import Wire

/// Runs a routing daemon for each uplink that the topology binds to this host, and replicates learned routes to all
/// hosts. ``AnnouncementPolicy`` decides when an uplink steps back for others.
final class GatewayService: NodeService {
    private let replica: Replica
    private let agent: Agent
    private let runtime: ControllerRuntime
    private let hostThread: SerialThread
    private let flowState: FlowStateService
    private let vxlan: VXLANService
    private let peers: PeerMonitor
    private let underlay: UnderlayDaemon?
    private let files: String
    private let worker: SerialThread
    /// Queries the daemons' status, which may block.
    private let asker: SerialThread
    private struct Running {
        var daemons: [PortPath: UplinkDaemon] = [:]
        var problems: [PortPath: String] = [:]
        var policies: [PortPath: AnnouncementPolicy] = [:]
        var omissions = Omissions()
        /// See ``RouteAdvertisement/explanation``.
        var explanations: [PortPath: String] = [:]
        var sessions = SessionWatch()
        /// Whether this host's routes are marked as stale, so that other hosts prefer their own.
        var isDrained = false
        /// Uplinks of this host without a daemon: their interface is missing, or they are disabled.
        var idle: Set<PortPath> = []
        /// Uplinks of unreachable hosts, and the number of consecutive checks that found them so.
        var lostChecks: [PortPath: Int] = [:]
        /// When another gateway was last unreachable. It may have marked this host's routes as stale.
        var lastApart: ContinuousClock.Instant?
    }
    private let running = Mutex(Running())

    private static let outdated = Trigger("uplinks")
    /// Route changes that are replicated in one step, at most.
    private static let routesAtOnce = 256

    init(
        replica: Replica, agent: Agent, runtime: ControllerRuntime, hostThread: SerialThread,
        flowState: FlowStateService, vxlan: VXLANService, peers: PeerMonitor, underlay: UnderlayDaemon?, files: String
    ) throws {
        (self.replica, self.agent, self.runtime) = (replica, agent, runtime)
        (self.hostThread, self.flowState, self.vxlan) = (hostThread, flowState, vxlan)
        (self.peers, self.underlay, self.files) = (peers, underlay, files)
        worker = try SerialThread("sel-gateway")
        asker = try SerialThread("sel-uplinks")
    }

    // MARK: - Daemons

    var controllers: [Controller] {
        [
            Controller("uplinks", on: [.topologyChanged, Self.outdated], thread: worker) { [self] _ in
                update(replica.state.topology)
            }.with(cooldown: .proportional),
            // Not on `worker`, which may be waiting for a daemon.
            Controller("uplink-carriers", on: [.linksChanged], thread: hostThread) { [self] _ in look() },
            Controller("uplink-failover", on: [.peerViewChanged, Self.outdated]) { [self] pass in
                if assess() { follow() }
                if running.withLock({ !$0.daemons.isEmpty }) { pass.period = .milliseconds(50) }
            },
            // No event reports which pool members and workloads are reachable.
            Controller("uplink-prefixes", on: [Self.outdated], thread: worker) { [self] pass in
                if running.withLock({ $0.daemons.isEmpty }) { return }
                (pass.period, pass.cooldown) = (.milliseconds(500), .fixed(.milliseconds(250)))
                if omissions(replica.state.topology) != running.withLock({ $0.omissions }) { follow() }
            },
            // Routes of an uplink without a daemon are leftovers of an earlier run that other hosts still replicate.
            Controller("stale-routes", every: .seconds(5), thread: worker) { [self] _ in
                for path in running.withLock({ $0.idle }) { withdrawRoutes(of: path) }
                renewRoutesAfterPartition()
            }.with(initialDelay: .seconds(5)),
            Controller("bgp-sessions", every: .seconds(1), thread: asker) { [self] _ in checkSessions() },
            Controller("lost-uplinks", every: .seconds(1), thread: worker) { [self] _ in markLostUplinks() },
        ]
    }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.standing) { [self] _, node in standing(for: node) }
    }

    private func follow() { runtime.fire(Self.outdated) }

    /// Stops all daemons, and waits until they have ended.
    func withdraw() {
        worker.add { [self] in
            let all = running.withLock { running in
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

    func stop() { asker.finish() }

    private func update(_ topology: Topology) {
        var wanted: [PortPath: UplinkPlan] = [:]
        var idle: Set<PortPath> = []
        for path in topology.ports.uplinks {
            guard let port = topology.ports[path], case .exterior(agent.host, let interface) = port.attachment else {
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
            if case .exterior(let host, _)? = topology.ports[path]?.attachment, host != agent.host { continue }
            if wanted[path] == nil { withdrawRoutes(of: path) }
        }
        let uplinks = idle
        running.withLock { $0.idle = uplinks }
        for (path, plan) in wanted {
            if let daemon = running.withLock({ $0.daemons[path] }) { daemon.set(plan) } else { start(plan) }
        }
        followDrain(topology)
        // New uplinks have no decision yet. A changed decision may need another plan.
        if assess() { follow() }
        announce(topology)
        let problem = running.withLock { $0.problems }.min { $0.key < $1.key }
        replica.alarms.set(
            .uplinks,
            problem.map {
                Alarm(.uplinks, "uplink \($0.key) has no routing daemon: \($0.value)", remedy: "see selvage bgp status")
            })
    }

    private func start(_ plan: UplinkPlan) {
        let path = plan.path
        let port = Wire.Tag.port(path)
        do {
            let daemon = try UplinkDaemon(
                plan, directory: files,
                // The kernel datapath forwards without the node, so neighbors should keep their routes.
                relaysShutdown: agent.datapath.kind == .userspace,
                known: { [weak self] in self?.known(port) ?? [:] },
                report: { [weak self] in self?.report($0, port) })
            running.withLock { ($0.daemons[path], $0.problems[path]) = (daemon, nil) }
            look()
            follow()
        } catch {
            running.withLock { $0.problems[path] = "\(error)" }
        }
    }

    /// Passes carriers and MTUs of interfaces to the daemons, and starts daemons whose interface appeared.
    private func look() {
        if replica.withState({ $0.topology.ports.uplinks.isEmpty }) { return }
        let links = DroppedErrors.attempt("can't check the uplinks' link state") { try LinkCache.links() }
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
        let uplinks = replica.state.topology.ports.uplinks
        let isMissing = uplinks.contains { path in
            guard daemons[path] == nil,
                case .exterior(agent.host, let interface)? = replica.state.topology.ports[path]?.attachment
            else { return false }
            return flags[interface] != nil
        }
        if isMissing { follow() }
    }

    // MARK: - Routes

    /// Stale routes are used only where there are no others.
    private func followDrain(_ topology: Topology) {
        let isDrained = topology.isDrained(agent.host)
        let daemons = running.withLock { exchange(&$0.isDrained, with: isDrained) == isDrained ? [:] : $0.daemons }
        for (path, daemon) in daemons {
            if isDrained { markStale(path) } else { daemon.renewRoutes() }
        }
    }

    private func markStale(_ path: PortPath) {
        let port = Wire.Tag.port(path)
        report(known(port).filter { $0.value != $0.value.stale }.map { ($0.key, $0.value.stale) }, port)
    }

    private func report(_ reported: [(prefix: Prefix, route: UplinkRoute)], _ port: Wire.Tag) {
        let isDrained = replica.withState { $0.topology.isDrained(agent.host) }
        let changes = reported.map { ($0, isDrained && !$1.gateways.isEmpty ? $1.stale : $1) }
        for start in stride(from: 0, to: changes.count, by: Self.routesAtOnce) {
            var newEntries = NewLogEntries()
            let now = monotonicNanoseconds()
            for (prefix, route) in changes[start..<min(changes.count, start + Self.routesAtOnce)] {
                _ = agent.state.learn(RouteKey(prefix, port: port), route, now: now, newEntries: &newEntries)
            }
            // Send a few changes to all peers at once. Many, such as a full table, are replicated in the background.
            let isFew = changes.count <= Self.routesAtOnce
            flowState.replicate(newEntries, isUrgent: isFew, now: now)
        }
    }

    /// The routes of an uplink in the replicated state, whichever host reported them. Withdrawn routes are left out.
    private func known(_ port: Wire.Tag) -> [Prefix: UplinkRoute] {
        Dictionary(
            agent.state.allRoutes.lazy.filter { $0.key.port == port && !$0.route.gateways.isEmpty }
                .map { ($0.key.prefix, $0.route) },
            uniquingKeysWith: { a, _ in a })
    }

    /// Marks the routes of unreachable hosts' uplinks as stale. A host that boots has its tunnels before its uplinks work, and
    /// its routes from before the crash would attract traffic at once.
    private func markLostUplinks() {
        let topology = replica.state.topology
        // Only hosts with a routing daemon report, and an isolated host can't judge the others.
        let mayJudge =
            running.withLock { !$0.daemons.isEmpty } && replica.agreement.leader != nil
            && agent.tunnels().contains { $0.state == .up }
        let lost = topology.ports.uplinks.filter { path in
            topology.ports[path]?.host.map { $0 != agent.host && !agent.canReach(host: $0) } == true
        }
        let checks = running.withLock { running in
            if !lost.isEmpty { running.lastApart = .now }
            let before = running.lostChecks
            running.lostChecks = [:]
            for path in lost where mayJudge { running.lostChecks[path] = before[path, default: 0] + 1 }
            return running.lostChecks
        }
        // The second check, so that a short flap changes no route.
        for (path, count) in checks where count == 2 { markStale(path) }
    }

    /// Reports routes again that another gateway has marked as stale, although this host kept them.
    private func renewRoutesAfterPartition() {
        let daemons = running.withLock { running in
            !running.isDrained && running.lastApart.map { .now - $0 < .seconds(60) } == true ? running.daemons : [:]
        }
        for (path, daemon) in daemons where known(.port(path)).values.contains(where: { $0 == $0.stale }) {
            daemon.renewRoutes()
        }
    }

    private func withdrawRoutes(of path: PortPath) {
        let port = Wire.Tag.port(path)
        let all = known(port)
        if !all.isEmpty { report(all.map { ($0.key, .withdrawn) }, port) }
    }

    // MARK: - Announcing

    /// Has the policies decide anew. Returns whether a decision changed.
    private func assess() -> Bool {
        let topology = replica.state.topology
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
                    view, rivals: AnnouncementPolicy.rivals(of: path, in: topology), speaker,
                    isDrained: topology.isDrained(agent.host), now: now)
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
        omissions.unbound = agent.unboundPorts
        // Other hosts may still forward without their nodes, and nobody else would announce their machines.
        omissions.apart = peers.view.apart.intersection(routers.flatMap { topology.uplinks(of: $0).keys })
        let current = agent.withCurrentMembers(topology)
        for router in topology.routers.values where !router.translation.virtual.isEmpty {
            let addresses = current.unservedAddresses(of: router) { [lost = omissions.apart] pool, member in
                (member.isLocal(on: agent.host) || pool.locality != .require)
                    && agent.works(member, in: pool, behind: router.path, lost: lost)
            }
            if !addresses.isEmpty { omissions.unserved[router.path] = addresses }
        }
        return omissions
    }

    private func announce(_ topology: Topology) {
        let (daemons, policies) = running.withLock { ($0.daemons, $0.policies) }
        let omissions = omissions(topology)
        var advertisements: [PortPath: RouteAdvertisement] = [:]
        for (path, uplinks) in Dictionary(grouping: daemons.values, by: \.plan.path.device) {
            guard let router = topology.routers[path] else { continue }
            let all = topology.announced(by: router, on: agent.host)
            let rest =
                omissions == Omissions() ? all : topology.announced(by: router, on: agent.host, omitting: omissions)
            for daemon in uplinks {
                let plan = daemon.plan
                let advertisement = RouteAdvertisement(
                    plan, policies[plan.path] ?? AnnouncementPolicy(),
                    own: topology.floating(behind: router, on: agent.host, except: omissions.unbound),
                    announced: { $0 ? rest : all })
                daemon.announce(advertisement.prefixes)
                advertisements[plan.path] = advertisement
            }
        }
        let before = running.withLock { running in
            running.omissions = omissions
            defer { running.explanations = advertisements.compactMapValues(\.explanation) }
            return running.explanations
        }
        replica.alarms.set(.withdrawn, advertisements.values.compactMap(\.alarm))
        for (path, advertisement) in advertisements
        where advertisement.alarm == nil && policies[path]?.stance != .starting {
            if let text = advertisement.explanation, text != before[path] {
                Log.gateway.info("uplink: \(text)", metadata: path.logFields())
            }
        }
    }

    /// The answer to a node that considers withdrawing its routes in favor of this host. It never waits for a daemon.
    private func standing(for node: NodeID) -> Standing {
        let name = replica.withState { $0.nodes[node]?.name }
        let uplinks = running.withLock { running in
            running.daemons.filter { path, daemon in
                running.policies[path]?.stance == .announcing && daemon.hasCarrier
                    && !running.sessions.sessionless.contains("\(path)")
            }
        }
        return Standing(
            hasLeader: replica.agreement.leader != nil,
            hasTunnel: agent.tunnels().contains { $0.state == .up && $0.host != name },
            uplinks: Set(uplinks.keys.map(\.description)))
    }

    private func checkSessions() {
        var statuses: [String: DaemonStatus] = [:]
        for (path, daemon) in running.withLock({ $0.daemons }) { statuses["\(path)"] = daemon.status() }
        statuses[UplinkAnswer.underlay] = underlay?.status()
        replica.alarms.set(.bgp, running.withLock { $0.sessions.update(statuses, now: monotonicNanoseconds()) })
    }

    // MARK: - Reports

    /// The uplinks that attract traffic.
    var roles: [HostRoles.Role] {
        let (topology, view) = (replica.state.topology, peers.view)
        let active = running.withLock { running in
            running.daemons.keys.filter { running.policies[$0]?.stance.reason?.isConfirmed != true }
        }
        return active.sorted().map { path in
            // Rivals are asked about their sessions only once this host is drained.
            let canMove = AnnouncementPolicy.rivals(of: path, in: topology).contains { name, rival in
                !rival.isDrained && view.peers[name]?.tunnel == .up
                    && view.peers[name]?.standing.map(rival.works) != false
            }
            return .init(kind: "uplink", name: "\(path)", canMove: canMove)
        }
    }

    /// Status of the uplinks of this host, of EVPN and of the underlay's routing.
    func daemons() async -> [String: DaemonStatus] {
        let all = try? await asker.run { [self] in
            let (daemons, problems) = running.withLock { ($0.daemons, $0.problems) }
            var all: [String: DaemonStatus] = [:]
            for (path, daemon) in daemons { all[path.description] = daemon.status() }
            for (path, text) in running.withLock({ $0.explanations }) { all[path.description]?.withheld = text }
            for (path, problem) in problems { all[path.description] = DaemonStatus(failure: problem) }
            all[UplinkAnswer.evpn] = vxlan.evpn()
            all[UplinkAnswer.underlay] = underlay?.status()
            return all
        }
        return all ?? [:]
    }
}

extension UplinkPlan {
    /// Whether the daemon of another plan can take over this plan without a new namespace.
    fileprivate func isSameNamespace(as other: UplinkPlan) -> Bool {
        mac == other.mac && addresses == other.addresses && interface == other.interface
            && uplink.daemon == other.uplink.daemon
    }
}
