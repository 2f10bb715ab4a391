// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Linux
import Ownership
import Simulation
import Synchronization
import Topology
import Wire

/// Reactions to messages and to the passing of time: new topologies, changed state, idle flows.
extension PacketThread {
    package func wake(_ thread: any DatapathThread) {
        now = clock()
        backlog.beginSlice(now: now)
        if state.suspectsAnyHost { suspicionEffectsUntil = now + AgentLimits.gossipRecoveryNanoseconds }
        if index == 0, let prober {
            for probe in prober.tick(now: now) { thread.execute(probe.actions, on: OwnedPacket(bytes: probe.frame)) }
        }
        let mail = mailbox.withLock { exchange(&$0, with: Mailbox()) }
        counters.rateLimited &+= UInt64(mail.dropped)
        for message in mail.messages {
            switch message {
            case .epoch(let epoch, let changed, let reply):
                adopt(epoch, changed, thread)
                reply?.put(true)
            case .revalidated(let reply): backlog.notifyWhenValid(reply)
            case .invalidate(let tags): invalidate(tags, thread)
            case .unknown(let tags): decide(stateQueryQueue.take(unknown: tags, now: now), isOver: true, thread)
            case .arrival(let key): if installsStanding { installArrival(key, thread) }
            case .confirm(let expiring): confirm(expiring, thread)
            case .inherit(let inherited):
                (backlog.inherited, inheritance.began) = ((inherited[...], InheritedUse(inherited)), now)
            case .refuseNewConnections: refusesNewConnections = true
            case .removeHandshakeFlows(let reply):
                removeHandshakeFlows(thread)
                reply?.put(true)
            case .report, .reportUse: backlog.requests.append(message)
            case .count, .rules, .measures:
                // Fresh counters, unless reading them would take too much of the thread's time.
                if backlog.sweep == nil, now >= backlog.nextReading {
                    backlog.requests.append(message)
                } else {
                    reply(to: message, flows: [])
                }
            case .check(let id, let reply): reply.put(flows.find(id).map { isStale(flows[$0]) } ?? false)
            case .deliver(let answer, let question): deliverForwarded(answer, to: question, thread)
            case .deliverPage(let response, let page): deliver(response, to: page, thread, generation: 0)
            case .deliverAll(let frames, let port):
                guard let index = epoch.fabric.port(port) else { continue }
                for frame in frames { send(frame, leaving: index, isFromBridge: true, thread, generation: 1) }
            case .emit(let frames, let port):
                guard let number = epoch.fabric.port(port).flatMap(epoch.number(of:)) else { continue }
                for frame in frames { thread.execute([.output(number)], on: OwnedPacket(bytes: frame)) }
            case .announceContainers(let all):
                let room = AgentLimits.queuedAnnouncements - backlog.announcements.count
                backlog.announcements += all.prefix(room)
                counters.rateLimited &+= UInt64(max(0, all.count - room))
            case .announce(let addresses): counters.rateLimited &+= UInt64(addressSchedule.add(addresses, now: now))
            case .trafficLog(let reply): reply.put(trafficLog)
            }
        }
        if !mail.mergedTags.isEmpty { invalidate(mail.mergedTags, thread) }
        // Packets that wait are decided again when their time is up.
        if mail.invalidatesAll { revalidateAll() }
        decide(stateQueryQueue.takeDue(now: now), isOver: true, thread)
        removeFlowsMissingState(thread)
        releaseRestored([], thread)
        reviewInherited(thread)
        releaseStrays(thread)
        advertise(thread)
        tickBridgeConnections(thread)
        var silent: Set<Tag> = []
        for due in neighborQueue.due(now: now) {
            switch due {
            case .ask(let query): ask(query, thread)
            case .unreachable(let query, let packets):
                state.markUnreachable(query.address, port: query.port, now: now)
                silent.insert(query.tag)
                resume(packets, thread)
            }
        }
        if !silent.isEmpty { announce(silent) }
        workOnBacklog(thread)
    }

    private func invalidate(_ tags: Set<Tag>, _ thread: any DatapathThread) {
        // Take the parked packets out first: re-evaluated flows may start to wait for the same neighbors again.
        let parked = neighborQueue.take(tags)
        revalidate(tags, for: .state, thread)
        resume(parked, thread)
        releaseRestored(tags, thread)
        decide(stateQueryQueue.take(tags), isOver: false, thread)
        for tag in inheritance.undecided.isEmpty ? [] : tags {
            if let waited = inheritance.undecided.removeValue(forKey: tag) { inherit(waited, thread) }
        }
    }

