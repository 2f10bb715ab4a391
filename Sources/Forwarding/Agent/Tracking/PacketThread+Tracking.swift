// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowTables
import Simulation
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
        return busyPorts[port]?.isBusy(now: now) == true && collector?.hasLoaded(epoch.fabric.tag(port)) == true
    }

    /// Whether a datagram's port is so new here that its last host may still be handing over its connections.
    func mayHaveMoved(_ port: PortIndex, _ key: FlowKey) -> Bool {
        key.ipProtocol == IPProtocol.udp && key.trackingPass != nil
            && collector?.hasLoaded(epoch.fabric.tag(port)) == false
    }

    /// Brings the last verdict in line with the datapath's table, which may know more than the packet's key and the rows.
    func consultTracker(_ packet: borrowing UpcallPacket, at port: PortIndex, _ thread: any DatapathThread) {
        guard let collector else { return }
        let key = packet.key
        guard let tracking = simulator.verdict.tracking else {
            if fetchesRows(for: key, collector) { simulate(packet, at: port) }
            return
        }
        guard tracking.role != nil else { return }
        if tracking.role == .reply { return _ = busyServers.note(now: now) }
        if key.isSYN, key.trackingMatch != nil, let pass = key.trackingPass {
            collector.noteSYN(key.tuple, in: pass.zone, now: now)
        }
        let record = epoch.fabric.ports[Int(port.value)]
        // An edge may have taken over another host's connections.
        if busyPorts[port, default: BusyWatch()].note(now: now), record.mayShareClients {
            collector.requestLoad(of: record.tag)
        }
        // Several first packets may wait for the node together, such as the A and AAAA queries of one socket.
        guard key.trackingMatch == nil, case .commit(let commit)? = tracking.atSender, commit.label.target != 0 else {
            return
        }
        // A flow would also choose servers for sessions that only rows know so far.
        if !commit.isTCP, !collector.hasLoaded(record.tag) { simulator.forbidFlow() }
        thread.synchronize()
        guard let entry = collector.tracker.find(key.tuple, in: commit.zone, now: now), !entry.phase.hasEnded,
            entry.label.target != commit.label.target
        else { return }
        simulator.committedTarget = entry.label.target
        simulate(packet, at: port)
        simulator.committedTarget = nil
    }

    /// Makes the rows that the last simulation has missed, if this host's table has their connection.
    private func fetchesRows(for key: FlowKey, _ collector: ConnectionCollector) -> Bool {
        if let pass = key.trackingPass, key.trackingMatch?.label.isClient == true {
            return collector.fetch(key.tuple, in: pass.zone, now: now)
        }
        // A datagram that was looked up in vain and may pass is new.
        if key.ipProtocol == IPProtocol.udp, key.trackingPass != nil, !lacksState { return false }
        return simulator.verdict.missed.contains { missed in
            switch missed {
            case .connection(let tuple, let zone), .translation(let tuple, let zone):
                collector.fetch(tuple, zone, now: now)
            case .fragment: false
            }
        }
    }

    /// Returns a connection to the datapath after rows have decided one of its packets.
    func loadEntry(for key: FlowKey, at port: PortIndex) {
        guard let collector, simulator.verdict.tracking == nil, simulator.verdict.outputs.count == 1,
            let zone = epoch.tracking.zones[epoch.fabric.tag(port)]
        else { return }
        let begins = simulator.verdict.beginsConnection
        let translations = simulator.verdict.translations
        if key.trackingMatch?.label.isClient == true, translations.contains(where: \.isNew) {
            // Rows have chosen another server.
            collector.tracker.find(key.tuple, in: zone, now: now).map(collector.tracker.remove)
        }
        if key.ipProtocol == IPProtocol.tcp, key.trackingPass?.kind == .sent, key.trackingMatch == nil,
            key.tcpFlags & (TCPFlags.syn | TCPFlags.rst) == 0
        {
            collector.noteRejected(key.tuple, in: zone)
        }
        let isArrival = key.trackingPass?.kind == .reply
        let isWanted =
            key.ipProtocol == IPProtocol.udp && begins
            ? !translations.isEmpty && !key.hasVLAN
            : key.trackingPass != nil && key.tcpFlags & (TCPFlags.syn | TCPFlags.fin | TCPFlags.rst) == 0
        guard isWanted, translations.first?.isReturn ?? simulator.verdict.connections.first?.isReturn == isArrival,
            translations.allSatisfy({ $0.original.source == $0.reply.destination })
        else { return }
        let reply = isArrival ? simulator.verdict.headers[Int(simulator.verdict.outputs[0].header)].key : key.reply
        collector.load(
            reply.reply, from: epoch.fabric.tag(port),
            wasRejected: key.trackingMatch == nil && key.ipProtocol == IPProtocol.tcp, now: now)
    }

    /// Sends a request that has just been simulated again from another source port, if it has collided at its server.
    func resendAfterCollision(_ packet: borrowing UpcallPacket) {
        guard let server = simulator.verdict.tracking?.collision,
            let port = collector?.resolveCollision(
                of: packet.key.tuple, serverKey: epoch.fabric.ports[Int(server.value)].tunnelKey, now: now)
        else { return }
        simulator.simulateResent(SimulatedPacket(packet.key), from: port, to: server)
    }
}
