// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Ownership
import Simulation
import Wire

/// A packet is decided when it arrives, and again after each wait for a neighbor or for state of other hosts.
enum Attempt: Equatable {
    /// The packet is that of the current upcall.
    case first
    /// The packet has waited for state, and may do so for the rest of its time.
    case again(since: UInt64, times: Int)
    /// The packet may not wait for state.
    case last

    var hasQueried: Bool { if case .again(_, let times) = self { times > 0 } else { self == .last } }
}

/// Packets that enter the virtual network on this host.
extension PacketThread {
    /// Decides a packet and carries that out. The order matters, because an answer may come at once, and on any host:
    ///
    /// 1. Simulate. If the verdict may be wrong without state that another host has, read what has arrived, or wait.
    /// 2. Learn, and replicate to the hosts where the answer may arrive.
    /// 3. Wait for a neighbor's MAC, or for state that may let a dropped packet through.
    /// 4. Install the flow.
    /// 5. Send the packet, then those that devices made.
    ///
    /// - Returns: false if the packet waits for state.
    @discardableResult
    func decide(
        _ packet: borrowing UpcallPacket, at port: PortIndex, _ attempt: Attempt, _ thread: any DatapathThread
    ) -> Bool {
        defer {
            if !simulator.takenPorts.isEmpty { simulator.takenPorts = [] }
            simulator.isBlockFull = false
        }
        if let wait = simulateWithState(packet, at: port, attempt, thread) { return wait != .forState }
        learn(from: packet, at: port, thread)
        if let wait = holdUndeliverable(packet, at: port, attempt, thread) { return wait != .forState }
        publishReservation(of: packet.key, at: port)
        carryOut(packet, at: port, attempt, thread)
        return true
    }

    /// Why a packet leaves ``decide(_:at:_:_:)`` early.
    enum Wait { case forState, forLookup, forRestore, forNeighbor }

    /// Step 1. Leaves a verdict that may be acted on, unless the packet waits.
    private func simulateWithState(
        _ packet: borrowing UpcallPacket, at port: PortIndex, _ attempt: Attempt, _ thread: any DatapathThread
    ) -> Wait? {
        if packet.key.ipFragment == FragmentKind.later, attempt != .last,
            stateQueryQueue.holdBehindFirst(packet, at: epoch.fabric.tag(port))
        {
            return .forState
        }
        simulate(packet, at: port)
        if !simulator.verdict.missed.isEmpty || simulator.verdict.lacksNextHop, receivesRows() {
            simulate(packet, at: port)
        }
        if let request = simulator.blockRequest { provideBlock(for: request, packet, at: port, thread) }
        reservedLabel = nil
        guard let ruling = findOwner(of: packet, at: port, attempt, thread) else { return .forLookup }
        // A packet that lacks its next hop's MAC waits for that first, and queries afterwards. One that is dropped below gets no
        // such second attempt.
        if ruling.waits, simulator.verdict.wait == nil || comesTooEarly(packet.key, at: port) {
            if holdsForState(packet, at: port, attempt, asksAgain: ruling.action != .query) { return .forState }
            if ruling.action == .require { simulator.refuse(.notCaughtUp) }
        }
        if comesTooEarly(packet.key, at: port) || refusesNewConnections && simulator.verdict.beginsConnection {
            simulator.refuse(.notCaughtUp)
        }
        return nil
    }

    /// Step 2. Simulates again if another connection has taken the proposed source port.
    private func learn(from packet: borrowing UpcallPacket, at port: PortIndex, _ thread: any DatapathThread) {
        for attempt in 1...AgentLimits.translationAttempts {
            if attempt > 1 { simulate(packet, at: port) }
            if reserveTuples(of: packet.key, at: port), reserveFragmentsAtServer(), learnFromVerdict(thread, at: port) {
                return
            }
        }
    }

    /// Step 3.
    private func holdUndeliverable(
        _ packet: borrowing UpcallPacket, at port: PortIndex, _ attempt: Attempt, _ thread: any DatapathThread
    ) -> Wait? {
        if case .awaitRestore(let closed)? = simulator.verdict.tracking?.task, holdsForRestore(packet, of: closed) {
            return .forRestore
        }
        noteShortage()
        if simulator.verdict.wait != nil {
            park(packet.owned(), .ingress(epoch.fabric.tag(port)))
            sendGenerated(thread, generation: 0)
            return .forNeighbor
        }
        guard simulator.verdict.outputs.isEmpty, case let situation = situation(of: packet.key),
            situation.isUnknownConnection
        else { return nil }
        // The receiver may have sent a request since the last query. Fragments can't find out by a lookup in its zone.
        let asksAgain =
            (situation.isFirstFragment || situation.packet == .synACK) && queryBudgets.repeated.take(now: now)
        if holdsForState(packet, at: port, attempt, asksAgain: asksAgain) { return .forState }
        if !simulator.verdict.packets.isEmpty, situation.ruleBeforeRejecting().action == .drop {
            simulator.refuse(.notCaughtUp)
        }
        return nil
    }

