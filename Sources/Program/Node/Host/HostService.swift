// SPDX-License-Identifier: Apache-2.0
import Agent
import Controllers
import Founding
import Glibc
import HostSide
import HostStack
import Linux
import Machines
import Netlink
import Store
import Synchronization
import Topology
import Wire

/// Keeps the host's own network as the topology needs it: attachments, egress links, shared NICs and published ports.
///
/// A round reads the host, makes a `HostPlan` if anything differs, and has `HostReconciler` apply it.
final class HostService: NodeService {
    private let replica: Replica
    private let agent: Agent
    private let runtime: ControllerRuntime
    private let hostThread: SerialThread
    private let others: OtherHosts
    private let identity: NodeDirectory.Identity
    private let switchesFile: String
    private struct Progress {
        var reconciler: HostReconciler?
        var desired: (revision: UInt64, generation: UInt64, value: DesiredHostState)?
        var verifier = HostVerifier()
        var servers = HostServers()
        var shares = TrackingShares()
        var damage = HostAlarms()
        var responders = ProviderResponders()
    }
    /// Only jobs of `worker` lock it.
    private let progress = Mutex(Progress())
    private let latest = Mutex<(plan: HostPlan, outcome: HostReconciler.Outcome)?>(nil)
    private let conflicts = Mutex<[HostConflict]>([])
    /// Waits for `nft`, which may hang.
    private let worker: SerialThread
    private let isStopping = Atomic(false)
    /// The revision of the topology that the last round had.
    private let handled = Atomic<UInt64>(0)
    private let succeeded = Atomic(false)
    private static let cpus = sysconf(Int32(_SC_NPROCESSORS_ONLN))
    private static let awaited = Trigger("host network")

    init(
        replica: Replica, agent: Agent, runtime: ControllerRuntime, hostThread: SerialThread, others: OtherHosts,
        identity: NodeDirectory.Identity, switchesFile: String
    ) throws {
        (self.replica, self.agent, self.runtime, self.hostThread) = (replica, agent, runtime, hostThread)
        (self.others, self.identity, self.switchesFile) = (others, identity, switchesFile)
        worker = try SerialThread("sel-network")
    }

    /// Services that listen on an attachment's address start after the node. So it waits for the first round, unless `nft` hangs.
    func start() throws {
        let waker = try Waker()
        worker.add { [self] in reconcile() }
        worker.add { waker.wake() }
        waker.wait(until: monotonicNanoseconds() + HostTool.slowSeconds * 1_000_000_000)
        guard let monitor = try? HostPolicyMonitor() else { return }
        _ = try NamedThread("sel-policy") { [self] in
            while !isStopping.load(ordering: .relaxed) {
                guard monitor.wait(milliseconds: 5000) else { continue }
                runtime.fire(Self.awaited)
                // Some programs change their rules all the time.
                usleep(200_000)
            }
        }
    }

