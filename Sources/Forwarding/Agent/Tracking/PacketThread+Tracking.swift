// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Ownership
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
        // Count replies for all servers together, because no single member of a large pool would reach the busy threshold.
        if key.trackingMatch?.isReply == true { return busyServers.isBusy(now: now) }
        return budgets.trackedUpcalls[port]?.isBusy(now: now) == true
    }

    /// Corrects the last verdict by the current conntrack table, which may have changed since the packet's lookup. Removes, hands
    /// over or restores the packet's entry as needed.
    ///
    /// - Returns: false if the packet has been held, or sent to another lookup.
    func consultTracker(
        _ packet: borrowing UpcallPacket, at port: PortIndex, _ attempt: Attempt, _ thread: any DatapathThread
    ) -> Bool {
        let key = packet.key
        if case .awaitRestore(let closed)? = simulator.verdict.tracking?.task {
            return !holdsForRestore(packet, of: closed)
        }
        // Fragments bypass the zones, so the node itself must look for their session's entry. Send the batched commits first,
        // or it could miss the entry of the session's previous datagram.
        if key.ipFragment == FragmentKind.first {
            thread.synchronize()
            if let zone = epoch.tracking.zones[epoch.fabric.tag(port)], key.ipProtocol == IPProtocol.udp,
                !isArrival(key)
            {
                // Hold the datagram while a barrier restores the zone, because the barrier may be about to add its session's
                // entry.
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
        let obstacle = simulator.verdict.obstacle.map { $0 == .otherTarget ? Situation.Obstacle.otherServer : .other }
        let ruling = simulator.situation(of: key).ruleOnEntry(obstacle)
        if ruling.reason == .entryOwns {
            noteTrackedUpcall(role, key, at: port)
            return true
        }
        if ruling.action == .removeEntry || ruling.action == .handOverEntry {
            // Send the batched commits before changing the entry. Otherwise an earlier packet's commit could run after the
            // hand-over, and turn the reservation back into an ordinary entry.
            thread.synchronize()
            collector.release(key.tuple, in: pass.zone, keepingConnection: ruling.action == .handOverEntry, now: now)
            return !looksUpAgain(packet, pass, attempt, thread)
        }
        if let label = match?.label, label.isClient, pass.kind == .sent, label.nextHopMAC != key.etherDestination {
            collector.redirectReservation(of: key, in: pass.zone, now: now)
        }
        // A connection with these translation rows should have a reservation, but the lookup found none. If conntrack was
        // flushed, hold the packet until a barrier has restored the zone. Otherwise go on: a later connection's entry may
        // have replaced the reservation.
        if match == nil, case let reservesSNAT = simulator.reservesSNAT,
            simulator.verdict.translations.contains(where: { ($0.keepsSource || reservesSNAT) && !$0.isNew })
        {
            collector.noticeFlush(now: now)
            if state.isRestoring(epoch.fabric.ports[Int(port.value)].tunnelKey) {
                simulator.awaitRestore(of: port)
                return !holdsForRestore(packet, of: port)
            }
        }
        if ruling.action == .restoreEntry, restoresEntry(for: key, pass, at: port, collector) {
            return !looksUpAgain(packet, pass, attempt, thread)
        }
        noteTrackedUpcall(role, key, at: port)
        // Several first packets may wait for the node together, such as the A and AAAA queries of one socket. So check for an
        // entry that an earlier packet has committed: this packet must neither choose another server, nor create rows beside that
        // entry.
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
            _ = budgets.trackedUpcalls[port, default: BusyWatch()].note(now: now)
        }
    }

    /// Tries to restore the entry or reservation for a packet that matched none. Returns whether to look the packet up again.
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

    /// Sends a packet through the datapath's conntrack lookup again, after the node has changed its entry. Only one repeat is
    /// allowed, so that the packet can't loop between datapath and node: after that, drops the packet and returns false.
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

    /// Looks held packets up again. A packet whose zone is still being restored causes another upcall, and is held again.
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

    /// Adds a reservation to the client's zone for the last simulated packet, if rows own its connection and it has none yet.
    ///
    /// - Returns: false if another connection has the source port. The caller must then simulate again, to choose another.
    func reserveTuples(of key: FlowKey, at port: PortIndex) -> Bool {
        let isTranslated = !simulator.verdict.translations.isEmpty
        guard isTranslated || simulator.isFragmentedDatagram, let collector else { return true }
        let begins = key.isSYN || simulator.verdict.translations.contains(where: \.isNew) || !isTranslated
        let lacksEntry =
            key.trackingPass != nil && key.trackingMatch == nil && key.tcpFlags & (TCPFlags.fin | TCPFlags.rst) == 0
        guard begins || lacksEntry, key.trackingPass != nil || key.ipFragment == FragmentKind.first,
            let zone = epoch.tracking.zones[epoch.fabric.tag(port)],
            let (tuple, translated, label) = simulator.reservation,
            translated.source == tuple.source || tuple.needsSNATReservation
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

    /// Publishes the record of a new reservation now instead of at the next sweep, in the two cases where it is needed
    /// sooner: a fragmented UDP session without NAT, and a connection that has moved to this edge.
    func publishReservation(of key: FlowKey, at port: PortIndex) {
        if simulator.isPlainFragmentedRequest, let zone = epoch.tracking.zones[epoch.fabric.tag(port)] {
            collector?.redirectReservation(of: key, in: zone, now: now)
            // If the zone were lost before the next sweep, a barrier would have to restore this reservation. It can derive
            // one from translation rows, but a session without NAT has none, so publish the record now.
            if reservedLabel != nil { collector?.publish(key.tuple, in: zone, now: now) }
        }
        // A packet of an existing connection has got a new reservation at a router's port, so the connection has moved to
        // this edge. Publish the record now: the server may be on this host, and its zone can't wait for the previous edge's
        // record to accept the request.
        let isKnown = !simulator.verdict.beginsConnection || simulator.verdict.translations.first?.isNew == false
        if reservedLabel != nil, !key.isSYN, isKnown, let pass = key.trackingPass,
            epoch.fabric.ports[Int(port.value)].isRouter
        {
            collector?.publish(key.tuple, in: pass.zone, now: now)
        }
    }

    /// Whether the last simulated packet's translation differs from the translation in its connection's reservation.
    func contradictsReservation(_ key: FlowKey) -> Bool {
        guard let zone = key.trackingPass?.zone, let (tuple, translated, _) = simulator.reservation,
            let entry = collector?.tracker.find(tuple, in: zone, now: now)
        else { return false }
        return entry.translated != translated
    }
}
