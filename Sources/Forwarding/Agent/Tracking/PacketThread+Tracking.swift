// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Simulation
import Topology
import Wire

/// Tells whether a port's tracked connections cause so many upcalls that it needs wide flows. Pure: callers pass the time.
struct BusyWatch {
    private var budget = EventBudget(
        perSecond: AgentLimits.trackedUpcallsPerSecond, burst: AgentLimits.trackedUpcallBurst)
    private var until: UInt64 = 0

    func isBusy(now: UInt64) -> Bool { now < until }

    /// Notes an upcall. Returns whether it has made the port busy.
    mutating func note(now: UInt64) -> Bool {
        !budget.take(now: now) && exchange(&until, with: now &+ AgentLimits.busyNanoseconds) <= now
    }
}

/// The packet threads' part in connections that the datapath tracks.
extension PacketThread {
    func isBusy(_ port: PortIndex, _ key: FlowKey) -> Bool {
        // The members of a large pool are busy only together.
        if key.trackingMatch?.isReply == true { return busyServers.isBusy(now: now) }
        return busyPorts[port]?.isBusy(now: now) == true
    }

    /// Brings the last verdict in line with the datapath's table, which may know more than the packet's key and the rows.
    ///
    /// - Returns: false if the packet has been held, or sent to another lookup.
    func consultTracker(
        _ packet: borrowing UpcallPacket, at port: PortIndex, _ attempt: Attempt, _ thread: any DatapathThread
    ) -> Bool {
        let key = packet.key
        if case .awaitRestore(let closed)? = simulator.verdict.tracking?.task {
            return !holdsForRestore(packet, of: closed)
        }
        // The datagram before a fragmented one may have an entry that isn't committed yet.
        if key.ipFragment == FragmentKind.first {
            thread.synchronize()
            if let zone = epoch.tracking.zones[epoch.fabric.tag(port)], key.ipProtocol == IPProtocol.udp,
                !isArrival(key)
            {
                // The closed zone may be about to get this datagram's entry.
                if simulator.verdict.beginsConnection, state.isRestoring(epoch.fabric.ports[Int(port.value)].tunnelKey),
                    holdsForRestore(packet, of: port)
                {
                    return false
                }
                collector?.noteFragmentedReply(key.tuple, in: zone, now: now)
            }
        }
        guard let collector, let pass = key.trackingPass else { return true }
        let (match, role) = (key.trackingMatch, simulator.verdict.tracking?.role)
        if let match, !match.label.isReservation {
            guard match.label.isClient, let obstacle = simulator.verdict.obstacle else {
                noteTrackedUpcall(role, key, at: port)
                return true
            }
            // A datagram or a SYN may go to another server. Rows reset a segment, unless its server still serves.
            let isNew = obstacle == .otherTarget && (key.isSYN || key.ipProtocol == IPProtocol.udp)
            // The pending commit of an earlier packet would turn the reservation back into an entry.
            thread.synchronize()
            collector.release(key.tuple, in: pass.zone, keepingConnection: !isNew, now: now)
            return !looksUpAgain(packet, pass, attempt, thread)
        }
        if let label = match?.label, label.isClient, pass.kind == .sent, label.nextHopMAC != key.etherDestination {
            collector.redirectReservation(of: key, in: pass.zone, now: now)
        }
        // Such rows have a reservation, unless a flush has taken it, or the entry of a later connection.
        if match == nil, simulator.verdict.translations.contains(where: { $0.keepsSource && !$0.isNew }) {
            collector.noticeFlush(now: now)
            if state.isRestoring(epoch.fabric.ports[Int(port.value)].tunnelKey) {
                simulator.awaitRestore(of: port)
                return !holdsForRestore(packet, of: port)
            }
        }
        if !key.isSYN, match == nil, restoresEntry(for: key, pass, at: port, collector) {
            return !looksUpAgain(packet, pass, attempt, thread)
        }
        noteTrackedUpcall(role, key, at: port)
        // Several first packets may wait for the node together, such as the A and AAAA queries of one socket. The first one's
        // entry must not get another server, nor rows beside it.
        if simulator.verdict.fragmentSize > 0, match == nil, pass.kind == .sent {
            thread.synchronize()
            guard collector.tracker.find(key.tuple, in: pass.zone, now: now)?.label.isClient == true else {
                return true
            }
            collector.release(key.tuple, in: pass.zone, keepingConnection: true, now: now)
            return !looksUpAgain(packet, pass, attempt, thread)
        }
        guard role != nil, case .commit(let commit)? = simulator.verdict.tracking?.atSender, commit.label.target != 0
        else { return true }
        thread.synchronize()
        guard let entry = collector.tracker.find(key.tuple, in: commit.zone, now: now), !entry.phase.hasEnded else {
            return true
        }
        if entry.label.isReservation { return !looksUpAgain(packet, pass, attempt, thread) }
        if entry.label.target != commit.label.target {
            simulator.committedTarget = entry.label.target
            simulate(packet, at: port)
            simulator.committedTarget = nil
        }
        return true
    }

