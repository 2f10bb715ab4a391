// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Consensus
import Controllers
import Gateway
import HostSide
import HostStack
import Linux
import Log
import Netlink
import Store
import Synchronization
import Topology
import Wire

/// Attracts the traffic of VIPs with `announce` to this host, and serves their health ports.
///
/// `VIPReadiness` and `VIPCandidacy` tell what the host could serve, `VIPElection` compares that with the other hosts' claims,
/// and ``VIPAnnouncer`` acts on the result.
final class VIPService: NodeService {
    private struct Progress {
        var readiness: VIPReadiness
        var announcer: VIPAnnouncer
        var election: VIPElection
        let started = monotonicNanoseconds()
        var liveness = VIPLiveness()
        var candidacy = VIPCandidacy()
        var input = VIPElection.Input()
        var routers: Set<DevicePath> = []
        /// What the candidacy follows from, besides the readiness.
        var basis = (accepted: Set<IPAddress>(), speakers: [DevicePath: HostBGP](), state: HostState())
        var downAddresses: Set<IPAddress> = []
        var hasDecided = false
        var failures: (ports: [Alarm], announcements: [Alarm]) = ([], [])
    }

    /// The time that a starting node waits for the others' claims before it resumes its announcements.
    private static let startNanoseconds: UInt64 = 1_000_000_000
    private static let period = Duration.milliseconds(200)
    private static let handOverTimeout = Duration.seconds(3)
    private static let passesPerRetry: UInt64 = 10

    private let replica: Replica
    private let agent: Agent
    private let peers: PeerMonitor
    private let host: HostService
    private let configuration: NodeConfiguration
    private let exchange: VIPClaimExchange
    /// Both exist only while the cluster has such VIPs.
    private let worker = Mutex<SerialThread?>(nil)
    private let progress = Mutex<Progress?>(nil)
    private let earlierDaemon: Mutex<Descriptor?>
    /// The last election's claims by host.
    private let announcements = Mutex<[String: [IPAddress: VIPClaim]]>([:])
    /// The addresses that this host announces, and whether another host would take each from a drained one.
    private let announced = Mutex<[IPAddress: Bool]>([:])
    private let isShuttingDown = Atomic(false)

    init(
        replica: Replica, agent: Agent, rpc: PeerClient, peers: PeerMonitor, host: HostService,
        configuration: NodeConfiguration
    ) {
        (self.replica, self.agent, self.peers, self.host) = (replica, agent, peers, host)
        (self.configuration, exchange) = (configuration, VIPClaimExchange(rpc: rpc))
        earlierDaemon = Mutex(HostBGPDaemon.holdEarlier(directory: configuration.uplinkFiles))
    }

