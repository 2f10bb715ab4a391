// SPDX-License-Identifier: Apache-2.0
import Agent
import Fabric
import FlowState
import FlowTables
import Founding
import HostSide
import HostStack
import Linux
import Machines
import Netlink
import Store
import Synchronization
import Topology
import Wire

/// Keeps the host's own network as the topology needs it: attachments, ways out, shared cards and published ports.
///
/// A round reads the host, makes a `HostPlan` if anything differs, and has `HostReconciler` apply it.
final class HostService: NodeService {
    private let context: NodeContext
    private let others: OtherHosts
    private struct Progress {
        var reconciler: HostReconciler?
        var wishes: (revision: UInt64, value: HostWishes)?
        var servers = HostServers()
        var shares = TrackingShares()
        var damage = HostAlarms()
    }
    /// Only jobs of `worker` lock it.
    private let progress = Mutex(Progress())
    private let latest = Mutex<(plan: HostPlan, outcome: HostReconciler.Outcome)?>(nil)
    /// Waits for `nft`, which may hang.
    private let worker: SerialThread
    private let isScheduled = Atomic(false)
    private let isStopping = Atomic(false)
    /// The revision of the topology that the last round had.
    private let handled = Atomic<UInt64>(0)
    /// Time between questions to the other hosts.
    private static let surveyInterval = Duration.seconds(2)

    init(_ context: NodeContext) throws {
        self.context = context
        others = OtherHosts(context)
        worker = try SerialThread("sel-network")
    }

    /// Services that listen on an attachment's address start after the node. So it waits for the first round, unless `nft` hangs.
    func start() throws {
        let waker = try Waker()
        updateSoon()
        worker.add { waker.wake() }
        waker.wait(until: monotonicNanoseconds() + HostTool.slowSeconds * 1_000_000_000)
    }

    func run() async {
        await withDiscardingTaskGroup { group in
            group.addTask { [self] in
                repeat { if hasWays { await others.ask() } } while await Beat.next(Self.surveyInterval)
            }
            while await Beat.next(.seconds(1)) { updateSoon() }
        }
    }

    func withdraw() { isStopping.store(true, ordering: .relaxed) }

    /// Waits for the round in progress. The thread stays, because a late request may still add a job.
    func stop() {
        let done = BlockingPromise<Bool>()
        worker.add { done.put(true) }
        _ = done.take()
    }

    private var hasWays: Bool { context.replica.state.topology.routers.values.contains { $0.outside == .hosts } }

    // MARK: - Requests

    /// Runs a round now. Throws if it fails for a port.
    func update(for port: Port?) async throws {
        if hasWays, !others.areKnown { await others.ask() }
        try await worker.run { [self] in
            if isStopping.load(ordering: .relaxed) { throw StoreRefusal.stopped("it is shutting down") }
            try round(inspects: false)
            guard let port, let (plan, outcome) = latest.withLock({ $0 }) else { return }
            if let own = plan.shortfalls.first(where: {
                $0.isRefusal && ["\(port.path)", port.interface].contains($0.subject)
            }) {
                throw MachineError(.inUse, context.name, own.cause, own.remedy)
            }
            if let failure = outcome.failures[port.interface ?? ""] ?? outcome.failure {
                throw MachineError(.invalid, context.name, printable(failure, limit: 400), "mend that, and try again")
            }
        }
    }

    /// Has ways out and their published ports follow the topology, for a caller who waits for a change.
    func catchUp(seconds: Double) async -> Bool {
        let revision = context.replica.state.topology.revision
        guard hasWays else { return true }
        if !others.areKnown { await others.ask() }
        let deadline = ContinuousClock.now + .seconds(seconds)
        if handled.load(ordering: .relaxed) < revision { updateSoon() }
        while handled.load(ordering: .relaxed) < revision {
            guard .now < deadline, (try? await Task.sleep(for: .milliseconds(2))) != nil else { return false }
        }
        return true
    }

    func exposure() async throws -> Exposure {
        let plan = latest.withLock { $0?.plan }
        if let plan, !plan.wishes.isEmpty { return plan.exposure }
        return try await context.hostThread.run { Exposure(try HostState(RouteNetlink()), forwards: []) }
    }

    func takenPorts(_ transport: PublishedPort.Transport) async throws -> [PublishedPort] {
        let servers = try await context.hostThread.run { try Listener.all(ipProtocol: transport.number) }
        return servers.map {
            PublishedPort(transport, address: $0.address, ports: PortRange($0.port, $0.port), target: $0.port)
        }
            + (latest.withLock { $0?.plan.exposure.published } ?? [])
    }

