// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Ownership
import Simulation
import Topology
import Wire

/// Gathers the facts for a ``Situation``, and prepares the queries that its rulings call for.
extension PacketThread {
    /// The situation of the last simulated packet.
    func situation(of key: FlowKey) -> Situation {
        var situation = simulator.situation(of: key)
        if epoch.replication?.mayPickUp(now: now) != true { situation.replication.insert(.starting) }
        if epoch.fabric.hostNames.count > 1 { situation.replication.insert(.hasOtherHosts) }
        if mayMissRowsOfSilentHost { situation.replication.insert(.hasSilentHost) }
        return situation
    }

    /// Looks for the owner of the last simulated packet's connection: a former port, the local entry, another entry, and rows.
    /// The verdict then lists what to query.
    ///
    /// - Returns: `nil` if the packet has been held for a restore, or sent to another lookup.
    func findOwner(
        of packet: borrowing UpcallPacket, at port: PortIndex, _ attempt: Attempt, _ thread: any DatapathThread
    ) -> Ruling? {
        let hasDoubtfulRows = doubtKnownRows(packet.key, at: port) != nil
        var ruling = simulator.verdict.missed.isEmpty ? nil : consultFormerOwner(packet, at: port, attempt)
        if ruling == nil {
            guard consultTracker(packet, at: port, attempt, thread) else { return nil }
            // Check for an ended local entry only after the former port. An ended connection has no record, so a connection that
            // moves here is a later one with the same tuple.
            if !simulator.verdict.missed.isEmpty { refuseIfEnded(packet, at: port, thread) }
            ruling = consultOwner(packet, at: port, attempt, isDoubted: hasDoubtfulRows)
        }
        // Call `doubtKnownRows` again, because the simulations since its first call have dropped its queries from the verdict.
        let doubt = doubtNewTranslations(at: port) ?? (hasDoubtfulRows ? doubtKnownRows(packet.key, at: port) : nil)
        if let ruling, ruling.waits { return ruling }
        return situation(of: packet.key).ruleBeforeLearning(doubt: doubt)
    }

    private func doubtKnownRows(_ key: FlowKey, at port: PortIndex) -> Ruling.Reason? {
        doubtEndingRows(key) ? .rowsEnding : doubtRowsAtNewEdge(key, at: port) ? .rowsOutdated : nil
    }

    /// Adds a query for newer rows to the verdict if the last simulated packet is a SYN-ACK, and its rows have seen a FIN or a
    /// reset. Returns whether a query was added.
    private func doubtEndingRows(_ key: FlowKey) -> Bool {
        guard key.ipProtocol == IPProtocol.tcp, key.tcpFlags & 0x12 == 0x12 else { return false }
        func isEnding(_ life: ConnectionLife?) -> Bool { life?.phase == .closing || life?.phase == .closed }
        let doubted =
            simulator.verdict.translations.filter { isEnding(state.life(of: $0)) }.map {
                MissedState.translation($0.reply, zone: $0.zone)
            }
            + simulator.verdict.connections.filter { isEnding(state.life(of: $0)) }.map {
                .connection($0.tuple, zone: $0.zone)
            }
        for missed in doubted { simulator.noteMissing(missed) }
        return !doubted.isEmpty
    }

    /// Adds a query to the verdict: does another host know a connection with the same reply tuple as this new translation?
    /// Returns the reason for the query, or `nil` if none is needed.
    ///
    /// The query is needed in two cases. A node that has just started lacks rows. And a server's zone can't tell two reservations
    /// apart, so it misses the collision if a client uses one source port at two hosts' published ports.
    private func doubtNewTranslations(at port: PortIndex) -> Ruling.Reason? {
        guard let new = simulator.verdict.translations.first(where: { $0.isNew && $0.keepsSource }) else { return nil }
        let isPublished =
            epoch.fabric.ports[Int(port.value)].isOutside
            && (new.original.ipProtocol == IPProtocol.udp || new.isExternal)
        let mayCollide = isPublished && (simulator.verdict.tracking != nil || simulator.isFragmentedDatagram)
        guard !isCaughtUp || mayCollide && queryBudgets.doubts.take(now: now) else { return nil }
        for use in simulator.verdict.translations where use.isNew && use.keepsSource {
            simulator.noteMissing(.translation(use.reply, zone: use.zone))
        }
        return isCaughtUp ? .mayCollide : .nodeStarting
    }