    /// Steps 4 and 5: installs the flow of the packet that was simulated last, and sends the packet.
    private func carryOut(
        _ packet: borrowing UpcallPacket, at port: PortIndex, _ attempt: Attempt, _ thread: any DatapathThread
    ) {
        let decision = decision(for: packet.key)
        let begins = simulator.verdict.beginsConnection
        let isOfFlood = isOfFlood(at: port)
        counters.lostCopies &+= UInt64(simulator.lastLostCopies)
        if simulator.verdict.isCacheable, !begins, !isOfFlood, !isOpening(packet.key) { install(decision, thread) }
        if packet.key.ipFragment == FragmentKind.first || simulator.verdict.fragmentSize > 0,
            !simulator.verdict.isCacheable
        {
            if tagsOfFragments.count > AgentLimits.tagsOfFragments { tagsOfFragments = [] }
            tagsOfFragments.formUnion(simulator.verdict.tags)
        }
        report(simulator.verdict, packet.key, at: port)
        // A flow that passes a packet up has counted it, as passed.
        if packet.cookie != ActionCookies.tooLong || simulator.verdict.drop != nil {
            countPacket(packet.key, length: packet.bytes.count)
        }
        defer { if isOfFlood, let refusal = generalRefusal(of: packet.key) { install(refusal, thread) } }
        if let tracking = simulator.verdict.tracking, simulator.verdict.translations.isEmpty {
            let tuple = packet.key.tuple
            // A lookup may pass the packet up again at once, which overwrites the verdict.
            execute(decision, on: packet, attempt, thread)
            if tracking.needsRecord, case .commit(let commit)? = tracking.atSender {
                thread.synchronize()
                collector?.publish(tuple, in: commit.zone, now: now)
            }
        } else if simulator.verdict.fragmentSize > 0 {
            sendFragments(of: packet.owned(), decision.packetActions, thread)
            sendGenerated(thread, generation: 0)
        } else if let edit = simulator.verdict.edit {
            // The datapath can't rewrite ICMP identifiers, nor the packet that an ICMP error quotes.
            var edited = packet.owned()
            edit.apply(to: &edited.bytes)
            thread.execute(decision.packetActions, on: edited)
            sendGenerated(thread, generation: 0)
        } else if begins, simulator.verdict.packets.isEmpty {
            installConnection(of: packet, at: port, thread)
            execute(decision, on: packet, attempt, thread)
        } else {
            execute(decision, on: packet, attempt, thread)
            // Packets of devices go ahead of a connection's flow, because deciding that overwrites the verdict.
            sendGenerated(thread, generation: 0)
            if begins { installConnection(of: packet, at: port, thread) }
        }
    }

    func execute(
        _ decision: Decision, on packet: borrowing UpcallPacket, _ attempt: Attempt, _ thread: any DatapathThread
    ) {
        // The datapath holds only the packet of its current upcall.
        guard attempt == .first else { return thread.execute(decision.packetActions, on: packet.owned()) }
        thread.execute(decision.packetActions, on: packet)
    }

    /// Installs the flows of the packets that follow a connection's first one. They are decided separately, now that the
    /// connection exists.
    private func installConnection(of packet: borrowing UpcallPacket, at port: PortIndex, _ thread: any DatapathThread)
    {
        var key = packet.key
        let isReserved = reservedLabel != nil && key.trackingPass != nil
        if isReserved { key.trackingMatch = reservedLabel.map { TrackingMatch($0, isReply: false) } }
        if key.ipProtocol == IPProtocol.tcp && key.tcpFlags & TCPFlags.ack == 0 || isReserved {
            // Segments without ACK are always decided, so that reused ports begin a new connection. All later segments have ACK.
            if key.ipProtocol == IPProtocol.tcp { key.tcpFlags = TCPFlags.ack }
            counters.simulated &+= 1
            resimulate(key)
        } else {
            simulate(packet, at: port)
        }
        installKnown(key, thread)
        if sharesFlows { installReturn(thread) }
    }

    /// Decides a packet that has waited. Returns false if it waits for state again.
    @discardableResult
    func decide(kept: OwnedPacket, at port: PortIndex, _ attempt: Attempt, _ thread: any DatapathThread) -> Bool {
        kept.parsed { decide($0, at: port, attempt, thread) }
    }