    private func noteTrackedUpcall(_ role: Tracking.Role?, _ key: FlowKey, at port: PortIndex) {
        if role == .reply, key.trackingMatch != nil {
            _ = busyServers.note(now: now)
        } else if role != nil {
            _ = busyPorts[port, default: BusyWatch()].note(now: now)
        }
    }

    /// Whether the connection of a packet has an entry after all. The packet has matched none.
    private func restoresEntry(
        for key: FlowKey, _ pass: TrackingPass, at port: PortIndex, _ collector: ConnectionCollector
    )
        -> Bool
    {
        let id = epoch.fabric.trackingID(of: port)
        let isUnknown = !simulator.verdict.missed.isEmpty
        let mayHaveEntry = key.ipProtocol == IPProtocol.tcp && (isUnknown || pass.kind == .reply)
        return collector.restore(for: key, pass, at: id, mayHaveEntry: mayHaveEntry, now: now)
            || pass.kind == .reply && simulator.verdict.outputs.isEmpty
                && collector.reserve(forReply: key.tuple, in: pass.zone, now: now)
    }

    /// Sends a packet to a second lookup. Returns false, and drops the packet, if this was its second one.
    private func looksUpAgain(
        _ packet: borrowing UpcallPacket, _ pass: TrackingPass, _ attempt: Attempt, _ thread: any DatapathThread
    ) -> Bool {
        guard !pass.isRepeated else {
            simulator.refuse(.filtered)
            return false
        }
        var repeated = pass
        repeated.isRepeated = true
        execute(
            Decision(sample: packet.key, mask: FlowMask(), actions: [.track(.lookUp(repeated))]), on: packet, attempt,
            thread)
        return true
    }

    // MARK: - Closed zones

    func holdsForRestore(_ packet: borrowing UpcallPacket, of port: PortIndex) -> Bool {
        let until = now + 2 * ConnectionCollector.barrierNanoseconds
        guard awaitingRestore.hold(packet, for: epoch.fabric.tag(port), until: until) else {
            noteFullQueue(at: epoch.fabric.tag(port))
            return false
        }
        counters.held &+= 1
        return true
    }

    /// Looks held packets up again. Those that find their zone still closed come back.
    ///
    /// - Parameter tags: the ports whose zones have changed.
    func releaseRestored(_ tags: Set<Tag>, _ thread: any DatapathThread) {
        if awaitingRestore.count == 0 { return }
        for packet in awaitingRestore.take(now: now, isHere: tags.contains) {
            guard let pass = packet.key.trackingPass else {
                if case .exterior(let port)? = epoch.ingress(packet.key.inPort) {
                    decide(kept: packet, at: port, .again(since: now, times: 0), thread)
                } else {
                    packet.parsed { receive($0, .again(since: now, times: 0), thread) }
                }
                continue
            }
            if epoch.tracking.ports[pass.zone] != nil { thread.execute([.track(.lookUp(pass))], on: packet) }
        }
    }

