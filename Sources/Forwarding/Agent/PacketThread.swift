// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Linux
import Simulation
import Synchronization
import Topology
import Wire

/// Decides packets that no flow matches, on one packet thread. It installs the resulting flows, and re-evaluates them after changes.
///
/// Everything but the mailbox is confined to the packet thread. Other threads post a message and wake the datapath.
package final class PacketThread: UpcallHandler, @unchecked Sendable {  // other threads use `mailbox` only

    /// Messages from other threads.
    package enum Message: Sendable {
        /// A new topology and its datapath ports. Flows with the changed tags may be wrong.
        case epoch(Epoch, changed: Set<Tag>, adopted: BlockingPromise<Bool>? = nil)
        /// Reply once the flows follow all epochs so far.
        case revalidated(BlockingPromise<Bool>)
        /// The flows with these tags may be wrong.
        case invalidate(Set<Tag>)
        /// All other hosts have reported that they have no state with these tags.
        case unknown(Set<Tag>)
        /// A packet arrived by tunnel and no flow matched it. The thread that keeps the standing flows installs one.
        case arrival(FlowKey)
        /// Learned entries that expire soon unless they are still in use.
        case confirm([Learned])
        /// Flows of an earlier run: keep those that are still right, remove the others.
        case inherit([InheritedFlow])
        /// Update rows by the counters of their flows now.
        case reportUse(BlockingPromise<Bool>?)
        /// The node is stopping, so the state of a new connection would be neither journaled nor replicated.
        case refuseNewConnections
        /// The node is stopping, and nobody will read its flows' counters again.
        case removeHandshakeFlows(BlockingPromise<Bool>?)
        case report(BlockingPromise<[FlowReport]>)
        /// Asks the thread whether an installed flow would be decided differently now.
        case check(FlowID, BlockingPromise<Bool>)
        case count(BlockingPromise<AgentCounters>)
        case rules(BlockingPromise<[RuleName: Amount]>)
        case measures(of: Tag, BlockingPromise<[PortMeasure: Amount]>)
        case trafficLog(BlockingPromise<TrafficLog>)
        /// Send a machine the answer to its DNS question.
        case deliver([UInt8], to: NameQuestion)
        case deliverPage([UInt8], to: PageQuestion)
        /// Send frames of a bridge out of a port of this host.
        case deliverAll([[UInt8]], port: Tag)
        /// Send frames out of a port of this host without simulating them.
        case emit([[UInt8]], port: Tag)
        case announceContainers([ContainerAnnouncement])
        /// Announce addresses of routers to the ports of this host.
        case announce(Set<RouterAddress>)
    }

    /// Ingress port, tunnel key and VLAN for which a standing flow was installed.
    struct Arrival: Hashable {
        var port: UInt32
        var tunnelKey: UInt64
        var vlanTCI: UInt16

        init(_ key: FlowKey) { (port, tunnelKey, vlanTCI) = (key.inPort, key.tunnelID, key.vlanTCI) }
    }

    /// Flows of an earlier run that stay in the datapath until they can be decided.
    struct Inheritance {
        /// By the tag of what they wait for.
        var undecided: [Tag: [InheritedFlow]] = [:]
        /// When this run took the flows over.
        var began: UInt64 = 0
        /// The ``StateTable/latestEnding`` that they were checked against.
        var reviewedEnding: UInt64 = 0
        /// Those that wait for other hosts' tables, and have counted a FIN or a reset.
        var ended: Set<FlowID> = []
    }

    // MARK: - Shared with other threads

    let mailbox = Mutex(Mailbox())
    let state: StateTable
    /// `nil` if the datapath tracks no connections.
    let collector: ConnectionCollector?
    /// Receives BFD packets of other hosts. Thread 0 also sends its packets.
    let prober: PathProber?
    let shares: TenantShares
    /// `nil` unless threads share flows.
    let counted: CountedFlows?
    let captures: Captures
    let claims: ClaimInbox
    let bridgeConnections: SharedBridgeConnections
    let clock: @Sendable () -> UInt64
    let broadcast: @Sendable (Message) -> Void
    let logRule: @Sendable (RuleLog) -> Void
    /// Forwards questions for names and metadata to other servers. The answer arrives as a ``Message``.
    let forwardQuestion: @Sendable (ForwardedQuestion) -> Void

    // MARK: - The packet in hand

    var now: UInt64 = 0
    var epoch: Epoch
    var simulator: Simulator
    /// The label of the reservation that was made for the packet. Its connection's later packets will match it.
    var reservedLabel: TrackingLabel?

    // MARK: - Flows

    let index: Int
    let installsStanding: Bool
    /// Whether threads share flows. Then this thread also installs those for the return direction.
    let sharesFlows: Bool
    var flows = FlowIndex()
    /// Shares of the current epoch, by datapath port.
    var flowShares: [UInt32: FlowShare] = [:]
    var standing: [Arrival: FlowID] = [:]
    /// Flows of tracked connections. Their packets keep the connections alive.
    var stateful: [FlowID: StatefulFlow] = [:]
    var flowsMissingState = MissingStateFlows()
    var inheritance = Inheritance()
    /// What translated fragments have depended on. They get no flows, which would show that their neighbors are in use.
    var tagsOfFragments: Set<Tag> = []
    var backlog = Backlog()

    // MARK: - Packets that wait

    var neighborQueue = NeighborQueue()
    /// Packets that wait for state of another host.
    var stateQueryQueue = StateQueryQueue()
    /// Packets for ports that may be moving to this host.
    var strays = MovedPortBuffer()
    /// Packets without an entry, for ports whose zones are being restored.
    var awaitingRestore = MovedPortBuffer()

    // MARK: - Replication

    var refusesNewConnections = false
    /// The time by which gossip has heard again from the hosts that were suspected.
    var suspicionEffectsUntil: UInt64 = 0
    /// The last result of ``FlowReplication/receiveWaiting()``.
    var datagramsSeen: UInt64 = 0

    // MARK: - Rates and counters

    var queryBudgets = QueryBudgets()
    var budgets = PortBudgets()
    var busyServers = BusyWatch()
    /// The time at which each tenant will have paid for its expensive packets.
    var ruleDebts: [String: UInt64] = [:]
    var counters = AgentCounters()
    var counts = TrafficCounts()
    var trafficLog = TrafficLog()

    // MARK: - Schedules

    /// Router advertisements to machines.
    var advertised = AdvertisementSchedule()
    /// Multicast membership queries to machines.
    var groupSchedule = GroupSchedule()
    var addressSchedule = AddressSchedule()
    /// Time of the next retransmissions and time-outs of ``bridgeConnections``.
    var nextNameTick: UInt64 = 0

    /// - Parameters:
    ///   - installsStanding: whether this thread installs flows in advance for packets that may arrive by tunnel. If threads share flows,
    ///     one thread does; otherwise every thread does.
    ///   - sharesFlows: whether threads share flows.
    ///   - clock: returns monotonic nanoseconds.
    package init(
        index: Int, epoch: Epoch, state: StateTable, prober: PathProber? = nil, installsStanding: Bool,
        sharesFlows: Bool = false, clock: @escaping @Sendable () -> UInt64 = monotonicNanoseconds,
        broadcast: @escaping @Sendable (Message) -> Void,
        logRule: @escaping @Sendable (RuleLog) -> Void = { _ in },
        forwardQuestion: @escaping @Sendable (ForwardedQuestion) -> Void = { _ in },
        bridgeConnections: SharedBridgeConnections = SharedBridgeConnections(), shares: TenantShares = TenantShares(),
        claims: ClaimInbox = ClaimInbox(), counted: CountedFlows? = nil, captures: Captures = Captures(),
        collector: ConnectionCollector? = nil
    ) {
        self.index = index
        self.epoch = epoch
        self.state = state
        self.prober = prober
        self.clock = clock
        self.installsStanding = installsStanding
        self.sharesFlows = sharesFlows
        self.broadcast = broadcast
        self.logRule = logRule
        self.forwardQuestion = forwardQuestion
        self.bridgeConnections = bridgeConnections
        self.shares = shares
        self.claims = claims
        self.counted = counted
        self.captures = captures
        self.collector = collector
        simulator = Simulator(
            fabric: epoch.fabric, state: state, scope: epoch.tracking, egressMTUs: epoch.egressMTUs)
    }

    /// Re-evaluates the flows with these tags on all packet threads of this host.
    func announce(_ tags: Set<Tag>) { broadcast(.invalidate(tags)) }

    /// Whether any packet waits; for simulations of whole clusters.
    package var holdsPackets: Bool {
        stateQueryQueue.count + strays.count + awaitingRestore.count + neighborQueue.count > 0
    }

    package func post(_ message: Message) { mailbox.withLock { $0.post(message) } }

    // MARK: - Upcalls

    package func upcall(_ packet: borrowing UpcallPacket, _ thread: any DatapathThread) {
        if packet.cookie & 0xff == ActionCookies.sampled {
            epoch.recorder?.note(packet, now: wallMilliseconds())
            return
        }
        if packet.cookie & 0xff == ActionCookies.captured { return captures.note(packet) }
        now = clock()
        switch epoch.ingress(packet.key.inPort) {
        case .exterior(let port) where packet.cookie == ActionCookies.blockSample: checkSample(packet, at: port)
        case .exterior(let port) where isArrival(packet.key):
            if !handleAttempt(packet, at: port, thread) { receive(packet, .first, thread) }
        case .exterior(let port):
            if let mac = epoch.fabric.newMAC(in: packet.key, at: port) {
                epoch.machines?.note(mac, at: epoch.fabric.path(port), now: now)
            }
            if epoch.awaited.contains(port), epoch.fabric.isFromWorkload(packet.key, at: port) {
                epoch.machines?.noteArrival(at: epoch.fabric.path(port))
            }
            if packet.key.etherType == SegmentClaim.etherType { noteClaim(packet, at: port) }
            decide(packet, at: port, .first, thread)
        case .tunnel(let encapsulation):
            if packet.key.tunnelID == UInt64(TunnelKeys.probe) {
                prober?.receive(packet, by: encapsulation)
            } else if !holdsStray(packet) {
                receive(packet, .first, thread)
            }
        case nil: counters.unbound &+= 1
        }
    }

    /// Whether a packet is past the virtual network: it came by tunnel, or was looked up for its receiver.
    func isArrival(_ key: FlowKey) -> Bool {
        if let pass = key.trackingPass { return pass.kind != .sent }
        guard key.tunnelID != 0, case .tunnel? = epoch.ingress(key.inPort) else { return false }
        return true
    }

    /// Decides such a packet, installs the flow, and sends the packet. The datapath has checked that a tunnel's source is a host.
    func receive(_ packet: borrowing UpcallPacket, _ attempt: Attempt, _ thread: any DatapathThread) {
        if let port = simulator.portOfUnknownReply(packet.key) {
            decide(packet, at: port, attempt, thread)
            return
        }
        // A reconnect, or a request after a hand-over, seems to collide until its record is merged. That has left ahead of it.
        if let kind = packet.key.trackingPass?.kind, packet.key.trackingMatch?.label.isReservation == false,
            kind == .reserved || kind.isRequest && packet.key.isSYN
        {
            _ = receivesRows()
        }
        counters.simulated &+= 1
        simulator.simulateArrival(
            SimulatedPacket(
                key: packet.key, layout: packet.layout, bytes: UnsafeRawBufferPointer(packet.bytes).bytes,
                length: packet.length), key: UInt32(truncatingIfNeeded: packet.key.tunnelID))
        guard performArrivalTask(packet, thread) else { return }
        noteShortage()
        let decision = decision(for: packet.key)
        // Flows for unknown keys would fill the table. Only the thread with the standing flows may install one: others would remove it as
        // idle.
        if simulator.verdict.drop != .unknownKey, simulator.verdict.isCacheable {
            if installsStanding || packet.key.trackingPass != nil {
                install(decision, thread)
            } else {
                broadcast(.arrival(packet.key))
            }
        }
        countPacket(packet.key, length: packet.bytes.count)
        execute(decision, on: packet, attempt, thread)
    }

    // MARK: - Flows

    /// The verdict of the last simulation, which was that of `key`, in terms of the datapath.
    func decision(for key: FlowKey) -> Decision {
        let (actions, mask) = ActionBuilder.actions(of: simulator.verdict, epoch)
        var decision = Decision(sample: key, mask: mask, actions: actions)
        if let block = simulator.verdict.tracking?.block, let pass = key.trackingPass, pass.kind == .sent {
            let sample = block.samplingInterval.map {
                [Action.sampled(oneOf: $0, [.userspace(cookie: ActionCookies.blockSample)])]
            }
            decision.attempt = ActionBuilder.metered(
                (sample ?? []) + [.track(.attempt(zone: pass.zone))], for: key, epoch)
        }
        return decision
    }

    /// Installs the flow of the last simulation, if there is room.
    func install(_ decision: Decision, _ thread: any DatapathThread, isStanding: Bool = false) {
        guard simulator.verdict.tags.count + simulator.verdict.connectionTags.count <= AgentLimits.tagsPerFlow,
            simulator.verdict.rules.count <= AgentLimits.freeRuleSteps,
            flows.count < AgentLimits.flowsPerThread / 2 || isStanding || hasRoom(decision.sample.inPort)
        else {
            counters.tableFull &+= 1
            if flows.count >= AgentLimits.flowsPerThread / 2 { noteFlowShortage(at: decision.sample.inPort) }
            return
        }
        if decision.attempt != nil, let zone = decision.sample.trackingPass?.zone {
            var sample = decision.sample
            sample.recirculationID = TrackingPass(.commit, zone: zone).id
            let actions = ActionBuilder.actions(of: simulator.verdict, epoch, isMetered: false).actions
            install(Decision(sample: sample, mask: decision.mask, actions: actions), thread)
        }
        var flow = decision.flow
        if !stateful.isEmpty { _ = removeIfSuperseded(flow.id, thread) }
        let share = flowShare(of: decision.sample.inPort)
        guard share?.hasRoom(used: flows.count) != false || flows.find(flow.id) != nil else {
            counters.overFlowShare &+= 1
            noteFlowShortage(at: decision.sample.inPort)
            return
        }
        track(&flow, sample: decision.sample, isStanding: isStanding, share: share?.tenant, thread)
        thread.install(flow)
        counters.installed &+= 1
    }

    private func noteFlowShortage(at number: UInt32) {
        // A flow from a tunnel serves its receiver.
        var port = simulator.receiver
        if case .exterior(let sender)? = epoch.ingress(number) { port = sender }
        if let port { state.shortages.note(Shortage(.flows, of: epoch.fabric.tag(port))) }
    }

    /// Installs a flow for the last simulation, unless its connection doesn't exist yet.
    func installKnown(_ key: FlowKey, _ thread: any DatapathThread) {
        guard simulator.verdict.isCacheable, simulator.verdict.wait == nil, !simulator.verdict.beginsConnection else {
            return
        }
        let decision = decision(for: key)
        // Installing a flow over an inherited one would keep the last connection's FIN in its counters.
        if !inheritance.ended.isEmpty, inheritance.ended.remove(decision.flow.id) != nil,
            flows.find(decision.flow.id) == nil
        {
            thread.remove(decision.flow.id)
        }
        install(decision, thread)
    }

    /// Notes the flow of the last simulation, with all that it depends on.
    ///
    /// - Parameter share: counts the flow if it is new.
    func track(
        _ flow: inout Flow, sample: FlowKey, isStanding: Bool, share: TenantShare? = nil, _ thread: any DatapathThread
    ) {
        let account = account(for: sample, flow.mask)
        if let slot = flows.find(flow.id), let old = flows[slot].account?.tally.fate, old != account?.tally.fate {
            settle(flow.id, removing: false, thread)
        }
        flows.put(
            &flow, sample: sample, now: now, isStanding: isStanding, tags: simulator.verdict.tags,
            own: simulator.verdict.connectionTags, drop: flow.actions.isEmpty ? simulator.verdict.drop : nil,
            account: account, share: share, isExpensive: simulator.lastRuleSteps > AgentLimits.freeRuleSteps)
        if let tracking = simulator.verdict.tracking {
            // Flows for local pairs of ports would be too many to keep.
            let isShared = sample.trackingPass == nil || epoch.tunnelPorts.contains(PortNumber(sample.inPort))
            flows.setKind(of: flow.id, isWide: tracking.isWide, isPermanent: tracking.isPermanent && isShared)
        }
        noteConnections(of: flow.id)
        noteMissed(of: flow.id)
    }

    /// - Parameter isIdle: whether its counters have just been read, and stood still.
    func remove(_ id: FlowID, isIdle: Bool = false, _ thread: any DatapathThread) {
        if isIdle { thread.remove(id) } else { settle(id, removing: true, thread) }
        counted?.forget(id)
        if !stateful.isEmpty { releaseConnections(of: id) }
        flows.remove(id)
    }

    /// Whether a port may have one more flow, now that half of the table is in use.
    private func hasRoom(_ port: UInt32) -> Bool {
        flows.count < AgentLimits.flowsPerThread && flows.count(ofPort: port) < AgentLimits.flowsPerPort
    }

    // MARK: - Packets of devices

    /// Sends the packets that the last simulation generated.
    func sendGenerated(_ thread: any DatapathThread, generation: Int) {
        if let question = simulator.verdict.question { forward(question) }
        if let segment = simulator.verdict.bridgeSegment { return take(segment, thread, generation: generation) }
        if simulator.verdict.packets.isEmpty { return }
        let packets = simulator.verdict.packets
        let query = waitedFor
        for generated in packets where isWithinRate(generated, query) {
            send(
                generated.frame, leaving: generated.port, isRouted: generated.isRouted, answers: generated.answers,
                borrowing: generated.borrowed,
                isFromBridge: generated.isFromBridge, thread, generation: generation + 1)
        }
    }

    func isWithinRate(_ packet: GeneratedPacket, _ query: NeighborQueue.Query?) -> Bool {
        let isWithin: Bool
        switch packet.kind {
        case .request: return query.map { neighborQueue.shouldAsk($0) } ?? false
        case .error:
            isWithin = budgets.errors[packet.port, default: EventBudget(perSecond: AgentLimits.errorsPerSecond)].take(
                now: now)
        case .answer: return mayAnswer(packet.port)
        }
        if !isWithin { counters.rateLimited &+= 1 }
        return isWithin
    }

    /// Whether one more answer may go to a port.
    func mayAnswer(_ port: PortIndex) -> Bool {
        let budget = EventBudget(perSecond: AgentLimits.answersPerSecond)
        if budgets.answers[port, default: budget].take(now: now) { return true }
        counters.rateLimited &+= 1
        return false
    }

    /// Sends a frame that a virtual device generated, out of one of the device's ports.
    func send(
        _ frame: [UInt8], leaving port: PortIndex, isRouted: Bool = false, answers: [ConnectionUse] = [],
        borrowing rows: [PathRow] = [], isFromBridge: Bool = false, _ thread: any DatapathThread, generation: Int
    ) {
        guard generation <= AgentLimits.generations else { return }
        var attempts = 0
        repeat {
            simulateGenerated(frame, leaving: port, isRouted, answers, isFromBridge, borrowing: rows)
            attempts += 1
        } while !learnFromVerdict(thread) && attempts < AgentLimits.translationAttempts
        if simulator.verdict.wait != nil {
            park(OwnedPacket(bytes: frame), .leaving(epoch.fabric.tag(port), isRouted: isRouted, answers: answers))
        } else {
            var frame = frame
            simulator.verdict.edit?.apply(to: &frame)
            thread.execute(decision(for: FlowKey()).packetActions, on: OwnedPacket(bytes: frame))
        }
        sendGenerated(thread, generation: generation)
    }

    func simulateGenerated(
        _ frame: [UInt8], leaving port: PortIndex, _ isRouted: Bool, _ answers: [ConnectionUse],
        _ isFromBridge: Bool = false, borrowing rows: [PathRow] = []
    ) {
        counters.simulated &+= 1
        frame.withUnsafeBytes { bytes in
            var layout = PacketLayout()
            let key = FlowKey(parsing: bytes.bytes, layout: &layout)
            let length = layout.networkLength > 0 ? layout.networkLength : bytes.count - Int(layout.network)
            simulator.simulateGenerated(
                SimulatedPacket(key: key, layout: layout, bytes: bytes.bytes, length: length), leaving: port,
                isRouted: isRouted, answers: answers, borrowing: rows, isFromBridge: isFromBridge)
        }
    }
}