    /// The key in ``Inheritance/undecided`` of flows that wait for the tables of other hosts.
    private static let catchUpTag = Tag(bits: 0)

    package var nextWake: UInt64? {
        min(backlog.nextWake, index == 0 ? min(prober?.due ?? .max, addressSchedule.next) : .max)
    }

    func adopt(_ epoch: Epoch, _ changed: Set<Tag>, _ thread: any DatapathThread) {
        if epoch.fabric.lineage != self.epoch.fabric.lineage { budgets = PortBudgets() }
        let hasOtherPorts = !stateful.isEmpty && epoch.hasOtherPorts(than: self.epoch)
        self.epoch = epoch
        flowShares.removeAll(keepingCapacity: true)
        counts.adopt(epoch.fabric, changed: changed)
        simulator = Simulator(
            fabric: epoch.fabric, state: state, scope: epoch.tracking, egressMTUs: epoch.egressMTUs)
        noteAdvertisements()
        revalidate(changed, for: .topology, portsChanged: hasOtherPorts, thread)
        if installsStanding { installStanding(thread) }
        releaseStrays(thread)
        resume(neighborQueue.takeAll(), thread)
        let waited = inheritance.undecided.values.flatMap(\.self)
        inheritance.undecided.removeAll()
        inherit(waited, thread)
    }

    /// Installs flows in advance for packets that may arrive by tunnel, so that these cause no upcall. Removes outdated ones. Those that
    /// stay were re-evaluated with all other flows.
    func installStanding(_ thread: any DatapathThread) {
        var gone = standing
        for number in epoch.tunnelPorts {
            var arrivals = epoch.fabric.arrivals
            arrivals.append((TunnelKeys.probe, 0))
            for arrival in arrivals {
                var key = FlowKey()
                key.inPort = number.value
                key.tunnelID = UInt64(arrival.key)
                if arrival.vlan != 0 {
                    key.vlanTCI = arrival.vlan == Fabric.anyTag ? 0x1000 : 0x1000 | arrival.vlan
                    key.vlanTPID = EtherType.vlan
                }
                if epoch.absentPort(of: key) != nil { continue }
                if let id = gone.removeValue(forKey: Arrival(key)), flows.find(id) != nil { continue }
                let decision = standingDecision(key)
                standing[Arrival(key)] = decision.flow.id
                install(decision, thread, isStanding: true)
            }
        }
        if gone.isEmpty { return }
        for arrival in gone.keys { standing[arrival] = nil }
        // One flow may serve several kinds of arrivals.
        let wanted = Set(standing.values)
        for id in Set(gone.values) where !wanted.contains(id) { remove(id, thread) }
    }

    /// Installs the flow for a packet that arrived by tunnel on another thread, unless the flow exists already.
    private func installArrival(_ key: FlowKey, _ thread: any DatapathThread) {
        guard case .tunnel? = epoch.ingress(key.inPort) else { return }
        resimulate(key)
        guard simulator.verdict.drop != .unknownKey, simulator.verdict.isCacheable else { return }
        let decision = decision(for: key)
        if flows.find(decision.flow.id) == nil { install(decision, thread) }
    }

    private func standingDecision(_ key: FlowKey) -> Decision {
        // A flow passes up the BFD packets of other hosts, so that the datapath counts no misses for them.
        if key.tunnelID == UInt64(TunnelKeys.probe) {
            simulator.simulateNothing()
            var mask = FlowMask()
            mask.include(.inPort)
            mask.include(.tunnelID)
            return Decision(sample: key, mask: mask, actions: [.userspace(cookie: ActionCookies.probe)])
        }
        resimulate(key)
        return decision(for: key)
    }

    /// Simulates from a key alone, without a packet. Used to re-evaluate flows.
    func resimulate(_ key: FlowKey, isWide: Bool = false) {
        let packet = SimulatedPacket(key)
        simulator.isSenderBusy = isWide
        switch epoch.ingress(key.inPort) {
        case .exterior(let port): simulator.simulate(packet, at: port)
        case .tunnel: simulator.simulateArrival(packet, key: UInt32(truncatingIfNeeded: key.tunnelID))
        case nil: simulator.simulateNothing()
        }
    }