    /// Whether to drop the last simulated packet, because it needs state that may be missing while a host restarts or stalls. The
    /// sender will retransmit the packet.
    func comesTooEarly(_ key: FlowKey, at port: PortIndex) -> Bool {
        guard let replication = epoch.replication else { return false }
        return situation(of: key).ruleBeforeForwarding(natEvidence(of: key, at: port)).action == .drop
            || givesAddress && !replication.isCaughtUp
    }

    private func natEvidence(of key: FlowKey, at port: PortIndex) -> Situation.NATEvidence {
        var evidence = Situation.NATEvidence()
        evidence.repeatsHandOver = simulator.verdict.translations.contains { use in
            guard use.isNew, let record = state.liveRecord(of: use.original, in: use.zone) else { return false }
            return record.value.label.isReservation && now < record.used + AgentLimits.youngSessionNanoseconds
        }
        guard let label = key.trackingMatch?.label else { return evidence }
        evidence.record = state.liveRecord(of: key.tuple, sentBy: epoch.fabric.trackingID(of: port)).map { record in
            .init(
                hasNAT: record.hasNAT,
                isOwnedByRows: record.value.label.isReservation, isHalfOpen: record.value.phase.isHalfOpen)
        }
        evidence.namesOwner = epoch.tracking.hasRecords && label.peer != 0
        evidence.hasLostEdge = simulator.verdict.obstacle == .lostEdge
        evidence.contradictsReservation = label.isReservation && contradictsReservation(key)
        return evidence
    }

    // MARK: - Entries on other hosts