    /// Decides packets that waited for a neighbor.
    func resume(_ packets: [NeighborQueue.Parked], _ thread: any DatapathThread) {
        for parked in packets {
            switch parked.origin {
            case .leaving(let tag, let isRouted, let answers):
                guard let port = epoch.fabric.port(tag) else { continue }
                send(
                    parked.packet.bytes, leaving: port, isRouted: isRouted, answers: answers, thread, generation: 1)
            case .ingress(let tag):
                guard let port = epoch.fabric.port(tag) else { continue }
                decide(kept: parked.packet, at: port, .again(since: now, times: 0), thread)
            }
        }
    }

    func simulate(_ packet: borrowing UpcallPacket, at port: PortIndex) {
        counters.simulated &+= 1
        if !ruleDebts.isEmpty { limitRuleSteps(at: port) }
        defer {
            if simulator.lastRuleSteps > AgentLimits.freeRuleSteps { chargeRuleSteps(at: port) }
            simulator.maxRuleSteps = SimulationLimits.ruleSteps
        }
        simulator.blockRequest = nil
        simulator.isSenderBusy = packet.key.recirculationID != 0 && isBusy(port, packet.key)
        let bytes = UnsafeRawBufferPointer(packet.bytes)
        let simulated = SimulatedPacket(
            key: packet.key, layout: packet.layout, bytes: bytes.bytes, length: packet.length)
        if isArrival(packet.key) {
            simulator.simulateArrival(simulated, key: UInt32(truncatingIfNeeded: packet.key.tunnelID))
        } else {
            simulator.simulate(simulated, at: port)
        }
    }

    /// Whether a packet opens or resets a tracked TCP connection. Such packets get no flow.
    func isOpening(_ key: FlowKey) -> Bool {
        key.ipProtocol == IPProtocol.tcp && key.tcpFlags & TCPFlags.ack == 0
            && !(simulator.verdict.connections.isEmpty && simulator.verdict.translations.isEmpty)
    }

    /// Reports the limit for which the last simulated packet is dropped.
    func noteShortage() {
        guard let shortage = simulator.verdict.shortage else { return }
        state.shortages.note(shortage)
        if let owner = simulator.verdict.refusedOwner { state.countRefusal(shortage, of: owner) }
    }

    func noteFullQueue(at port: Tag) { state.shortages.note(Shortage(.heldPackets, of: port)) }

    func report(_ verdict: borrowing Verdict, _ key: FlowKey, at port: PortIndex) {
        if !verdict.logs.isEmpty { log(verdict, key, at: port) }
        guard let reason = verdict.drop else { return }
        if reason == .spoofedMAC || reason == .spoofedAddress {
            epoch.machines?.refuse(
                .init(mac: key.etherSource, fault: .init(reason, key), seen: now), at: epoch.fabric.path(port))
        }
    }

    func park(_ packet: OwnedPacket, _ origin: NeighborQueue.Parked.Origin) {
        guard let query = waitedFor else { return }
        // Any burst to an unused address fills the queue of one neighbor, so that is no shortage.
        if !neighborQueue.watch(query, now: now) || neighborQueue.count >= AgentLimits.parkedPerThread {
            state.shortages.note(Shortage(.neighborQueries, of: query.port))
        }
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
        let owner = port.map { simulator.chargedOwner(at: $0) }
        // The tables of rows don't know the datapath's connections, which count against the same quotas.
        if let owner, state.isCounted(owner.tenant), simulator.verdict.beginsConnection,
            let shortage = simulator.verdict.learned.lazy.filter(\.isOfConnection)
                .compactMap({ [state] in state.shortage(for: $0, owner: owner) }).first
        {
            simulator.refuse(for: shortage, of: owner)
            return true
        }
        for learned in simulator.verdict.learned {
            if !isPacket, !learned.isOfConnection { continue }
            // No packet has just passed. The flow's counters tell a known translation when the last one did.
            if !isPacket, case .translation(let use, _) = learned, !use.isNew { continue }
            switch state.learn(learned, owner: owner, now: now, newEntries: &newEntries) {
            case .news: news.formUnion(learned.tags)
            case .known: break
            case .conflict: stands = false
            case .refused:
                guard learned.isNeededToForward else { break }
                if let shortage = owner.flatMap({ state.shortage(for: learned, owner: $0) }) {
                    simulator.refuse(for: shortage, of: nil)
                } else {
                    simulator.refuse()
                }
            }
        }
        replicate(newEntries, news: news)
        if !news.isEmpty { announce(news) }
        if !stands { simulator.refuse() }
        return stands
    }
}
