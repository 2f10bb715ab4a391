// SPDX-License-Identifier: Apache-2.0
import Datapath
import FlowState
import FlowTables
import Simulation
import Wire

/// Connections and translations that a flow depends on.
struct StatefulFlow {
    var uses: [ConnectionUse]
    var translations: [TranslationUse]
    /// Time when the flow was first decided, monotonic nanoseconds.
    var made: UInt64
    /// Last use that was reported to the connections, monotonic nanoseconds; 0: none.
    var reportedUse: UInt64 = 0
    var flags: UInt16 = 0
    /// The affinity that the connections which it opens keep alive.
    var affinity: BalanceChoice?
    /// The lent block or the loan that they keep alive.
    var block: LentBlock?
    var loan: PortLoan?

    func hasNews(_ statistics: FlowStatistics) -> Bool {
        statistics.usedNanoseconds > reportedUse || statistics.tcpFlags & ~flags != 0
    }

    /// Whether the flow's counters may belong to the past: a newer connection has begun on the same ports, or packets still come after a
    /// reset. Both ends may have ignored the reset.
    func isOutdated(_ state: StateTable) -> Bool {
        uses.contains { isOutdated(state.life(of: $0)) } || translations.contains { isOutdated(state.life(of: $0)) }
    }

    /// The flow with only the rows that its counters still describe. Two connections may share one row, as when a NAT gives one of
    /// them the tuple that the other has before it.
    func withoutOutdatedRows(_ state: StateTable) -> StatefulFlow {
        var current = self
        current.uses.removeAll { isOutdated(state.life(of: $0)) }
        current.translations.removeAll { isOutdated(state.life(of: $0)) }
        return current
    }

    /// Whether a newer connection has begun on the same ports.
    func isSuperseded(_ state: StateTable) -> Bool {
        uses.contains { state.life(of: $0)?.created ?? 0 > made }
            || translations.contains { state.life(of: $0)?.created ?? 0 > made }
    }

    /// Whether the flow's next packet would help to establish its connection.
    func continuesHandshake(_ state: StateTable) -> Bool {
        uses.contains { state.life(of: $0)?.awaitsPacket(isReturn: $0.isReturn) == true }
            || translations.contains { state.life(of: $0)?.awaitsPacket(isReturn: $0.isReturn) == true }
    }

    private func isOutdated(_ life: ConnectionLife?) -> Bool {
        // Datagrams have no flags that could mislead, and their flow may be the only evidence of a reply.
        guard let life, life.ipProtocol == IPProtocol.tcp else { return false }
        return life.created > made || reportedUse > 0 && life.phase == .closed
    }

    /// Whether outdated counters still show that this side takes part in the present TCP connection. That completes the handshake
    /// of a row that was replaced. Their FIN may be the earlier connection's, so it counts for nothing.
    func showsAcknowledgement(_ statistics: FlowStatistics, _ state: StateTable) -> Bool {
        guard statistics.tcpFlags & (TCPFlags.ack | TCPFlags.rst) == TCPFlags.ack else { return false }
        let lives = uses.compactMap { state.life(of: $0) } + translations.compactMap { state.life(of: $0) }
        return lives.allSatisfy { $0.created <= statistics.usedNanoseconds && $0.phase != .closed }
    }
}

/// Lifetimes of connections. Packets keep them alive, and most packets match flows, so the flows' counters are read regularly.
extension PacketThread {
    /// Notes the connections that the last simulation depends on, for its flow.
    func noteConnections(of id: FlowID) {
        var affinity: BalanceChoice?
        for case .balance(let choice) in simulator.verdict.learned where choice.seconds > 0 { affinity = choice }
        let block = simulator.verdict.tracking?.block
        var loan: PortLoan?
        for case .loan(let used) in simulator.verdict.learned { loan = used }
        if simulator.verdict.connections.isEmpty, simulator.verdict.translations.isEmpty, affinity == nil, block == nil,
            loan == nil
        {
            if !stateful.isEmpty { stateful[id] = nil }
        } else {
            // Keep what was reported already: a re-evaluated flow keeps its counters.
            let before = stateful[id]
            // Not `now`: a row that arrived during this upcall would seem newer than the flow, whose FIN would be ignored.
            stateful[id] = StatefulFlow(
                uses: simulator.verdict.connections, translations: simulator.verdict.translations,
                made: before?.made ?? clock(), reportedUse: before?.reportedUse ?? 0, flags: before?.flags ?? 0,
                affinity: affinity, block: block, loan: loan)
        }
    }

    /// Removes a flow whose ports a new connection has reused. The flow has the old connection's FIN, which would hide the new
    /// one's handshake and end.
    func removeIfSuperseded(_ id: FlowID, _ thread: any DatapathThread) -> Bool {
        guard let flow = stateful[id], flow.flags != 0 || now > flow.made + 1_000_000, flow.isSuperseded(state) else {
            return false
        }
        remove(id, thread)
        return true
    }

    /// Leaves unfinished handshakes to the next node. If a flow completed one uncounted, its rows would expire as half-open.
    func removeHandshakeFlows(_ thread: any DatapathThread) {
        for (id, flow) in stateful where flow.continuesHandshake(state) { remove(id, thread) }
    }

