// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Glibc
import Gossip
import HostStack
import Linux
import Log
import Netlink
import Simulation
import Synchronization
import Topology
import Wire

/// Forwarding engine of one host. It binds virtual ports to interfaces, gives each new topology to the packet threads, and answers queries
/// of tools.
///
/// Methods that are marked `noasync` wait for the datapath, for packet threads, or for a topology to be compiled. Call
/// them from a thread of their own, never from a task or a packet thread.
package final class Agent: Sendable {
    /// The host's name in the topology.
    package let host: String
    package let datapath: any Datapath
    /// The UDP port of encrypted tunnels.
    package let encryptedPort: UInt16
    package let state: StateTable
    /// Aggregates sampled packets into flow records for IPFIX collectors.
    package let recorder = FlowRecorder()
    /// Notes about the machines of this host: new MACs and spoofed sources.
    package let machines: MachineNotes
    /// Claims of other hosts' segment ports.
    package let claims = ClaimInbox()

    struct Control {
        var topology = Topology()
        var fabric: Fabric
        var boundary: HostBoundary
        var cluster = ClusterView()
        var threads: [PacketThread] = []
        var numbers: [PortPath: PortNumber] = [:]
        var interfaces: [PortPath: String] = [:]
        var mtus = MTUTable()
        /// Monotonic nanoseconds.
        var nextRouteMTUCheck: UInt64 = 0
        var problems: [PortPath: String] = [:]
        /// Bound ports that carry nothing, because the node stops.
        var withdrawn: Set<PortPath> = []
        /// Ports that moved to another host, with the time until which frames from their interface here are accepted, monotonic
        /// nanoseconds.
        var lingering: [PortPath: UInt64] = [:]
        var tunnels: [TunnelEnd: PortNumber] = [:]
        /// The UDP port of those that use VXLAN.
        var tunnelPort = VXLAN.port
        var tunnelProblem: String?
        var meters: [MeterUse: Meter] = [:]
        var staleMeters: [MeterNumber] = []
        var meterProblem: String?
        /// Queue number of each port with a guaranteed rate.
        var queues: [PortPath: UInt16] = [:]
        /// Queues as last set on the interfaces; an inner `nil` means none. The outer one means unknown: at first, after a failure, and
        /// when interfaces change.
        var queuesMade: UnderlayQueues??
        var queueProblem: String?
        var collectors: [Mirror.Target: (specification: PortSpecification, number: PortNumber)] = [:]
        var collectorProblem: String?
        var hasInherited = false
        var tracking = TrackingControl()
        /// Routers that translate, with the addresses that this host is likely to translate sources to.
        var translatingRouters: [DevicePath: Set<TranslationPorts.Key>] = [:]
        var epoch: Epoch?
        /// Router of each uplink port, both as tags. Routes are learned through uplinks.
        var uplinks: [Tag: Tag] = [:]
        var replication: FlowReplication?
        /// Node of each host, by the host's name.
        var peers: [String: PeerID] = [:]
    }

    let control: Mutex<Control>
    /// The state when the packet threads got their last epoch, for readers that can't wait for `control`.
    let published: Mutex<(topology: Topology, fabric: Fabric, unbound: Set<PortPath>)>
    /// A copy of the boundary's, for readers that can't wait for `control`.
    let vital = Mutex(VitalInterfaces())
    /// Readable when ``followHost(linksChanged:)`` may have something to repair.
    package let repairTriggers: [Int32]
    /// A copy of ``MTUTable/narrowRoutes``, for readers that can't wait for `control`.
    package let narrowRoutes = Mutex<[NarrowRoute]>([])
    /// Has ``followHost(linksChanged:)`` called at once, because an MTU has to be reported or a report has arrived.
    let mtuWaker: Waker
    let routeWorker: SerialThread
    let prober: PathProber
    let collector: ConnectionCollector
    let collectorSignal: CollectorSignal
    /// The addresses of all hosts, as far as the node knows them. Only analysis reads them.
    package let hostAddresses = Mutex<[String: Set<IPAddress>]>([:])
    package let captures = Captures()
    private let counted = CountedFlows()
    private let announcer: Announcer
    private let logRule: @Sendable (RuleLog) -> Void
    private let forwardQuestion: @Sendable (ForwardedQuestion) -> Void
    private let onPortsWanted: @Sendable () -> Void

    /// Creates an engine with an empty topology.
    ///
    /// - Parameters:
    ///   - probing: the timing of tunnel BFD.
    ///   - logRule: receives log lines of rules; called on packet threads.
    ///   - forwardQuestion: receives questions that other servers have to answer; called on packet threads. See
    ///     ``deliver(_:to:)``.
    ///   - onPortsWanted: called when ``takePortDemand()`` has new demands; on any thread.
    ///   - onMachines: called when ``machines`` has MACs to take; on packet threads, so it must not block.
    ///   - onReach: called when ``reach()`` changes; on any thread.
    /// - Throws: ``SystemError`` if no thread can be started.
    package init(
        host: String, datapath: any Datapath, boundary: HostBoundary, encryptedPort: UInt16,
        probing: BFDOptions = BFDOptions(),
        logRule: @escaping @Sendable (RuleLog) -> Void = { _ in },
        forwardQuestion: @escaping @Sendable (ForwardedQuestion) -> Void = { _ in },
        onPortsWanted: @escaping @Sendable () -> Void = {}, onMachines: @escaping @Sendable () -> Void = {},
        onReach: @escaping @Sendable () -> Void = {}
    ) throws {
        self.host = host
        self.onPortsWanted = onPortsWanted
        state = StateTable(onPortsWanted: onPortsWanted)
        self.logRule = logRule
        self.forwardQuestion = forwardQuestion
        self.datapath = datapath
        self.encryptedPort = encryptedPort
        machines = MachineNotes(onNews: onMachines)
        routeWorker = try SerialThread("sel-routes")
        control = Mutex(Control(fabric: Fabric(Topology(), localHost: host), boundary: boundary))
        published = Mutex((Topology(), Fabric(Topology(), localHost: host), []))
        mtuWaker = try Waker()
        repairTriggers = datapath.repairTriggers + [boundary.trigger, mtuWaker.descriptor]
        let announcer = Announcer(datapath: datapath)
        self.announcer = announcer
        let signal = try CollectorSignal()
        collectorSignal = signal
        prober = PathProber(
            options: probing,
            wake: { datapath.wake() },
            changed: { [state] news in
                if news.isLatest {
                    state.setUnreachable(Set(news.dead.map(Tag.host)), failed: Set(news.failed.map(Tag.host)))
                }
                let tags = news.changed.map { Tag.path(host: .host($0)) } + news.rerouted.map(Tag.host)
                announcer.broadcast(.invalidate(Set(tags)))
                for line in news.lines {
                    Log.tunnels.log(
                        level: line.isUp ? .info : .warning, "\(line.text)", metadata: ["peer": "\(line.host)"])
                }
                if news.hasDetours || !news.changed.isEmpty { onReach() }
            })
        // A datapath without a table gets no zones. Its host still answers the barriers of others, and takes over migrating ports.
        collector = ConnectionCollector(
            datapath.tracker ?? UserspaceTracker(), state, wake: { signal.wake() },
            activity: { [prober] in datapath.activity.map { $0 &- prober.arrivals.load(ordering: .relaxed) } },
            post: { if case .emit = $0 { announcer.tellFirst($0) } else { announcer.broadcast($0) } })
    }

    package func start() throws {
        try control.withLock { [announcer, prober] control in
            let epoch = Epoch(
                fabric: control.fabric, bound: [:], tunnelPorts: [:], avoided: prober.avoided)
            var threads: [PacketThread] = []
            let bridgeConnections = SharedBridgeConnections()
            let shares = TenantShares()
            try datapath.start { index in
                let thread = PacketThread(
                    index: index, epoch: epoch, state: state, prober: prober,
                    installsStanding: index == 0 || !datapath.sharesFlows, sharesFlows: datapath.sharesFlows,
                    broadcast: { announcer.broadcast($0) },
                    logRule: logRule, forwardQuestion: forwardQuestion, bridgeConnections: bridgeConnections,
                    shares: shares,
                    claims: claims, counted: datapath.sharesFlows ? counted : nil, captures: captures,
                    collector: collector)
                threads.append(thread)
                return thread
            }
            control.threads = threads
            announcer.threads.withLock { $0 = threads }
            try startCollecting(&control)
        }
        followRoutes()
    }

    @available(*, noasync)
    package func setReplication(_ replication: FlowReplication, peers: [String: PeerID]) {
        control.withLock { control in
            guard control.replication !== replication || control.peers != peers else { return }
            control.replication = replication
            control.peers = peers
            _ = publish(&control, changed: [])
        }
    }

    /// Re-evaluates the flows and parked packets that depend on changed state.
    package func stateChanged(_ tags: Set<Tag>) {
        announcer.broadcast(.invalidate(tags))
        if tags.contains(.mtuReports) { mtuWaker.wake() }
    }

    /// Releases the packets that wait for state with these tags: all other hosts have reported that they don't have it.
    package func stateUnknown(_ tags: Set<Tag>) { announcer.broadcast(.unknown(tags)) }

    /// Sends a machine the answer to its DNS question.
    package func deliver(_ answer: [UInt8], to question: NameQuestion) {
        announcer.tellFirst(.deliver(answer, to: question))
    }

    package func deliver(_ response: [UInt8], to page: PageQuestion) {
        announcer.tellFirst(.deliverPage(response, to: page))
    }

    /// Sends frames of a bridge out of a port that is bound here.
    func deliver(_ frames: [[UInt8]], by port: Tag) { announcer.tellFirst(.deliverAll(frames, port: port)) }

    /// Sends frames out of a port that is bound here, as they are and even if it stands by.
    package func emit(_ frames: [[UInt8]], by port: Tag) { announcer.tellFirst(.emit(frames, port: port)) }

    /// Removes the flows of ports of this host when it stops, because other hosts take over for them. The datapath keeps their
    /// interfaces, and so keeps their frames from the host.
    @available(*, noasync)
    package func close(_ ports: Set<PortPath>) {
        if ports.isEmpty { return }
        control.withLock { control in
            control.withdrawn.formUnion(ports)
            _ = publish(&control, changed: Set(ports.map(Tag.port)))
        }
        awaitRevalidation()
    }

    /// The reason why a port that belongs on this host isn't bound; `nil` if it is.
    @available(*, noasync)
    package func problem(of path: PortPath) -> String? { control.withLock { $0.problems[path] } }

    /// Announces to the other hosts that this one stops. Its tunnels may still forward.
    package func retire() { prober.retire() }

    /// Ends the packet threads, once the other hosts know that this one stops.
    package func stop() {
        stopCollecting()
        state.onEntryQuery(nil)
        state.onRecordRequests(nil)
        state.onRouteNews(nil)
        routeWorker.finish()
        prober.stop()
        datapath.stop()
    }

    /// The topology in force. Doesn't block.
    package var topology: Topology { published.withLock { $0.topology } }

    /// The tables in force. Doesn't block.
    package var fabric: Fabric { published.withLock { $0.fabric } }

    /// Puts a topology in force: binds and unbinds ports, and re-evaluates every flow that the change concerns.
    ///
    /// The topology must have no ``Topology/problems()``. Returns when all packet threads use it and have updated their flows in the
    /// datapath.
    ///
    /// - Parameter beforeForwarding: called before tunnels are opened and the topology takes effect.
    @available(*, noasync)
    package func apply(_ topology: Topology, beforeForwarding: () -> Void = {}) {
        var endings: Set<Ending> = []
        let before = fabric
        var addresses: Set<RouterAddress> = []
        var news: (difference: TopologyDifference, bound: [PortPath: PortNumber])?
        let adopted = control.withLock { control in
            let old = control.topology
            let difference = TopologyDifference(from: control.topology, to: topology)
            endings = control.fabric.endings(by: difference, to: topology, state)
            moveLeases(by: difference, from: old, to: topology, control.replication)
            var tags = difference.tags(from: control.topology, to: topology)
            // This host's own addresses also decide how it sends to the others.
            if difference.hosts.contains(host) { tags.formUnion(topology.hosts.keys.map(Tag.host)) }
            control.topology = topology
            control.fabric = Fabric(topology, after: control.fabric, difference)
            tags.formUnion(followUplinks(&control))
            let hasOtherHosts = !control.hasInherited || !difference.hosts.isEmpty
            let hasOtherVitals = hasOtherHosts && surveyHost(&control)
            if !control.hasInherited {
                inheritBoundary(&control)
                // Opening many ports takes seconds, during which the last run's stand-in still forwards.
                tags.formUnion(reconcileBindings(&control, allBindings(control), lost: []).map(Tag.port))
            }
            beforeForwarding()
            if !control.hasInherited { datapath.setPaused(true) }
            if hasOtherHosts || !difference.zones.isEmpty { limitTunnelSources(&control) }
            if reconcileTunnels(&control) { tags.formUnion(topology.hosts.keys.map(Tag.host)) }
            let bindings =
                !control.hasInherited
                ? [] : hasOtherVitals ? allBindings(control) : self.bindings(in: difference, control)
            let (unbound, coming) = releaseBindings(&control, bindings, lost: [])
            tags.formUnion(unbound.map(Tag.port))
            applySettings(control.topology, difference)
            // Opening an interface takes about 10 ms. Publish the topology first: it removes flows that send the new ports' packets
            // elsewhere, and packets that arrive for these ports are held meanwhile.
            if !coming.isEmpty {
                _ = publish(&control, changed: tags)
                tags.removeAll()
            }
            tags.formUnion(openBindings(&control, coming).map(Tag.port))
            if !coming.isEmpty || !control.hasInherited { tags.formUnion(readInterfaceMTUs(&control)) }
            // Only a host with ports has packets to translate.
            findTranslatingRouters(&control, difference)
            let adopted = publish(&control, changed: tags)
            if !difference.pools.isEmpty || !difference.routers.isEmpty || !difference.vips.isEmpty {
                collector.requestReview()
            }
            // The first topology after a start is no news to anybody.
            if control.hasInherited, !control.numbers.isEmpty {
                addresses = control.fabric.addressesToAnnounce(since: old, difference)
                news = (difference, control.numbers)
            }
            if !control.hasInherited {
                datapath.setPaused(false)
                control.hasInherited = true
                inherit(&control)
            }
            return adopted
        }
        for reply in adopted { _ = reply.take() }
        if !addresses.isEmpty { announcer.tellFirst(.announce(addresses)) }
        let announcements = news.map { containerAnnouncements($0.difference, topology, bound: $0.bound) } ?? []
        if !announcements.isEmpty { announcer.tellFirst(.announceContainers(announcements)) }
        // Only now: by the old topology, packets would begin the same connections again.
        collector.end(endings, in: before, now: monotonicNanoseconds())
        let ended = state.end(endings, now: monotonicNanoseconds())
        if !ended.isEmpty { stateChanged(ended) }
        awaitRevalidation()
        collector.settle()
    }

    /// Waits until all flows follow the published epochs, then removes the meters that only older flows used.
    private func awaitRevalidation() {
        let unused = Set(control.withLock { $0.staleMeters })
        _ = ask { PacketThread.Message.revalidated($0) }
        if !unused.isEmpty { control.withLock { removeMeters(unused, &$0) } }
    }

    /// The ports whose binding to this host a change may affect, and those that couldn't be bound yet.
    private func bindings(in difference: TopologyDifference, _ control: Control) -> Set<PortPath> {
        var paths = Set(control.problems.keys)
        for change in difference.portChanges
        where change.after?.interface(on: host) != nil || control.numbers[change.path] != nil {
            paths.insert(change.path)
        }
        return paths
    }

    /// Notes which routers translate, and requests translation ports that packets of this host are likely to need.
    private func findTranslatingRouters(_ control: inout Control, _ difference: TopologyDifference) {
        let topology = control.topology
        for path in difference.routers.union(difference.ports.map(\.device)) {
            guard let router = topology.routers[path], topology.translates(router) else {
                control.translatingRouters[path] = nil
                continue
            }
            control.translatingRouters[path] = Agent.likelyAddresses(of: router, in: topology)
        }
        guard !control.numbers.isEmpty else { return }
        let likely = control.translatingRouters.values.reduce(into: Set<TranslationPorts.Key>()) { $0.formUnion($1) }
        if likely.isEmpty { return }
        let isWanting = state.withPorts { ports in
            for key in likely { ports.prepare(key) }
            return ports.isWanting
        }
        if isWanting { onPortsWanted() }
    }

    var translatingRouters: (names: [Tag: DevicePath], topology: Topology) {
        control.withLock { control in
            (
                Dictionary(
                    control.translatingRouters.keys.map { (Tag.router($0), $0) }, uniquingKeysWith: { a, _ in a }),
                control.topology
            )
        }
    }

    /// Addresses that this host is likely to translate sources to; none while it has no ports.
    var neededAddresses: Set<TranslationPorts.Key> {
        control.withLock { control in
            control.numbers.isEmpty ? [] : control.translatingRouters.values.reduce(into: []) { $0.formUnion($1) }
        }
    }

    /// Takes over the datapath of an earlier run, so that a restart interrupts no traffic. Removes ports that are no longer needed.
    private func inherit(_ control: inout Control) {
        let bound = Set(control.numbers.keys.map(\.description))
        control.boundary.unbind { !bound.contains($0) }
        let wanted = Set(control.numbers.values).union(control.tunnels.values)
        let ports = DroppedErrors.attempt("ports from a previous run remain in the datapath") { try datapath.ports() }
        for port in ports ?? [] where !wanted.contains(port.number) { removePort(port.number) }
        let inherited = DroppedErrors.attempt("flows from a previous run remain active") {
            try datapath.inheritedFlows()
        }
        if let inherited, !inherited.isEmpty {
            control.threads.first?.post(.inherit(inherited))
            datapath.wake()
        }
    }

    func removePort(_ number: PortNumber) {
        DroppedErrors.unlessGone("a port stays in the datapath") { try datapath.removePort(number) }
    }

    /// Adds and removes tunnel ports of the datapath. Returns whether any changed.
    func reconcileTunnels(_ control: inout Control) -> Bool {
        let hasOtherPort = exchange(&control.tunnelPort, with: control.topology.tunnelPort) != control.tunnelPort
        if hasOtherPort {
            for number in Set(control.tunnels.filter { $0.key.encapsulation == .vxlan }.values) { removePort(number) }
            control.tunnels = control.tunnels.filter { $0.key.encapsulation != .vxlan }
        }
        let before = control.tunnels
        var wanted: [TunnelEnd: PortSpecification] = [:]
        for (zone, address) in control.topology.hosts[host]?.tunnelAddresses ?? [:] {
            for carrier in control.topology.zones[zone]?.carriers ?? [] {
                wanted[TunnelEnd(encapsulation: carrier, local: address)] =
                    switch carrier {
                    case .gre: address.v4.map { .gre(local: $0) }
                    case .vxlan: address.v4.map { .vxlan(local: $0, port: control.tunnelPort) }
                    case .esp: .esp(port: encryptedPort)
                    }
            }
        }
        control.tunnelProblem = nil
        for (end, specification) in wanted.sorted(by: { $0.key < $1.key }) where control.tunnels[end] == nil {
            do {
                control.tunnels[end] = try datapath.addPort(specification)
            } catch {
                control.tunnelProblem = "\(error)"
            }
        }
        for (end, number) in control.tunnels where wanted[end] == nil {
            control.tunnels[end] = nil
            // The kernel has one port for each encapsulation, which all tunnel ends share.
            if !control.tunnels.values.contains(number) { removePort(number) }
        }
        if control.tunnels == before, !hasOtherPort { return false }
        limitTunnelSources(&control)
        return true
    }

    /// Gives the packet threads a new epoch. Each replies when it forwards by it.
    func publish(_ control: inout Control, changed: Set<Tag>) -> [BlockingPromise<Bool>] {
        let changed = changed.union(reconcileMeters(&control)).union(reconcileQueues(&control))
            .union(reconcileCollectors(&control)).union(reconcileTracking(&control))
        var bound = control.numbers
        for path in control.withdrawn { bound[path] = nil }
        let epoch = Epoch(
            fabric: control.fabric, bound: bound, tunnelPorts: control.tunnels,
            avoided: prober.avoided, meters: control.meters.mapValues(\.number), queues: control.queues,
            collectors: control.collectors.mapValues(\.number),
            replication: control.replication, recorder: recorder, machines: machines, peers: control.peers,
            tracking: control.tracking.scope, egressMTUs: control.mtus.effective, after: control.epoch)
        control.epoch = epoch
        // The old tables are freed outside the lock.
        _ = published.withLock { exchange(&$0, with: (control.topology, control.fabric, Set(control.problems.keys))) }
        prober.setPaths(control.topology, host: host, ports: control.tunnels)
        let replies = control.threads.map { thread in
            let reply = BlockingPromise<Bool>()
            thread.post(.epoch(epoch, changed: changed, adopted: reply))
            return reply
        }
        datapath.wake()
        return replies
    }
}

/// Passes messages to the packet threads and wakes them.
private final class Announcer: Sendable {
    let threads = Mutex<[PacketThread]>([])
    private let datapath: any Datapath

    init(datapath: any Datapath) { self.datapath = datapath }

    func tellFirst(_ message: PacketThread.Message) {
        threads.withLock { $0.first }?.post(message)
        datapath.wake()
    }

    func broadcast(_ message: PacketThread.Message) {
        for thread in threads.withLock({ $0 }) { thread.post(message) }
        datapath.wake()
    }
}