    var controllers: [Controller] {
        [
            Controller("vips", on: [.publishedVIPsChanged, .peerViewChanged]) { [self] pass in
                // The keeper's own grace covers the first election.
                earlierDaemon.withLock { $0 = nil }
                let known = worker.withLock { $0 }
                if known == nil, agent.topology.vips.announced.isEmpty { return }
                let thread = try known ?? SerialThread("sel-vips")
                worker.withLock { $0 = thread }
                let retries = pass.number % Self.passesPerRetry == 0
                if try await thread.run({ [self] in step(retries: retries) }) {
                    pass.period = Self.period
                } else {
                    stop()
                }
            }.with(cooldown: .proportional)
        ]
    }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.vipClaims) { [exchange] message, node in exchange.receive(message, from: node) }
    }

    /// A node that restarts keeps its addresses. One whose host shuts down waits until other hosts announce them.
    func handOver() async {
        guard announced.withLock({ $0.values.contains(true) }),
            (try? await worker.withLock({ $0 })?.run { HostTool.isSystemStopping() }) == true
        else { return }
        Log.gateway.info("the system is shutting down: handing VIPs over to other hosts")
        isShuttingDown.store(true, ordering: .relaxed)
        let deadline = ContinuousClock.now + Self.handOverTimeout
        while announced.withLock({ $0.values.contains(true) }), .now < deadline {
            try? await Task.sleep(for: .milliseconds(50))
        }
    }

    var roles: [HostRoles.Role] {
        announced.withLock { $0 }.sorted { $0.key < $1.key }.map { .init(kind: "vip", name: "\($0)", canMove: $1) }
    }

    func stop() {
        announced.withLock { $0 = [:] }
        worker.withLock { $0.take() }?.finish()
        progress.withLock { $0.take() }?.announcer.stop()
    }

    func announcers(of address: IPAddress, byBGP: Bool) -> [String] {
        let claims = announcements.withLock { $0.compactMapValues { $0[address] } }
        let best = claims.values.map(\.rank).max()
        return claims.filter { byBGP ? $0.value.rank == best : $0.value.hold != .free }.keys.sorted()
    }

    func daemonStatus() async -> DaemonStatus? {
        try? await worker.withLock { $0 }?.run { [self] in progress.withLock { $0?.announcer.daemon }?.status() }
    }

    /// Returns whether anything is left to do.
    private func step(retries: Bool) -> Bool {
        progress.withLock { stored in
            var progress = stored.take() ?? begin()
            defer { stored = progress }
            let topology = agent.topology
            let hasChanged = assess(topology, &progress, retries: retries)
            let isKnown = elect(&progress, isDue: hasChanged || retries && !progress.failures.announcements.isEmpty)
            var alarms = progress.failures.ports + progress.failures.announcements
            alarms += progress.candidacy.issues.map { Alarm(.vip, about: $0.subject, $0.cause, remedy: $0.remedy) }
            if let problem = progress.announcer.daemon?.problem {
                alarms.append(Alarm(.vip, about: "bgp", "hostBgp: \(problem)", remedy: "see selvage bgp status"))
            }
            if progress.readiness.omitted > 0 {
                let cause =
                    """
                    \(progress.readiness.omitted) VIP addresses aren't announced: the limit is \
                    \(VIPReadiness.maxAddresses)
                    """
                alarms.append(Alarm(.vip, about: "limit", cause, remedy: "let VIPs share addresses"))
            }
            replica.alarms.set(.vip, alarms)
            return !topology.vips.announced.isEmpty || !isKnown
        }
    }

    private func begin() -> Progress {
        let announcer = VIPAnnouncer(host: agent.host, configuration: configuration)
        return Progress(
            readiness: VIPReadiness(host: agent.host), announcer: announcer,
            election: VIPElection(host: agent.host, held: announcer.held))
    }

    /// Updates health ports and candidacy. Returns whether the candidacy may have changed.
    private func assess(_ topology: Topology, _ progress: inout Progress, retries: Bool) -> Bool {
        let down = retries ? agent.addresses(of: agent.downPorts) : progress.downAddresses
        let hasChanged = progress.readiness.update(topology, rereadsAll: down != progress.downAddresses) {
            agent.works($0, in: $1, behind: $2, lost: [])
                && (!down.contains($0.address) || agent.downPort(of: $0, behind: $2) == nil)
        }
        progress.downAddresses = down
        if hasChanged { progress.routers = Set(progress.readiness.offers.values.map(\.router)) }
        if hasChanged || retries && !progress.failures.ports.isEmpty {
            progress.failures.ports = progress.announcer.serve(
                topology.forwards(agent.host) ? progress.readiness.endpoints : [:], reserved: host.ownPorts.map(\.port))
        }
        var basis = progress.basis
        basis.speakers = progress.routers.reduce(into: [:]) { $0[$1] = topology.routers[$1]?.hostBGP }
        if let (plan, outcome) = host.lastRound {
            basis.state = plan.environment.state
            // After a failure, the earlier rules are still in force.
            basis.accepted = outcome.failure == nil ? plan.announceable : basis.accepted.intersection(plan.announceable)
        }
        defer { progress.basis = basis }
        guard hasChanged || basis != progress.basis else { return false }
        progress.candidacy = VIPCandidacy(
            progress.readiness.offers, accepted: basis.accepted, speakers: basis.speakers, state: basis.state)
        progress.input.onLAN = Set(progress.candidacy.links.keys)
        return true
    }

    /// Returns whether the other hosts know the result.
    private func elect(_ progress: inout Progress, isDue: Bool) -> Bool {
        let (view, now, lostBefore) = (peers.view, monotonicNanoseconds(), progress.liveness.lost)
        progress.liveness.update(view, now: now)
        let lost = progress.liveness.lost
        let live = replica.state.nodes.values.filter { $0.id != replica.id && !lost.contains($0.name) }
        let ids = Set(live.map(\.id))
        guard progress.hasDecided || exchange.synchronize(with: ids) || now - progress.started > Self.startNanoseconds
        else { return false }
        // The last run's rules still work, and BIRD still has its routes.
        guard progress.hasDecided || host.hasSucceeded || now - progress.started > 3 * Self.startNanoseconds else {
            return false
        }
        progress.hasDecided = true
        let claims = exchange.claims
        progress.input.ranks = progress.liveness.lacksTunnels ? [:] : progress.candidacy.ranks
        if agent.topology.isDrained(agent.host) || isShuttingDown.load(ordering: .relaxed) {
            progress.input.ranks = progress.input.ranks.mapValues(VIPClaim.drained)
        }
        progress.input.others = live.reduce(into: [:]) { $0[$1.name] = claims[$1.id] }
        progress.input.isIncomplete =
            progress.input.others.count < live.count && now - progress.started < VIPLiveness.restartGrace
        let leader = replica.agreement.leader.flatMap { replica.state.nodes[$0]?.name }
        progress.input.mayBeCutOff =
            progress.input.others.count < view.peers.count && progress.liveness.mayLackMajority(view, leader: leader)
        progress.input.answered = progress.announcer.answered
        // After a partition, the larger side keeps its addresses.
        let hasReturned = !lostBefore.isSubset(of: lost) && 2 * lostBefore.count <= view.peers.count + 1
        if progress.election.update(progress.input, now: now) || isDue || hasReturned {
            exchange.publish(progress.election.claims)
            let all = progress.input.others.merging([agent.host: progress.election.claims]) { $1 }
            announcements.withLock { $0 = all }
            progress.failures.announcements =
                progress.announcer.announceOnLAN(
                    progress.election, links: progress.candidacy.links, renewsAll: hasReturned)
                + progress.announcer.announce(progress.election.routed, by: progress.candidacy.bgp)
            noteAnnounced(progress)
        }
        return exchange.synchronize(with: ids)
    }

    private func noteAnnounced(_ progress: Progress) {
        var canMove: [IPAddress: Bool] = [:]
        for address in progress.election.held.union(progress.election.routed) {
            let own = VIPClaim.drained(progress.input.ranks[address] ?? 0)
            canMove[address] = progress.input.others.values.contains { $0[address]?.rank ?? 0 > own }
        }
        announced.withLock { $0 = canMove }
    }
}
