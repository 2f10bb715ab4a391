// SPDX-License-Identifier: Apache-2.0
import Datapath
import DequeModule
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
        case epoch(Epoch, changed: Set<Tag>, adopted: Reply<Bool>? = nil)
        /// The flows with these tags may be wrong.
        case invalidate(Set<Tag>)
        /// All other hosts have reported that they have no state with these tags.
        case unknown(Set<Tag>)
        /// A packet arrived by tunnel and no flow matched it. The thread that keeps the standing flows installs one.
        case arrival(FlowKey)
        /// Learned entries that expire soon unless they are still in use.
        case confirm([Learned])
        /// Continue to remove the idle flows of one thread.
        case removeIdle(thread: Int)
        /// Flows of an earlier run: keep those that are still right, remove the others.
        case inherit([InheritedFlow])
        case report(Reply<[FlowReport]>)
        /// Report whether a flow would be decided differently now.
        case check(FlowID, Reply<Bool>)
        case count(Reply<AgentCounters>)
        case rules(Reply<[RuleReport]>)
        case probe([Probe])
        /// Send a machine the answer to its DNS question.
        case deliver([UInt8], to: NameQuestion)
        /// Send frames of a bridge out of a port of this host.
        case deliverAll([[UInt8]], port: Tag)
    }

    /// Ingress port, tunnel key and VLAN for which a standing flow was installed.
    struct Arrival: Hashable {
        var port: UInt32
        var tunnelKey: UInt64
        var vlanTCI: UInt16

        init(_ key: FlowKey) { (port, tunnelKey, vlanTCI) = (key.inPort, key.tunnelID, key.vlanTCI) }
    }

    let mailbox = Mutex<[Message]>([])

    let index: Int
    let installsStanding: Bool
    /// Whether threads share flows. Then this thread also installs those for the return direction.
    let sharesFlows: Bool
    let state: StateTable
    /// Receives BFD packets of other hosts.
    let prober: PathProber?
    let clock: @Sendable () -> UInt64
    let broadcast: @Sendable (Message) -> Void

    var epoch: Epoch
    var simulator: Simulator
    var flows = FlowIndex()
    var standing: [Arrival: FlowID] = [:]
    var neighborQueue = NeighborQueue()
    /// Flows of an earlier run that can't be decided before a neighbor answers. They stay in the datapath meanwhile.
    var undecided: [Tag: [InheritedFlow]] = [:]
    /// Packets that wait for state of another host.
    var stateQueryQueue = StateQueryQueue()
    /// Packets for ports that may be moving to this host.
    var strays = MovedPortBuffer()
    var wantBudget = RateLimit(perSecond: AgentLimits.wantsPerSecond)
    /// Flows that drop packets because no host knew their connection, with the time of that decision.
    var flowsMissingState: [FlowID: UInt64] = [:]
    /// The same in order of time, with outdated entries of flows that were decided again since.
    var missingStateQueue: Deque<(id: FlowID, decided: UInt64)> = []
    var counters = AgentCounters()
    var errorBudget: [PortIndex: RateLimit] = [:]
    var answerBudget: [PortIndex: RateLimit] = [:]
    /// Limits of DNS questions to other servers, by port.
    var questionBudget: [Tag: RateLimit] = [:]
    /// Flows of tracked connections. Their packets keep the connections alive.
    var stateful: [FlowID: StatefulFlow] = [:]
    var logBudget: [RuleReference: RateLimit] = [:]
    let logRule: @Sendable (RuleLog) -> Void
    /// Forwards DNS questions to other servers. The answer arrives as ``Message/deliver(_:to:)``.
    let forwardQuestion: @Sendable (NameQuestion) -> Void
    let nameConnections: SharedNameConnections
    /// Time of the next retransmissions and time-outs of ``nameConnections``.
    var nextNameTick: UInt64 = 0
    var ruleCounts = RuleCounts()
    var nextExpiry: UInt64 = 0
    /// Schedule of router advertisements to machines.
    var advertised = AdvertisementSchedule()
    /// Schedule of multicast membership queries to machines.
    var groupSchedule = GroupSchedule()
    /// Idle flows that are still to be removed.
    var idle: [FlowID] = []
    var now: UInt64 = 0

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
        forwardQuestion: @escaping @Sendable (NameQuestion) -> Void = { _ in },
        nameConnections: SharedNameConnections = SharedNameConnections()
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
        self.nameConnections = nameConnections
        simulator = Simulator(fabric: epoch.fabric, state: state)
    }

    /// Re-evaluates the flows with these tags on all packet threads of this host.
    func announce(_ tags: Set<Tag>) { broadcast(.invalidate(tags)) }

    package func post(_ message: Message) { mailbox.withLock { $0.append(message) } }

    // MARK: - Upcalls

    package func upcall(_ packet: borrowing UpcallPacket, _ thread: any DatapathThread) {
        if packet.cookie & 0xff == ActionCookies.sampled {
            epoch.recorder?.note(packet, now: wallMilliseconds())
            return
        }
        now = clock()
        switch epoch.ingress(packet.key.inPort) {
        case .exterior(let port): decide(packet, at: port, thread)
        case .tunnel(let encapsulation):
            if packet.key.tunnelID == UInt64(TunnelKeys.probe) {
                prober?.receive(packet, by: encapsulation)
            } else {
                arrive(packet, thread)
            }
        case nil: counters.unbound &+= 1
        }
    }

    private func simulate(_ packet: borrowing UpcallPacket, at port: PortIndex) {
        counters.simulated &+= 1
        simulator.simulate(
            SimulatedPacket(
                key: packet.key, layout: packet.layout, bytes: UnsafeRawBufferPointer(packet.bytes).bytes,
                length: packet.length),
            at: port)
    }

    func decide(_ packet: borrowing UpcallPacket, at port: PortIndex, _ thread: any DatapathThread) {
        if let mac = epoch.fabric.newMAC(in: packet.key, at: port) {
            epoch.machines?.note(mac, at: epoch.fabric.path(port), now: now)
        }
        // Replicate state before the packet leaves: another host may get the answer, and has to know the connection by then.
        var attempts = 0
        repeat {
            simulate(packet, at: port)
            attempts += 1
            if attempts == 1, picksUp(packet.key) {
                let tag = epoch.fabric.tag(port)
                if mayWaitForState(tag) { return waitForState(packet.owned(), tag) }
                if !mayPickUp { simulator.refuse(.notCaughtUp) }
            } else if attempts == 1, lacksState, !simulator.verdict.outputs.isEmpty {
                // Learn nothing from this packet yet: it may be an answer that has to be translated.
                let tag = epoch.fabric.tag(port)
                if mayWaitForState(tag) { return waitForState(packet.owned(), tag) }
            }
            if givesAddress, !mayPickUp { simulator.refuse(.notCaughtUp) }
        } while !learnFromVerdict(thread, at: port) && attempts < AgentLimits.translationAttempts
        if simulator.verdict.wait != nil {
            park(packet.owned(), .ingress(epoch.fabric.tag(port)))
            sendGenerated(thread, generation: 0)
            return
        }
        if lacksState, simulator.verdict.outputs.isEmpty {
            let tag = epoch.fabric.tag(port)
            if mayWaitForState(tag) { return waitForState(packet.owned(), tag) }
        }
        let (actions, mask) = ActionBuilder.actions(of: simulator.verdict, epoch)
        let begins = simulator.verdict.beginsConnection
        if simulator.verdict.isCacheable, !begins, !isOpening(packet.key) {
            install(Flow(key: packet.key, mask: mask, actions: actions), sample: packet.key, thread)
        }
        count(simulator.verdict, packet.key, packet.bytes.count, at: port)
        if simulator.verdict.fragmentSize > 0 {
            sendFragments(of: packet.owned(), actions, thread)
            return sendGenerated(thread, generation: 0)
        }
        // Send without the flow's length check: the simulator has already answered packets that are too long and can't be fragmented.
        if let edit = simulator.verdict.edit {
            // The datapath can't rewrite ICMP identifiers, nor the packet that an ICMP error quotes.
            var edited = packet.owned()
            edit.apply(to: &edited.bytes)
            thread.execute(withoutCheck(actions), on: edited)
            sendGenerated(thread, generation: 0)
            return
        }
        let makesPackets = !simulator.verdict.packets.isEmpty
        if !begins || makesPackets {
            thread.execute(withoutCheck(actions), on: packet)
            sendGenerated(thread, generation: 0)
            if !begins { return }
        }
        // Decide the flow for the following packets separately, now that the connection exists. Install it before the first packet leaves:
        // the answer may come at once.
        var key = packet.key
        if key.ipProtocol == IPProtocol.tcp, key.tcpFlags & TCPFlags.ack == 0 {
            // Segments without ACK are always decided, so that reused ports begin a new connection. All later segments have ACK.
            key.tcpFlags = TCPFlags.ack
            counters.simulated &+= 1
            resimulate(key)
        } else {
            simulate(packet, at: port)
        }
        installKnown(key, thread)
        if sharesFlows { installReturn(thread) }
        if !makesPackets { thread.execute(withoutCheck(actions), on: packet) }
    }

    /// Whether a packet opens or resets a tracked TCP connection. Such packets get no flow.
    func isOpening(_ key: FlowKey) -> Bool {
        key.ipProtocol == IPProtocol.tcp && key.tcpFlags & TCPFlags.ack == 0
            && !(simulator.verdict.connections.isEmpty && simulator.verdict.translations.isEmpty)
    }

    /// Installs a flow for the last simulation, unless its connection doesn't exist yet.
    func installKnown(_ key: FlowKey, _ thread: any DatapathThread) {
        guard simulator.verdict.isCacheable, simulator.verdict.wait == nil, !simulator.verdict.beginsConnection else {
            return
        }
        let (actions, mask) = ActionBuilder.actions(of: simulator.verdict, epoch)
        install(Flow(key: key, mask: mask, actions: actions), sample: key, thread)
    }

    /// Forwards a packet that arrived by tunnel. The underlay is trusted: a forged tunnel source can reach every virtual network.
    func arrive(_ packet: borrowing UpcallPacket, _ thread: any DatapathThread) {
        if holdsStray(packet) { return }
        let actions = decideArrival(
            SimulatedPacket(
                key: packet.key, layout: packet.layout, bytes: UnsafeRawBufferPointer(packet.bytes).bytes,
                length: packet.length), thread)
        thread.execute(actions, on: packet)
    }

    /// Decides a packet that arrived by tunnel, and installs the flow.
    func decideArrival(_ packet: borrowing SimulatedPacket, _ thread: any DatapathThread) -> [Action] {
        counters.simulated &+= 1
        simulator.simulateArrival(packet, key: UInt32(truncatingIfNeeded: packet.key.tunnelID))
        let (actions, mask) = ActionBuilder.actions(of: simulator.verdict, epoch)
        // Flows for unknown keys would fill the table. Only the thread with the standing flows may install one: others would remove it as
        // idle.
        if simulator.verdict.drop != .unknownKey, simulator.verdict.isCacheable {
            if installsStanding {
                install(Flow(key: packet.key, mask: mask, actions: actions), sample: packet.key, thread)
            } else {
                broadcast(.arrival(packet.key))
            }
        }
        if let reason = simulator.verdict.drop { counters.drops[reason, default: 0] &+= 1 }
        return actions
    }

    func withoutCheck(_ actions: [Action]) -> [Action] {
        if case .checkLength(_, _, let fits)? = actions.first { return fits }
        return actions
    }

    func install(
        _ decided: Flow, sample: FlowKey, _ thread: any DatapathThread, isStanding: Bool = false
    ) {
        guard simulator.verdict.tags.count + simulator.verdict.connectionTags.count <= AgentLimits.tagsPerFlow,
            flows.count < AgentLimits.flowsPerThread / 2 || isStanding || hasRoom(sample.inPort)
        else {
            counters.tableFull &+= 1
            return
        }
        var flow = decided
        flows.put(
            &flow, sample: sample, now: now, isStanding: isStanding, tags: simulator.verdict.tags,
            own: simulator.verdict.connectionTags)
        thread.install(flow)
        if flow.actions.isEmpty { flows.setDrop(simulator.verdict.drop, of: flow.id) }
        if !simulator.verdict.rules.isEmpty {
            flows.setMatchedRules(ruleCounts.place(of: simulator.verdict.rules, epoch.fabric), of: flow.id)
        }
        counters.installed &+= 1
        noteConnections(of: flow.id)
        noteMissed(of: flow.id)
    }

    /// Whether a port may have one more flow, now that half of the table is in use.
    private func hasRoom(_ port: UInt32) -> Bool {
        flows.count < AgentLimits.flowsPerThread && flows.count(ofPort: port) < AgentLimits.flowsPerPort
    }

    func count(_ verdict: borrowing Verdict, _ key: FlowKey, _ length: Int, at port: PortIndex) {
        if !verdict.logs.isEmpty { log(verdict, key, at: port) }
        if !verdict.rules.isEmpty {
            ruleCounts.count(ruleCounts.place(of: verdict.rules, epoch.fabric), packets: 1, bytes: UInt64(length))
        }
        guard let reason = verdict.drop else { return }
        counters.drops[reason, default: 0] &+= 1
        if reason == .spoofedMAC || reason == .spoofedAddress {
            epoch.machines?.refuse(
                .init(mac: key.etherSource, fault: .init(reason, key), seen: now), at: epoch.fabric.path(port))
        }
    }

    func park(_ packet: OwnedPacket, _ origin: NeighborQueue.Parked.Origin) {
        guard let query = waitedFor else { return }
        let isParked = neighborQueue.park(.init(packet: packet, origin: origin), for: query, now: now)
        if isParked { counters.parked &+= 1 } else { counters.parkingFull &+= 1 }
    }

    /// The neighbor whose MAC the last simulation needs.
    var waitedFor: NeighborQueue.Query? {
        simulator.verdict.wait.map { .init(address: $0.address, port: epoch.fabric.tag($0.port)) }
    }

    /// Learns what the last simulation taught, and replicates it to other hosts.
    ///
    /// - Parameters:
    ///   - isPacket: whether a packet was simulated. Otherwise it was a flow of an earlier run, from which only connections are learned.
    ///   - port: the ingress port.
    /// - Returns: whether the verdict stands. It doesn't if another packet took the proposed translation port meanwhile: simulate again.
    @discardableResult
    func learnFromVerdict(_ thread: any DatapathThread, isPacket: Bool = true, at port: PortIndex? = nil) -> Bool {
        if simulator.verdict.learned.isEmpty { return true }
        var news: Set<Tag> = []
        var stands = true
        var newEntries = NewLogEntries()
        // Count connections to the port of the sender, even if the packet comes back from a service.
        let owner = port.map { epoch.fabric.owner(of: simulator.ingress ?? $0) }
        for learned in simulator.verdict.learned {
            if !isPacket, !learned.isOfConnection { continue }
            switch state.learn(learned, owner: owner, now: now, newEntries: &newEntries) {
            case .news: news.formUnion(learned.tags)
            case .known: break
            case .conflict: stands = false
            case .refused:
                // Drop the packet. Without its connection the answers would be dropped. An unrecorded lease could be given out twice.
                if learned.isOfConnection { simulator.refuse() }
                if case .lease = learned { simulator.refuse() }
            }
        }
        replicate(newEntries, news: news)
        if !news.isEmpty { announce(news) }
        if !stands { simulator.refuse() }
        return stands
    }

    /// Sends the packets that the last simulation generated.
    func sendGenerated(_ thread: any DatapathThread, generation: Int) {
        if let question = simulator.verdict.question { forward(question) }
        if let segment = simulator.verdict.nameSegment { return take(segment, thread, generation: generation) }
        if simulator.verdict.packets.isEmpty { return }
        let packets = simulator.verdict.packets
        let query = waitedFor
        for generated in packets where isWithinRate(generated, query) {
            send(
                generated.frame, leaving: generated.port, isRouted: generated.isRouted, answers: generated.answers,
                isFromBridge: generated.isFromBridge, thread, generation: generation + 1)
        }
    }

    func isWithinRate(_ packet: GeneratedPacket, _ query: NeighborQueue.Query?) -> Bool {
        let isWithin: Bool
        switch packet.kind {
        case .request: return query.map { neighborQueue.shouldAsk($0) } ?? false
        case .error:
            isWithin = errorBudget[packet.port, default: RateLimit(perSecond: AgentLimits.errorsPerSecond)].take(
                now: now)
        case .answer: return mayAnswer(packet.port)
        }
        if !isWithin { counters.rateLimited &+= 1 }
        return isWithin
    }

    /// Whether one more answer may go to a port.
    func mayAnswer(_ port: PortIndex) -> Bool {
        let budget = RateLimit(perSecond: AgentLimits.answersPerSecond)
        if answerBudget[port, default: budget].take(now: now) { return true }
        counters.rateLimited &+= 1
        return false
    }

    /// Sends a frame that a virtual device generated, out of one of the device's ports.
    func send(
        _ frame: [UInt8], leaving port: PortIndex, isRouted: Bool = false, answers: [ConnectionUse] = [],
        isFromBridge: Bool = false, _ thread: any DatapathThread, generation: Int
    ) {
        guard generation <= AgentLimits.generations else { return }
        var attempts = 0
        repeat {
            simulateGenerated(frame, leaving: port, isRouted, answers, isFromBridge)
            attempts += 1
        } while !learnFromVerdict(thread) && attempts < AgentLimits.translationAttempts
        if simulator.verdict.wait != nil {
            park(OwnedPacket(bytes: frame), .leaving(epoch.fabric.tag(port), isRouted: isRouted, answers: answers))
        } else {
            let (actions, _) = ActionBuilder.actions(of: simulator.verdict, epoch)
            var frame = frame
            simulator.verdict.edit?.apply(to: &frame)
            thread.execute(withoutCheck(actions), on: OwnedPacket(bytes: frame))
        }
        sendGenerated(thread, generation: generation)
    }

    func simulateGenerated(
        _ frame: [UInt8], leaving port: PortIndex, _ isRouted: Bool, _ answers: [ConnectionUse],
        _ isFromBridge: Bool = false
    ) {
        counters.simulated &+= 1
        frame.withUnsafeBytes { bytes in
            var layout = PacketLayout()
            let key = FlowKey(parsing: bytes.bytes, layout: &layout)
            let length = layout.networkLength > 0 ? layout.networkLength : bytes.count - Int(layout.network)
            simulator.simulateGenerated(
                SimulatedPacket(key: key, layout: layout, bytes: bytes.bytes, length: length), leaving: port,
                isRouted: isRouted, answers: answers, isFromBridge: isFromBridge)
        }
    }
}
