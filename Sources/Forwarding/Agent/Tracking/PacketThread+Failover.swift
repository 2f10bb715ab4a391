// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Ownership
import Simulation
import Topology
import Wire

/// Connections whose client has moved to another virtual port. Rows work at any port, so the entry at the old port hands its
/// connection over to rows. If the old port's host doesn't answer, the new port's host makes the rows from the record.
extension PacketThread {
    /// Starts a hand-over or takeover if the entry of another port owns the last simulated packet's connection. Returns a ruling
    /// only if the packet must wait for that port's host, and then adds the query to the verdict.
    func consultFormerOwner(_ packet: borrowing UpcallPacket, at port: PortIndex, _ attempt: Attempt) -> Ruling? {
        guard let collector, let record = movedConnection(of: packet.key, at: port) else { return nil }
        let index = epoch.fabric.trackedPort(withID: record.key.owner)
        let owner = index.map { formerOwner($0, of: record, seenFrom: port) } ?? .unreachable
        let ruling = simulator.situation(of: packet.key).ruleOnFormerOwner(owner, mayWait: attempt != .last)
        if ruling.action == .proceed { return nil }
        if let index {
            let hint = EntryQuery.Hint(port: epoch.fabric.ports[Int(index.value)].tunnelKey, record.key.tuple)
            let query = EntryQuery(record.key.tuple, sentBy: record.key.owner, handsOver: true, hints: [hint])
            if ruling.waits {
                simulator.noteMissing(.entry(query))
                for row in record.rows { simulator.noteMissing(MissedState(row)) }
                return ruling
            }
            if owner == .onThisHost { _ = collector.answer(query, now: now) }
        }
        collector.takeOver(record.key, now: now)
        simulate(packet, at: port)
        return nil
    }

    private func formerOwner(_ index: PortIndex, of record: StoredRecord, seenFrom port: PortIndex)
        -> Situation.FormerOwner
    {
        let (fabric, owner) = (epoch.fabric, epoch.fabric.ports[Int(index.value)])
        if owner.isOutside && !record.value.traits.contains(.external)
            || simulator.has(record.key.tuple.source, index) && record.value.server != fabric.device(of: port)
        {
            return .ownsAddress
        }
        if owner.attachment == .local { return .onThisHost }
        guard owner.attachment == .remote, case let host = fabric.hosts[Int(owner.host)].tag else {
            return .unreachable
        }
        return state.canReach(host) && !state.isStopped(host) ? .onRunningHost : .unreachable
    }

    /// Adds a query to the verdict if the last simulated request, at an edge, has matched translation rows that may be
    /// outdated. The client may have reused the tuple at another edge, whose datapath opened that connection without an
    /// upcall. The old rows could send the request to the wrong server. Returns whether a query was added.
    func doubtRowsAtNewEdge(_ key: FlowKey, at port: PortIndex) -> Bool {
        guard !key.isSYN, key.trackingPass?.kind == .sent, let use = simulator.verdict.translations.first,
            !use.isNew, !use.isReturn, use.keepsSource, epoch.fabric.ports[Int(port.value)].isRouter
        else { return false }
        let life = state.life(of: use)
        let isEnding =
            (key.trackingMatch == nil || use.changesEdge) && (life?.phase == .closing || life?.phase == .closed)
        let owned = state.liveRecord(of: use.original, in: use.zone).flatMap { $0.value.isOwnedByEntry ? $0 : nil }
        let hasSuccessor =
            owned.map {
                $0.opened > state.translationRow(ofReply: use.reply, zone: use.zone, now: now)?.stamp.milliseconds ?? 0
            } ?? false
        // Also query if this host has a hand-over's rows, but its copy of the record still says that an entry owns the
        // connection. The server's zone needs the updated record to accept the request from this edge.
        let awaitsRecord = key.trackingMatch == nil && owned?.rows.first.flatMap { state.life(of: $0, now: now) } != nil
        guard isEnding || hasSuccessor || awaitsRecord else { return false }
        for use in simulator.verdict.translations { simulator.noteMissing(.translation(use.original, zone: use.zone)) }
        return true
    }