    // MARK: - Connections that rows own

    /// The query for the entry that may own the last simulated packet's connection. Rows have decided that packet.
    func entryQuery(for packet: borrowing UpcallPacket, at port: PortIndex) -> EntryQuery? {
        let key = packet.key
        guard epoch.tracking.hasRecords, !key.isSYN, !isArrival(key), key.ipFragment != FragmentKind.later, !key.hasVLAN
        else { return nil }
        let bytes = UnsafeRawBufferPointer(packet.bytes)
        let ofError = Simulator.tupleOfErrorSender(
            SimulatedPacket(key: key, layout: packet.layout, bytes: bytes.bytes, length: packet.length))
        guard ofError != nil || key.ipProtocol == IPProtocol.tcp || key.ipProtocol == IPProtocol.udp else { return nil }
        // A lookup can't carry fragments, nor a reply whose server's entry has met an obstacle.
        // A server's reservation without rows may have outlived its session, whose successor has an entry.
        let isEntrysReply = key.trackingMatch.map {
            !$0.label.isReservation || $0.isReply && key.ipProtocol == IPProtocol.udp && lacksState
        }
        // Nor can it carry a reply that has no entry where it comes in, and that rules don't let pass unconfirmed.
        let mayBeAsymmetric =
            key.trackingMatch == nil
            && (epoch.fabric.isNamedEdge(port, hasNAT: false)
                || state.isLent(key.destinationPort, of: key.ipDestination))
        let handsOver = ofError == nil && (key.trackingPass == nil || isEntrysReply == true || mayBeAsymmetric)
        var query = EntryQuery(
            ofError ?? key.tuple, sentBy: epoch.fabric.trackingID(of: port), handsOver: handsOver, hints: [])
        query.isForError = ofError != nil
        return query
    }

    /// What a packet that rows have decided must wait for.
    enum OwnerNeed {
        case nothing
        /// The record, or the other hosts' word that there is none, may be about an earlier connection with the same tuple.
        case freshRecord
        /// An ICMP error: the sender's entry has no record here, so only earlier connections could translate the error.
        case record
        /// Another host's entry owns the connection, so rows would translate the packet differently or not at all.
        case handOver

        /// Whether the packet is dropped if it can't wait.
        var isRequired: Bool { self == .record || self == .handOver }
    }