    var controllers: [Controller] {
        [
            Controller("host-network", on: [Self.awaited, .publishedVIPsChanged], every: .seconds(1), thread: worker) {
                [self] _ in reconcile()
            }.with(initialDelay: .seconds(1)),
            Controller("host-probes", every: .seconds(1), thread: worker) { [self] pass in
                if !verify() { pass.cooldown = .fixed(.seconds(3)) }
            },
            Controller("saved-ruleset", every: .seconds(5), thread: worker) { [replica] _ in
                guard let (saved, breaksBoot) = SavedRuleset.check(), breaksBoot else {
                    return replica.alarms.clear(.host, about: "saved")
                }
                replica.alarms.raise(Alarm(.host, about: "saved", saved.cause, remedy: saved.remedy))
            },
            Controller("host-addresses", every: .seconds(2)) { [self] _ in await askForAddresses() },
        ]
    }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.exposure) { [self] _, _ in try await exposure() }
    }

    func withdraw() { isStopping.store(true, ordering: .relaxed) }

    func stop() {
        worker.add { [self] in progress.withLock { $0.responders.close() } }
        worker.finish()
    }

    private var hasEgress: Bool { replica.state.topology.routers.values.contains { $0.outside == .hosts } }

    private func askForAddresses() async {
        guard hasEgress || agent.needsHostAddresses else { return }
        await others.ask()
        // With host egress, each round passes them on.
        if !hasEgress { agent.hostAddresses.withLock { $0 = others.addresses } }
    }

    // MARK: - Requests

    var lastRound: (plan: HostPlan, outcome: HostReconciler.Outcome)? { latest.withLock { $0 } }

    /// Whether the last round has put the host's rules in force.
    var hasSucceeded: Bool { succeeded.load(ordering: .relaxed) }

    /// Runs a round now. Throws if it fails for a port.
    func update(for port: Port?) async throws {
        if hasEgress, !others.areKnown { await others.ask() }
        try await worker.run { [self] in
            if isStopping.load(ordering: .relaxed) { throw StoreRefusal.stopped("it is shutting down") }
            try round()
            guard let port, let (plan, outcome) = latest.withLock({ $0 }) else { return }
            if let own = plan.issues.first(where: {
                $0.isRefusal && ["\(port.path)", port.interface].contains($0.subject)
            }) {
                throw MachineError(.inUse, agent.host, own.cause, own.remedy)
            }
            if let failure = outcome.failures[port.interface ?? ""] ?? outcome.failure {
                throw MachineError(.invalid, agent.host, printable(failure, limit: 400), "fix the cause, and try again")
            }
        }
    }

    /// Has egress links and their published ports follow the topology, for a caller who waits for a change.
    func catchUp(seconds: Double) async -> Bool {
        let revision = replica.state.topology.revision
        guard hasEgress else { return true }
        if !others.areKnown { await others.ask() }
        let deadline = ContinuousClock.now + .seconds(seconds)
        if handled.load(ordering: .relaxed) < revision { runtime.fire(Self.awaited) }
        while handled.load(ordering: .relaxed) < revision {
            guard .now < deadline, (try? await Task.sleep(for: .milliseconds(2))) != nil else { return false }
        }
        return true
    }

    private func exposure() async throws -> Exposure {
        let plan = latest.withLock { $0?.plan }
        if let plan, !plan.desired.isEmpty { return plan.exposure }
        return try await hostThread.run { Exposure(try HostState(RouteNetlink()), forwards: []) }
    }

    func takenPorts(_ transport: PublishedPort.Transport) async throws -> [PublishedPort] {
        let servers = try await hostThread.run { try Listener.all(ipProtocol: transport.number) }
        return servers.map {
            PublishedPort(transport, address: $0.address, ports: PortRange($0.port, $0.port), target: $0.port)
        }
            + (latest.withLock { $0?.plan.exposure.published } ?? [])
    }

    func follow(_ key: FlowKey, from router: DevicePath) -> OutboundStep {
        guard let (plan, outcome) = latest.withLock({ $0 }) else { return .dropped("host egress isn't set up yet") }
        let routes = try? RouteNetlink()
        var step = plan.follow(
            key, from: router, by: routes?.route(to: key.ipDestination)?.links ?? [],
            source: try? routes?.source(toward: key.ipDestination))
        if !step.isDropped, outcome.failure != nil || conflicts.withLock({ !$0.isEmpty }) {
            step.text += "; BUT THE HOST MAY DROP IT: see selvage status"
        }
        return step
    }

    func follow(inbound request: ConnectionTuple) -> InboundStep {
        let step = latest.withLock { $0?.plan }?.follow(inbound: request) ?? .otherAddress
        guard case .published(let interface, let sent, let text) = step, conflicts.withLock({ !$0.isEmpty }) else {
            return step
        }
        return .published(interface: interface, sent, text: text + "; BUT THE HOST MAY DROP IT: see selvage status")
    }

    // MARK: - Rounds

    @available(*, noasync)
    private func reconcile() {
        do { try round() } catch {
            replica.alarms.set(
                .legs, Alarm(.legs, "can't update the host's network: \(error)", remedy: "fix the cause"))
        }
    }

    /// Sends the probes that are due; the next round shows their results. Returns false if they can't be sent.
    @available(*, noasync)
    private func verify() -> Bool {
        let found = progress.withLock { progress -> [HostConflict]? in
            guard let (plan, outcome) = latest.withLock({ $0 }), outcome.failure == nil else { return [] }
            let generation = progress.reconciler?.firewallGeneration ?? 0
            return DroppedErrors.attempt("egress and published ports aren't verified") {
                try progress.verifier.verify(plan.probes, in: plan.environment.state, firewallGeneration: generation)
            }
        }
        if let found, conflicts.withLock({ exchange(&$0, with: found) != $0 }) { runtime.fire(Self.awaited) }
        return found != nil
    }

    /// Raises an alarm, which the end of the round replaces. Returns whether to go on waiting.
    private func noteHang(of program: String) -> Bool {
        let cause = "\(program) hangs, so host attachments, egress and published ports can't be updated"
        replica.alarms.raise(Alarm(.legs, about: "nft", cause, remedy: "look for a program that keeps nftables busy"))
        return !isStopping.load(ordering: .relaxed)
    }

    @available(*, noasync)
    private func round() throws {
        let generation = replica.reattachments.generation
        let topology = replica.localState.topology
        try progress.withLock { progress in
            var reconciler =
                progress.reconciler
                ?? HostReconciler(
                    prefixes: DesiredHostState.prefixes, file: switchesFile,
                    tool: HostTool { [unowned self] in noteHang(of: $0) })
            defer { progress.reconciler = reconciler }
            let known = progress.desired.flatMap {
                ($0.revision, $0.generation) == (topology.revision, generation) ? $0.value : nil
            }
            let desired = known ?? DesiredHostState(topology, host: agent.host)
            progress.desired = (topology.revision, generation, desired)
            let areOthersKnown = others.areKnown
            defer { if areOthersKnown { handled.store(topology.revision, ordering: .relaxed) } }
            var isApplied = false
            defer { succeeded.store(isApplied, ordering: .relaxed) }
            let last = latest.withLock { $0?.plan }
            if desired.isEmpty, last?.desired == desired, reconciler.isIdle() {
                return progress.damage.show([], on: replica.alarms)
            }
            let (bound, vital) = (topology.ports.bound(to: agent.host), agent.vitalInterfaces)
            let state = try reconciler.survey { bound[$0] != nil && vital[$0] == nil }
            var environment = environment(of: desired, state, &progress)
            environment.otherHosts = areOthersKnown ? others.all : nil
            let isSame = last?.desired == desired && last?.environment == environment
            let plan = (isSame ? last : nil) ?? HostPlan(desired, in: environment, after: last)
            agent.hostAddresses.withLock { $0 = others.addresses.merging([agent.host: plan.exposure.addresses]) { $1 } }
            let outcome = try reconciler.apply(plan.network, to: environment.state)
            latest.withLock { $0 = (plan, outcome) }
            isApplied = outcome.failure == nil
            progress.damage.show(outcome.reports, on: replica.alarms)
            let alarms =
                plan.alarms(after: outcome, plan.probes.isEmpty ? [] : conflicts.withLock { $0 })
                + progress.responders.update(plan.proxies)
            for kind in HostPlan.alarmKinds { replica.alarms.set(kind, alarms.filter { $0.kind == kind }) }
        }
    }

    @available(*, noasync)
    private func environment(of desired: DesiredHostState, _ state: HostState, _ progress: inout Progress)
        -> HostEnvironment
    {
        var environment = HostEnvironment(state)
        environment.peerAddress = splitAddress(identity.peerAddress).flatMap { IPAddress($0.host) }
        environment.nodeAddresses = Set(
            replica.state.nodes.values.compactMap { splitAddress($0.peerAddress).flatMap { IPAddress($0.host) } })
        environment.listeners =
            DroppedErrors.attempt("published ports may shadow services on the host") {
                try progress.servers.find(at: desired.contestedPorts)
            } ?? []
        environment.nodePorts = ownPorts
        environment.cpus = Self.cpus
        environment.activePorts = Set(agent.carryingPorts().keys)
        environment.needsDNAT = conflicts.withLock { $0.contains(where: \.isOfUntranslatedVIP) }
        environment.listeners.formUnion(environment.nodePorts)
        for path in desired.workloads {
            environment.leases[path] = agent.leases(at: path)
        }
        if hasEgress {
            environment.crowdedZones =
                DroppedErrors.attempt("a router may fill the conntrack table") { try progress.shares.crowdedZones() }
                ?? []
        }
        return environment
    }

    /// The node's own ports. The first round comes before it listens.
    var ownPorts: [Listener] {
        let uses = [
            (IPProtocol.tcp, identity.peerAddress), (IPProtocol.udp, identity.peerAddress),
            (IPProtocol.tcp, identity.apiAddress),
        ]
        return uses.compactMap { ipProtocol, address in
            splitAddress(address).map { Listener(ipProtocol: ipProtocol, port: UInt16(clamping: $0.port)) }
        }
    }
}
