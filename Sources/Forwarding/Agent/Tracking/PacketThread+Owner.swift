// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Ownership
import Simulation
import Topology
import Wire

/// Finds out who owns a packet's connection, and prepares the queries to other hosts if that isn't known here.
extension PacketThread {
    /// The facts that rulings on the last simulated packet depend on, including how complete this host's rows and records are.
    func situation(of key: FlowKey) -> Situation {
        var situation = simulator.situation(of: key)
        if epoch.replication?.mayPickUp(now: now) != true { situation.replication.insert(.starting) }
        if epoch.fabric.hostNames.count > 1 { situation.replication.insert(.hasOtherHosts) }
        if mayMissRowsOfSilentHost { situation.replication.insert(.hasSilentHost) }
        return situation
    }

    /// Looks for the owner of the last simulated packet's connection, in this order: the entry at a port that the client has
    /// left, the entry at this port, an entry elsewhere, and rows. The verdict then lists what to query.
    ///
    /// - Returns: `nil` if the packet has been held for a restore, or sent to another lookup.
    func findOwner(
        of packet: borrowing UpcallPacket, at port: PortIndex, _ attempt: Attempt, _ thread: any DatapathThread
    ) -> Ruling? {
        let hasDoubtfulRows = doubtKnownRows(packet.key, at: port) != nil
        var ruling = simulator.verdict.missed.isEmpty ? nil : consultFormerOwner(packet, at: port, attempt)
        if ruling == nil {
            guard consultTracker(packet, at: port, attempt, thread) else { return nil }
            // Reset a TCP connection that was ended by command, or the rules might let this segment begin it again. Do so
            // only after `consultFormerOwner`: an ended connection has no record, so a connection that has a record at
            // another port is a later one with the same tuple, and must not be reset.
            if !simulator.verdict.missed.isEmpty { refuseIfEnded(packet, at: port, thread) }
            ruling = consultOwner(packet, at: port, attempt, isDoubted: hasDoubtfulRows)
        }
        // The calls above may have simulated the packet again, which discards the verdict's queries. So if the rows looked
        // outdated at the start, repeat that check to put its queries back.
        let doubt = doubtNewTranslations(at: port) ?? (hasDoubtfulRows ? doubtKnownRows(packet.key, at: port) : nil)
        if let ruling, ruling.waits { return ruling }
        return situation(of: packet.key).ruleBeforeLearning(doubt: doubt)
    }

    private func doubtKnownRows(_ key: FlowKey, at port: PortIndex) -> Ruling.Reason? {
        doubtEndingRows(key) ? .rowsEnding : doubtRowsAtNewEdge(key, at: port) ? .rowsOutdated : nil
    }

    /// Adds a query for newer rows to the verdict if the last simulated packet is a SYN-ACK, and its rows have seen a FIN or
    /// a reset. It then probably answers a new connection with the same tuple, whose rows haven't arrived and may translate
    /// differently. Returns whether a query was added.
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
        evidence.namesOwner = label.peer != 0
        evidence.hasLostEdge = simulator.verdict.obstacle == .lostEdge
        evidence.contradictsReservation = label.isReservation && contradictsReservation(key)
        return evidence
    }

    // MARK: - Entries on other hosts

    /// Builds the query for an entry that may own the connection of the last simulated packet, which was simulated with rows.
    private func entryQuery(for packet: borrowing UpcallPacket, at port: PortIndex) -> EntryQuery? {
        let key = packet.key
        guard !key.isSYN, !isArrival(key), key.ipFragment != FragmentKind.later, !key.hasVLAN
        else { return nil }
        let bytes = UnsafeRawBufferPointer(packet.bytes)
        let ofError = Simulator.tupleOfErrorSender(
            SimulatedPacket(key: key, layout: packet.layout, bytes: bytes.bytes, length: packet.length))
        guard ofError != nil || key.ipProtocol == IPProtocol.tcp || key.ipProtocol == IPProtocol.udp else { return nil }
        // Ask the owner's host for a hand-over if the packet needs rows: a fragment, which bypasses the zones, or a reply
        // that has matched a server's entry but met an obstacle. Also ask for a UDP reply that matches a reservation but
        // lacks rows: the reservation may be stale, and an entry may own a later session with its tuple.
        let isEntrysReply = key.trackingMatch.map {
            !$0.label.isReservation || $0.isReply && key.ipProtocol == IPProtocol.udp && lacksState
        }
        // A packet without an entry, at one of several edges or for a lent SNAT port, may be a reply whose request left by
        // another edge. It didn't pass as an unconfirmed reply, so it needs rows, and the query asks for a hand-over too.
        let mayBeAsymmetric =
            key.trackingMatch == nil
            && (epoch.fabric.isNamedEdge(port, hasNAT: false)
                || state.hasLentDestination(key.tuple))
        let handsOver = ofError == nil && (key.trackingPass == nil || isEntrysReply == true || mayBeAsymmetric)
        var query = EntryQuery(
            ofError ?? key.tuple, sentBy: epoch.fabric.trackingID(of: port), handsOver: handsOver, hints: [])
        query.isForError = ofError != nil
        return query
    }

    /// Looks on this host for the entry that owns the last simulated packet's connection, and publishes it or hands it over. If
    /// it isn't here, adds a query for the other hosts to the verdict.
    ///
    /// - Returns: `nil` if no entry on another host can own the connection.
    private func consultOwner(_ packet: borrowing UpcallPacket, at port: PortIndex, _ attempt: Attempt, isDoubted: Bool)
        -> Ruling?
    {
        let isStateful = simulator.verdict.readsRows || simulator.verdict.hasBorrowedRows
        // Only a packet whose verdict depends on rows needs an owner. A verdict doesn't list the rows that an ICMP error has
        // matched, but it is then uncacheable, so go on with uncacheable verdicts until `entryQuery` tells whether the packet
        // is an error.
        guard simulator.verdict.tracking?.role == nil, isStateful || !simulator.verdict.isCacheable,
            var query = entryQuery(for: packet, at: port)
        else { return nil }
        let attachment = epoch.fabric.ports[Int(port.value)].attachment
        guard isStateful || query.isForError, attachment == .local || attachment == .remote else { return nil }
        let before = simulator.situation(of: packet.key)
        // The port has migrated to another host, and this is one of the last packets that it sent here. Ask for no hand-over,
        // which would move the connection to the slow path for good: the packet can borrow the record's rows. The exception
        // is a fragment that lacks rows.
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