    /// Has this host publish or hand over the entry that the last simulation lacks. Otherwise adds the query to the verdict.
    func consultOwner(_ packet: borrowing UpcallPacket, at port: PortIndex, _ attempt: Attempt, isDoubted: Bool)
        -> OwnerNeed
    {
        let isStateful = simulator.verdict.readsRows || simulator.verdict.hasBorrowedRows
        // The verdict doesn't list the rows that an ICMP error has matched.
        guard simulator.verdict.tracking?.role == nil, isStateful || !simulator.verdict.isCacheable,
            var query = entryQuery(for: packet, at: port)
        else { return .nothing }
        let isError = query.isForError
        let attachment = epoch.fabric.ports[Int(port.value)].attachment
        guard isStateful || isError, attachment == .local || attachment == .remote else { return .nothing }
        // The last packets of a port that has moved away only borrow a record's rows, except for fragments that lack them.
        if attachment == .remote, packet.key.isTrackable || !lacksState { query.handsOver = false }
        let record = query.handsOver ? state.liveRecord(of: query.tuple, sentBy: query.sender) : nil
        let isOwned = record?.value.isOwnedByEntry == true
        // A connection that changes its edge during the handshake has no record yet.
        let mayHaveMoved =
            packet.key.ipProtocol == IPProtocol.tcp && simulator.verdict.beginsConnection
            && epoch.fabric.isNamedEdge(port, hasNAT: false)
        // A datagram that rows let through usually begins its connection.
        let isSuspect =
            isDoubted || mayHaveMoved || lacksState || picksUp(packet.key) || answersUnknownSYN(packet.key)
            || !simulator.verdict.missed.isEmpty
                && (packet.key.ipFragment == FragmentKind.first || packet.key.trackingMatch != nil)
        guard isOwned || isSuspect || isError else { return .nothing }
        let sent = FlowKey(query.tuple, from: packet.key.etherSource, to: packet.key.etherDestination)
        // ECMP hashes an error differently than its connection, so it may come in by any uplink.
        let mayChangePort = !isError || epoch.fabric.ports[Int(port.value)].isRouter
        let formerPorts = mayChangePort ? formerPorts(of: packet.key, at: port) : []
        query.hints = simulator.ownerHints(
            for: sent, at: port,
            edge: (packet.key.isTrackable ? packet.key.trackingMatch?.label : label(of: query.tuple, at: port))?.edge)
        for peer in formerPorts where query.hints.count < EntryQuery.maxHints {
            query.hints.append(EntryQuery.Hint(port: epoch.fabric.ports[Int(peer.value)].tunnelKey, query.tuple))
        }
        let isAnswered = collector?.answer(query, now: now).isEmpty == false
        simulate(packet, at: port)
        if isAnswered, !isError { return .nothing }
        var need = OwnerNeed.nothing
        if isOwned {
            need = .handOver
            // The packet may have matched the rows of another connection, which these will replace.
            for row in record?.rows ?? [] where !simulator.verdict.missed.contains(MissedState(row)) {
                simulator.noteMissing(MissedState(row))
            }
        } else if isError {
            need = self.need(ofError: packet, about: query, at: port, isFresh: attempt.hasQueried)
        } else if query.handsOver, !simulator.verdict.missed.isEmpty, !attempt.hasQueried,
            mayHaveMoved || label(of: query.tuple, at: port) != nil
        {
            need = .freshRecord
        } else if let record, attempt.hasQueried, record.value.label.isReservation {
            // The first query returned the record of a hand-over. Query again for the rows that it lists.
            for row in record.rows where state.life(of: row, now: now) == nil {
                simulator.noteMissing(MissedState(row))
                need = .freshRecord
            }
        }
        if need != .nothing || isSuspect && !isAnswered { simulator.noteMissing(.entry(query)) }
        return need
    }

    private func entry(of tuple: ConnectionTuple, at port: PortIndex) -> DatapathConnection? {
        epoch.tracking.zones[epoch.fabric.tag(port)].flatMap { collector?.tracker.find(tuple, in: $0, now: now) }
    }

    private func label(of tuple: ConnectionTuple, at port: PortIndex) -> TrackingLabel? {
        entry(of: tuple, at: port)?.label
    }