    /// The ports by which a packet's sender may have come in before.
    func formerPorts(of key: FlowKey, at port: PortIndex) -> [PortIndex] {
        let fabric = epoch.fabric
        var ports = fabric.failoverPeers(of: port)
        if case let record = fabric.ports[Int(port.value)], !record.isRouter {
            let bridge = fabric.device(of: port)
            let vlan = fabric.bridges[Int(record.device)].isVLANAware ? record.vlan : 0
            // Try both the port where the bridge has learned the MAC and the port before that. If this is the client's first
            // packet since it moved, the bridge still has the MAC at the port that the client has left.
            let known = [
                state.port(of: key.etherSource, vlan: vlan, bridge: bridge),
                state.clientMoves.formerPort(of: .mac(key.etherSource, vlan: vlan, bridge: bridge)),
            ]
            ports += known.compactMap { $0.flatMap(fabric.port) }.filter { $0 != port && !ports.contains($0) }
        }
        return ports.filter { !simulator.has(key.ipSource, $0) }
    }

    /// The record of the connection with this tuple, if an entry at another edge than `port` owns it. Several edges can have
    /// such a record, because an edge that missed a connection's end keeps its record. Only the one opened last counts.
    func recordAtOtherEdge(of tuple: ConnectionTuple, than port: PortIndex) -> StoredRecord? {
        let fabric = epoch.fabric
        let others =
            fabric.isExternal(tuple, at: port) ? fabric.otherOutsidePorts(of: port) : fabric.failoverPeers(of: port)
        let edges = others + [port]
        let records = edges.compactMap { state.record(EntryKey(owner: fabric.trackingID(of: $0), tuple)) }
        guard let latest = records.filter({ !$0.value.phase.hasEnded }).max(by: { $0.opened < $1.opened }),
            latest.value.isOwnedByEntry, latest.key.owner != fabric.trackingID(of: port)
        else { return nil }
        return latest
    }

    /// The record of the last simulated packet's connection, if the entry of another port owns it.
    private func movedConnection(of key: FlowKey, at port: PortIndex) -> StoredRecord? {
        guard !key.isSYN else { return nil }
        if epoch.fabric.ports[Int(port.value)].isOutside, !epoch.fabric.isExternal(key.tuple, at: port) { return nil }
        // Case: a reply to a connection that came in at an edge whose host is now unreachable.
        if let found = state.liveRecord(of: key.tuple, sentBy: epoch.fabric.trackingID(of: port)),
            found.value.hasNamedEdge, !isArrival(key), found.key.tuple != key.tuple,
            found.value.isOwnedByEntry, !state.canReach(found.value.host)
        {
            return found
        }
        // Case: a reply to an outbound connection whose replies may come in by any edge. Its record names this device as the
        // server. Such replies normally pass as unconfirmed replies, but need rows once the lent block has ended or the rules
        // have changed.
        if !isArrival(key), case let device = epoch.fabric.device(of: port),
            let found = state.liveRecord(of: key.tuple, sentBy: device), found.value.server == device,
            found.value.isOwnedByEntry
        {
            return found
        }
        for missed in simulator.verdict.missed {
            let found: StoredRecord?
            switch missed {
            case .connection(let tuple, let zone), .translation(let tuple, let zone):
                found = state.liveRecord(of: tuple, in: zone)
            case .fragment, .entry: continue
            }
            guard let found, found.value.isOwnedByEntry, found.key.owner != epoch.fabric.trackingID(of: port) else {
                continue
            }
            // A reply that arrives for the client hasn't passed the client's entry yet, so compare it with the translated tuple.
            if isArrival(key) ? found.value.translated == key.tuple.reversed : found.key.tuple == key.tuple {
                return found
            }
        }
        return nil
    }
}

extension MissedState {
    init(_ row: PathRow) {
        switch row {
        case .connection(let tuple, let zone): self = .connection(tuple, zone: zone)
        case .translation(let use): self = .translation(use.original, zone: use.zone)
        }
    }
}