    /// Re-evaluates flows. Unchanged flows stay, changed ones are replaced in place, and those that may not exist any longer are removed.
    ///
    /// - Returns: how many were handled. It stops early after expensive ones.
    func decideAgain(_ ids: [FlowID], _ thread: any DatapathThread) -> Int {
        var work = 0
        for (done, id) in ids.enumerated() {
            if work > AgentLimits.freeRuleSteps { return done }
            guard let slot = flows.find(id) else { continue }
            let record = flows[slot]
            if record.sample.ipProtocol == IPProtocol.tcp, removeIfSuperseded(id, thread) { continue }
            // Packets for a port that isn't here are held for a while. That needs an upcall, so there must be no flow.
            // An expensive flow is left to its next packet, which is charged to its tenant.
            guard epoch.ingress(record.sample.inPort) != nil, epoch.absentPort(of: record.sample) == nil,
                !record.isExpensive || record.isStanding
            else {
                remove(id, thread)
                continue
            }
            counters.simulated &+= 1
            resimulate(record.sample, isWide: record.isWide)
            work += simulator.lastRuleSteps + 8 * simulator.verdict.outputs.count
            if let query = waitedFor {
                // The flow stays as it is until the neighbor answers or times out.
                flows.retag(id, simulator.verdict.tags, own: simulator.verdict.connectionTags)
                _ = neighborQueue.watch(query, now: now)
                sendGenerated(thread, generation: 0)
                continue
            }
            // No packet arrived, so no connection may begin and nothing may be learned. Otherwise the old and the new port of a station
            // that moved would claim it in turn. If state is missing, other hosts may have it, but weren't queried yet. If a translation is
            // gone, its ports may belong to a new connection whose state is still on its way here. In all these cases remove the flow; the
            // next packet decides.
            let isForgotten = stateful[id]?.translations.isEmpty == false && lacksState
            if simulator.verdict.beginsConnection || teachesStation || missesState || isForgotten
                || isOpening(record.sample)
            {
                remove(id, thread)
                continue
            }
            guard simulator.verdict.isCacheable || record.isStanding else {
                remove(id, thread)
                // Send the reset after removing the flow, because the client's reply has to cause an upcall.
                if simulator.verdict.drop == .serverRemoved { sendGenerated(thread, generation: 0) }
                continue
            }
            let decision = decision(for: record.sample)
            var flow = decision.flow
            if flow.id != id {
                remove(id, thread)
                counters.replaced &+= 1
                if record.isStanding { standing[Arrival(record.sample)] = flow.id }
                install(decision, thread, isStanding: record.isStanding)
            } else {
                track(&flow, sample: record.sample, isStanding: record.isStanding, thread)
                if flow.actions != record.actions {
                    counters.replaced &+= 1
                    thread.install(flow)
                }
            }
        }
        return ids.count
    }

    /// Whether a packet like the last simulated one would move a station to another port.
    private var teachesStation: Bool {
        simulator.verdict.learned.contains { learned in
            guard case .mac(let mac, let vlan, let bridge, let port) = learned else { return false }
            return state.port(of: mac, vlan: vlan, bridge: bridge) != port
        }
    }