    private func need(
        ofError packet: borrowing UpcallPacket, about query: EntryQuery, at port: PortIndex, isFresh: Bool
    ) -> OwnerNeed {
        // A client whose connection has ended here may have opened the same tuple at another edge.
        let label = entry(of: query.tuple, at: port).flatMap { $0.label.isClient && $0.phase.hasEnded ? nil : $0.label }
        if label.map({ $0.isClient && $0.isReservation }) ?? true {
            if let owned = recordAtOtherEdge(of: query.tuple, than: port) {
                simulate(packet, at: port, borrowing: owned.rows)
            }
            // Rows and records may be those of an earlier connection, whose successor has an entry at another edge.
            let hasOtherEdges =
                epoch.fabric.isNamedEdge(port, hasNAT: false) || epoch.fabric.isExternal(query.tuple, at: port)
            if hasOtherEdges, !isFresh { return .freshRecord }
        }
        if label?.isClient == true { return .nothing }
        // Rows carry this server's replies. The record may be that of an earlier connection, whose end no sweep has seen.
        if label?.isReservation == true, simulator.verdict.hasBorrowedRows {
            simulate(packet, at: port, borrowing: [])
            if simulator.verdict.missed.isEmpty, !simulator.verdict.outputs.isEmpty { return .nothing }
            simulate(packet, at: port)
        }
        guard let label, !label.isReservation else {
            return simulator.verdict.hasBorrowedRows && !isFresh ? .freshRecord : .nothing
        }
        // The record of a connection that may leave by several uplinks can name another. Without NAT, any rows are as good.
        if label.peer == 0, simulator.verdict.edit == nil, !simulator.verdict.outputs.isEmpty,
            epoch.fabric.isNamedEdge(port, hasNAT: false)
        {
            return .nothing
        }
        guard let stored = state.liveRecord(of: query.tuple, sentBy: query.sender), case let record = stored.value
        else {
            // The records of connections that accept any edge don't name this port.
            guard simulator.verdict.hasBorrowedRows else { return .record }
            return isFresh ? .nothing : .freshRecord
        }
        // Without NAT, the record of an earlier edge is as good.
        let isPlain =
            record.hasNamedEdge && label.edge != nil && simulator.verdict.edit == nil
            && !simulator.verdict.outputs.isEmpty
        // Unlike the reservation of a request that has collided, that of a hand-over is always answered.
        // If its rows no longer translate, the record has outlived its connection.
        let isHandedOver =
            record.label.isReservation && record.phase != .unanswered
            && (record.delivered == stored.key.tuple || simulator.verdict.edit != nil)
        // An owner that has missed its connection's end keeps the record alive.
        let rival = state.rivalRecord(of: query.tuple, sentBy: query.sender).flatMap {
            $0.value.claimant == label.claimant ? $0 : nil
        }
        let isSuperseded = record.label.isReservation && rival.map { $0.stamp > stored.stamp } == true
        if isSuperseded || !isHandedOver && !isPlain && record.claimant != label.claimant {
            guard let rival else { return .record }
            simulate(packet, at: port, borrowing: rival.rows)
        }
        return isFresh ? .nothing : .freshRecord
    }

    /// Simulates an ICMP error with other rows than those of its connection's record.
    private func simulate(_ packet: borrowing UpcallPacket, at port: PortIndex, borrowing rows: [PathRow]) {
        simulator.rowsOfError = rows
        simulate(packet, at: port)
        simulator.rowsOfError = nil
    }

    /// Reserves the tuples of the last simulated packet in its client's zone, if it needs that and lacks it.
    ///
    /// - Returns: false if another connection has its source port. Simulate again.
    func reserveTuples(of key: FlowKey, at port: PortIndex) -> Bool {
        let isTranslated = !simulator.verdict.translations.isEmpty
        guard isTranslated || simulator.isFragmentedDatagram, let collector else { return true }
        let begins = key.isSYN || simulator.verdict.translations.contains(where: \.isNew) || !isTranslated
        let lacksEntry =
            key.trackingPass != nil && key.trackingMatch == nil && key.tcpFlags & (TCPFlags.fin | TCPFlags.rst) == 0
        guard begins || lacksEntry, key.trackingPass != nil || key.ipFragment == FragmentKind.first,
            let zone = epoch.tracking.zones[epoch.fabric.tag(port)],
            let (tuple, translated, label) = simulator.reservation
        else { return true }
        let owner = simulator.chargedOwner(at: port)
        if begins, !state.hasRoomForEntries(of: owner.tenant) {
            simulator.refuse(for: Shortage(.conntrack, of: owner.tenant), of: owner)
        } else if collector.reserve(
            DatapathConnection(zone: zone, tuple, translated: translated, label, used: now), now: now)
        {
            reservedLabel = label
        } else if begins, isTranslated {
            simulator.takenPorts.append(translated.sourcePort)
            simulator.refuse(.portsExhausted)
            return false
        }
        return true
    }

    /// Whether the last simulated packet is translated differently than its connection was, by the zone's account.
    func contradictsReservation(_ key: FlowKey) -> Bool {
        guard let zone = key.trackingPass?.zone, let (tuple, translated, _) = simulator.reservation,
            let entry = collector?.tracker.find(tuple, in: zone, now: now)
        else { return false }
        return entry.translated != translated
    }
}