    func follow(_ key: FlowKey, from router: DevicePath) -> (text: String, isDropped: Bool) {
        guard let (plan, outcome) = latest.withLock({ $0 }) else { return ("the host has no way out yet", true) }
        let step = plan.follow(key, from: router, by: (try? RouteNetlink())?.route(to: key.ipDestination)?.links ?? [])
        guard !step.isDropped, outcome.failure != nil || !outcome.firewalls.isEmpty else { return step }
        return (step.text + "; BUT THE HOST MAY DROP IT: see selvage status", false)
    }

    // MARK: - Rounds

    private func updateSoon() {
        if isScheduled.exchange(true, ordering: .acquiringAndReleasing) { return }
        worker.add { [self] in
            isScheduled.store(false, ordering: .releasing)
            if isStopping.load(ordering: .relaxed) { return }
            do { try round(inspects: true) } catch {
                context.alarms.set(
                    .legs, Alarm(.legs, "the host's network doesn't change: \(error)", remedy: "mend that"))
            }
        }
    }

    /// Raises an alarm, which the end of the round replaces. Returns whether to go on waiting.
    private func noteHang(of program: String) -> Bool {
        let cause = "\(program) hangs, so the host's attachments, ways out and published ports don't change"
        context.alarms.raise(Alarm(.legs, about: "nft", cause, remedy: "look for a program that keeps nftables busy"))
        return !isStopping.load(ordering: .relaxed)
    }

    @available(*, noasync)
    private func round(inspects: Bool) throws {
        let topology = context.replica.state.topology
        try progress.withLock { progress in
            var reconciler =
                progress.reconciler
                ?? HostReconciler(
                    prefixes: HostWishes.prefixes, file: context.configuration.switchesFile,
                    tool: HostTool { [unowned self] in noteHang(of: $0) })
            defer { progress.reconciler = reconciler }
            let known = progress.wishes?.revision == topology.revision ? progress.wishes?.value : nil
            let wishes = known ?? HostWishes(topology, host: context.name)
            progress.wishes = (topology.revision, wishes)
            let areOthersKnown = others.areKnown
            defer { if areOthersKnown { handled.store(topology.revision, ordering: .relaxed) } }
            let last = latest.withLock { $0?.plan }
            if wishes.isEmpty, last?.wishes == wishes, reconciler.isIdle {
                return progress.damage.show([], on: context.alarms)
            }
            var surroundings = surroundings(of: wishes, try reconciler.survey(), &progress)
            surroundings.otherHosts = areOthersKnown ? others.all : nil
            let isSame = last?.wishes == wishes && last?.surroundings == surroundings
            let plan = (isSame ? last : nil) ?? HostPlan(wishes, in: surroundings)
            let outcome = try reconciler.apply(plan.network, to: surroundings.state, inspects: inspects)
            latest.withLock { $0 = (plan, outcome) }
            progress.damage.show(outcome.reports, on: context.alarms)
            let alarms = plan.alarms(after: outcome)
            for kind in HostPlan.alarmKinds { context.alarms.set(kind, alarms.filter { $0.kind == kind }) }
        }
    }

    @available(*, noasync)
    private func surroundings(of wishes: HostWishes, _ state: HostState, _ progress: inout Progress) -> HostSurroundings
    {
        var surroundings = HostSurroundings(state)
        surroundings.listeners =
            DroppedErrors.attempt("published ports may hide servers of the host") {
                try progress.servers.find(at: wishes.contestedPorts)
            } ?? []
        surroundings.listeners.formUnion(ownPorts)
        for path in wishes.machines {
            surroundings.leases[path] = Transit.families.compactMap {
                context.agent.state.leasedAddress(at: .port(path), family: $0)
            }
        }
        if hasWays {
            surroundings.crowdedZones =
                DroppedErrors.attempt("a router may take all connections") { try progress.shares.crowdedZones() } ?? []
        }
        return surroundings
    }

    /// The node's own ports. The first round comes before it listens.
    private var ownPorts: [Listener] {
        let identity = context.identity
        let uses = [
            (IPProtocol.tcp, identity.peerAddress), (IPProtocol.udp, identity.peerAddress),
            (IPProtocol.tcp, identity.apiAddress),
        ]
        return uses.compactMap { ipProtocol, address in
            splitAddress(address).map { Listener(ipProtocol: ipProtocol, port: UInt16(clamping: $0.port)) }
        }
    }
}