    /// The query for the entry that may own the last simulated packet's connection. Rows have decided that packet.
    private func entryQuery(for packet: borrowing UpcallPacket, at port: PortIndex) -> EntryQuery? {
        let key = packet.key
        guard epoch.tracking.hasRecords, !key.isSYN, !isArrival(key), key.ipFragment != FragmentKind.later, !key.hasVLAN
        else { return nil }
        let bytes = UnsafeRawBufferPointer(packet.bytes)
        let ofError = Simulator.tupleOfErrorSender(
            SimulatedPacket(key: key, layout: packet.layout, bytes: bytes.bytes, length: packet.length))
        guard ofError != nil || key.ipProtocol == IPProtocol.tcp || key.ipProtocol == IPProtocol.udp else { return nil }
        // Ask for a hand-over if an entry can't carry the packet: a fragment, or a reply whose server's entry has met an
        // obstacle. Also ask for a UDP reply that matches a server's reservation without rows. That reservation may have outlived
        // its session, whose successor has an entry.
        let isEntrysReply = key.trackingMatch.map {
            !$0.label.isReservation || $0.isReply && key.ipProtocol == IPProtocol.udp && lacksState
        }
        // A reply also needs a hand-over if it has no entry where it comes in, and the rules don't let it pass as an unconfirmed
        // reply.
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

    /// Has this host publish or hand over the entry that the last simulation lacks. Otherwise adds the query to the verdict.
    ///
    /// - Returns: `nil` if no entry on another host can own the connection.
    private func consultOwner(_ packet: borrowing UpcallPacket, at port: PortIndex, _ attempt: Attempt, isDoubted: Bool)
        -> Ruling?
    {
        let isStateful = simulator.verdict.readsRows || simulator.verdict.hasBorrowedRows
        // Let uncacheable verdicts through too: they may be for an ICMP error, and a verdict doesn't list the rows that an error
        // has matched.
        guard simulator.verdict.tracking?.role == nil, isStateful || !simulator.verdict.isCacheable,
            var query = entryQuery(for: packet, at: port)
        else { return nil }
        let attachment = epoch.fabric.ports[Int(port.value)].attachment
        guard isStateful || query.isForError, attachment == .local || attachment == .remote else { return nil }
        let before = simulator.situation(of: packet.key)
        // The last packets of a port that has moved away only borrow a record's rows, except for fragments that lack them.
        if attachment == .remote, packet.key.isTrackable || !before.lacksState { query.handsOver = false }
        let record = query.handsOver ? state.liveRecord(of: query.tuple, sentBy: query.sender) : nil
        let mayHaveMoved = before.mayHaveMoved(hasOtherEdges: epoch.fabric.isNamedEdge(port, hasNAT: false))
        let isSuspect = isDoubted || mayHaveMoved || before.mayHaveUnknownOwner
        guard record?.value.isOwnedByEntry == true || isSuspect || query.isForError else { return nil }

        query.hints = hints(for: query, about: packet.key, at: port)
        let isAnswered = collector?.answer(query, now: now).isEmpty == false
        simulate(packet, at: port)
        if isAnswered, !query.isForError { return nil }
        let ruling: Ruling
        if query.isForError {
            ruling = ruleOnError(packet, about: query, at: port, attempt)
        } else {
            let rows = record?.rows ?? []
            let lacking = rows.filter { state.life(of: $0, now: now) == nil }
            var known = Situation.Record(owner: record.map { $0.value.isOwnedByEntry ? .entry : .rows })
            (known.lacksRows, known.needsRows) = (!lacking.isEmpty, query.handsOver)
            (known.mayHaveMoved, known.hasQueried) = (mayHaveMoved, attempt.hasQueried)
            known.hasLocalEntry = query.handsOver && entry(of: query.tuple, at: port) != nil
            ruling = simulator.situation(of: packet.key).ruleOnRecord(known)
            if ruling.reason == .ownedElsewhere {
                // Query for all of the record's rows, even those that seem present. The packet may have matched another
                // connection's rows, which the record's rows will replace.
                for row in rows.map(MissedState.init) where !simulator.verdict.missed.contains(row) {
                    simulator.noteMissing(row)
                }
            } else if ruling.reason == .rowsOfHandOverMissing {
                for row in lacking { simulator.noteMissing(MissedState(row)) }
            }
        }
        if ruling.waits || isSuspect && !isAnswered { simulator.noteMissing(.entry(query)) }
        return ruling
    }

    /// The zones in which other hosts should look for the owner's entry. Overwrites the verdict.
    private func hints(for query: EntryQuery, about key: FlowKey, at port: PortIndex) -> [EntryQuery.Hint] {
        // ECMP hashes an ICMP error differently than its connection, so at a router port, look in the other uplinks' zones too.
        let mayChangePort = !query.isForError || epoch.fabric.ports[Int(port.value)].isRouter
        let formerPorts = mayChangePort ? formerPorts(of: key, at: port) : []
        let label = key.isTrackable ? key.trackingMatch?.label : entry(of: query.tuple, at: port)?.label
        let sent = FlowKey(query.tuple, from: key.etherSource, to: key.etherDestination)
        var hints = simulator.ownerHints(for: sent, at: port, edge: label?.edge)
        for peer in formerPorts where hints.count < EntryQuery.maxHints {
            hints.append(EntryQuery.Hint(port: epoch.fabric.ports[Int(peer.value)].tunnelKey, query.tuple))
        }
        return hints
    }

    func entry(of tuple: ConnectionTuple, at port: PortIndex) -> DatapathConnection? {
        epoch.tracking.zones[epoch.fabric.tag(port)].flatMap { collector?.tracker.find(tuple, in: $0, now: now) }
    }
}