    /// Re-evaluates flows of an earlier run from their keys. Flows that are still right are installed over themselves, which leaves no gap.
    /// The others are removed.
    func inherit(_ inherited: [InheritedFlow], use: InheritedUse? = nil, _ thread: any DatapathThread) {
        let use = use ?? InheritedUse(inherited)
        for old in inherited {
            guard let id = old.id, flows.find(id) == nil else { continue }
            if epoch.ingress(old.key.inPort) != nil {
                resimulate(old.key)
                if simulator.verdict.tracking?.role != nil,
                    !simulator.verdict.isCacheable || decision(for: old.key).flow.id != id
                {
                    resimulate(old.key, isWide: true)
                }
                // The node must see each SYN of a connection that rows own.
                if isOpening(old.key) {
                    thread.remove(id)
                    continue
                }
                let hasEnd = old.statistics.tcpFlags & (TCPFlags.fin | TCPFlags.rst) != 0
                if awaitsOtherTables(old) {
                    if hasEnd { inheritance.ended.insert(id) }
                    inheritance.undecided[Self.catchUpTag, default: []].append(old)
                    continue
                }
                // The flow's connection existed. Learn it again, unless it has expired while no node ran.
                let isKnown = !simulator.verdict.beginsConnection
                if !isKnown {
                    guard use.keepsAlive(simulator.verdict, of: old, state, now: now), !contradictsReservation(old.key)
                    else {
                        thread.remove(id)
                        continue
                    }
                    learnFromVerdict(thread, isPacket: false)
                    resimulate(old.key)
                }
                // The next packet of a flow that lacks state queries the other hosts.
                if simulator.verdict.isCacheable, simulator.verdict.wait == nil, !missesState {
                    let decision = decision(for: old.key)
                    if decision.flow.id == id {
                        install(decision, thread)
                        startCounting(id, at: old.statistics)
                        // A FIN in its counters doesn't belong to a connection that has begun since its last packet.
                        if isKnown { stateful[id]?.made = hasEnd ? old.statistics.usedNanoseconds : inheritance.began }
                        continue
                    }
                }
                if let query = waitedFor, neighborQueue.watch(query, now: now) {
                    inheritance.undecided[query.tag, default: []].append(old)
                    sendGenerated(thread, generation: 0)
                    continue
                }
            }
            thread.remove(id)
        }
    }

    /// Decides the inherited flows that wait for other hosts' tables, once these have arrived or a workload has ended.
    private func reviewInherited(_ thread: any DatapathThread) {
        let ending = state.latestEnding
        let hasNewEnding = exchange(&inheritance.reviewedEnding, with: ending) != ending
        guard !inheritance.undecided.isEmpty, isCaughtUp || hasNewEnding,
            var waited = inheritance.undecided.removeValue(forKey: Self.catchUpTag)
        else { return }
        inheritance.ended = []
        if hasNewEnding {
            // Only the missing row could tell which workload the replies to SNAT go to.
            waited.removeAll { flow in
                resimulate(flow.key)
                let lacksTranslation = simulator.verdict.missed.contains {
                    if case .translation = $0 { true } else { false }
                }
                guard lacksTranslation, simulator.verdict.outputs.isEmpty, let id = flow.id, flows.find(id) == nil
                else { return false }
                thread.remove(id)
                return true
            }
        }
        inherit(waited, thread)
    }

    /// Whether the journal lacks the connection of the inherited flow that was simulated last, and other hosts may have it. A new row
    /// would replace theirs, and a reply would lose its NAT. Removing the flow would lose the only evidence of a first reply.
    private func awaitsOtherTables(_ flow: InheritedFlow) -> Bool {
        if situation(of: flow.key).mayRepeatConnection || !isCaughtUp && contradictsReservation(flow.key) {
            return true
        }
        guard lacksState, !isCaughtUp else { return false }
        if !simulator.verdict.outputs.isEmpty { return true }
        let used = flow.statistics.usedNanoseconds
        for case .connection(let tuple, let zone) in simulator.verdict.missed
        where state.hasEnded(.connection(tuple, zone: zone), used: used, now: now) { return false }
        return used > 0
    }

    func ask(_ query: NeighborQueue.Query, _ thread: any DatapathThread) {
        guard let port = epoch.fabric.port(query.port),
            let frame = epoch.fabric.request(for: query.address, from: port)
        else { return }
        send(frame, leaving: port, thread, generation: 1)
    }

    /// Flows that would be decided differently now; for simulations of whole clusters. Once all learned state is processed, there are none.
    package func stale() -> [FlowReport] {
        var list: [FlowReport] = []
        var ids: [FlowID] = []
        flows.forEach { record in if !record.isStanding { ids.append(record.id) } }
        for id in ids {
            guard let slot = flows.find(id) else { continue }
            let record = flows[slot]
            if isStale(record) {
                list.append(FlowReport(record, mask: flows.mask(of: record), epoch: epoch, now: now))
            }
        }
        return list
    }

    private func isStale(_ record: FlowRecord) -> Bool {
        if record.drop != nil, generalRefusal(of: record.sample)?.flow.id == record.id { return false }
        resimulate(record.sample, isWide: record.isWide)
        if waitedFor != nil { return false }
        let flow = decision(for: record.sample).flow
        return simulator.verdict.beginsConnection || flow.actions != record.actions || flow.id != record.id
    }

}