    /// Installs the flow for the return direction of the last simulated packet, if its answer arrives on this host. All fields of the
    /// answer are known except the TTL; 64 is what most systems send. After a wrong guess the flow stays unused.
    func installReturn(_ thread: any DatapathThread) {
        guard flows.count < AgentLimits.flowsPerThread / 4, simulator.verdict.outputs.count == 1,
            let output = simulator.verdict.outputs.first, case .local(let port) = output.destination,
            let number = epoch.number(of: port), simulator.verdict.isCacheable, !simulator.verdict.beginsConnection
        else { return }
        let sent = simulator.verdict.headers[Int(output.header)].key
        let isReserved = simulator.verdict.tracking != nil
        let carriers = [IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp]
        guard carriers.contains(sent.ipProtocol), sent.ipFragment == FragmentKind.none else { return }
        var key = sent
        for word in 0..<7 { key.words[word] = 0 }
        key.inPort = number.value
        (key.etherSource, key.etherDestination) = (sent.etherDestination, sent.etherSource)
        (key.ipSourceWords, key.ipDestinationWords) = (sent.ipDestinationWords, sent.ipSourceWords)
        (key.sourcePort, key.destinationPort) = (sent.destinationPort, sent.sourcePort)
        key.ipTTL = 64
        // SYN and ACK: the answer to a SYN.
        if sent.ipProtocol == IPProtocol.tcp { key.tcpFlags = 0x12 }
        key.trackingMatch = nil
        resimulate(key)
        if case .lookUp(let pass)? = simulator.verdict.tracking?.atSender {
            key.recirculationID = pass.id
            let label = TrackingLabel(isClient: false, peer: TrackingLabel.reservationPeer)
            if isReserved { key.trackingMatch = TrackingMatch(label, isReply: true) }
            resimulate(key)
        }
        installKnown(key, thread)
    }

    /// Reports to connections what their flows carried since the last call.
    func keepConnections(of ids: [FlowID], _ thread: any DatapathThread) {
        var newEntries = NewLogEntries()
        for id in ids {
            guard let flow = stateful[id], let slot = flows.find(id), flow.hasNews(flows[slot].statistics) else {
                continue
            }
            if flow.isOutdated(state) {
                // The next packet shows the state of the connection.
                remove(id, thread)
                continue
            }
            let statistics = flows[slot].statistics
            stateful[id]?.reportedUse = statistics.usedNanoseconds
            stateful[id]?.flags = statistics.tcpFlags
            reportUse(of: flow, statistics, flags: statistics.tcpFlags & ~flow.flags, &newEntries)
        }
        if !newEntries.isEmpty { epoch.replication?.replicate(newEntries, first: [], now: now) }
    }

    /// Reports the last packets of a flow that has been removed. One of them may have completed a handshake.
    func releaseConnections(of id: FlowID) {
        guard let flow = stateful.removeValue(forKey: id), let slot = flows.find(id) else { return }
        let statistics = flows[slot].statistics
        guard flow.hasNews(statistics) else { return }
        var newEntries = NewLogEntries()
        let isOutdated = flow.isOutdated(state)
        if isOutdated, flow.showsAcknowledgement(statistics, state) {
            reportUse(of: flow, statistics, flags: TCPFlags.ack, &newEntries)
        } else {
            reportUse(
                of: isOutdated ? flow.withoutOutdatedRows(state) : flow, statistics,
                flags: statistics.tcpFlags & ~flow.flags, &newEntries)
        }
        if !newEntries.isEmpty { epoch.replication?.replicate(newEntries, first: [], now: now) }
    }

    private func reportUse(
        of flow: StatefulFlow, _ statistics: FlowStatistics, flags: UInt16, _ newEntries: inout NewLogEntries
    ) {
        // Report the time of the last packet, not the present: it may have come while no node ran.
        let used = min(now, statistics.usedNanoseconds)
        // Without the ACK that was reported earlier, a server's SYN-ACK would begin a connection in the opposite direction.
        let ofAnswers = flags & TCPFlags.syn == 0 ? flags : flags | statistics.tcpFlags & TCPFlags.ack
        if let choice = flow.affinity { _ = state.keepAffinity(choice, now: used, newEntries: &newEntries) }
        if let block = flow.block, !state.keepBlock(block, used: used, newEntries: &newEntries) {
            announce([block.borrowerTag])
        }
        if let loan = flow.loan, !state.keepLoan(loan, used: used, newEntries: &newEntries) {
            announce([loan.borrowerTag])
        }
        for use in flow.uses {
            let learned = Learned.connection(
                use.tuple, zone: use.zone,
                flags: use.isBlocked ? UInt16(ConnectionFlags.blocked) : use.isReturn ? ofAnswers : flags)
            // An expired connection begins again only with a packet that is decided, not with the counters of a flow.
            let known = use.isBlocked ? use.tuple.reversed : use.tuple
            guard state.connection(known, zone: use.zone, flags: 0) != nil else { continue }
            _ = state.learn(learned, now: used, newEntries: &newEntries)
        }
        for use in flow.translations {
            let learned = Learned.translation(use, flags: use.isReturn ? ofAnswers : flags)
            // Its ports may belong to another connection by now, with another translation.
            guard state.translation(use.original, zone: use.zone)?.reply == use.reply else { continue }
            _ = state.learn(learned, now: used, newEntries: &newEntries)
        }
    }
}
