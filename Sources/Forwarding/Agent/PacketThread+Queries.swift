// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Gossip
import Ownership
import Simulation
import Wire

/// Queries for state that other hosts may have, and the packets that wait for the replies.
extension PacketThread {
    /// Merges the rows that wait in the socket, and returns whether any came since the last call. Rows leave ahead of their
    /// packet, so an answer's row is usually there. But on a busy host, the thread that reads them may not have run yet.
    func receivesRows() -> Bool {
        guard epoch.hasPeers, let count = epoch.replication?.receiveWaiting() else { return false }
        return exchange(&datagramsSeen, with: count) != count
    }

    /// Queries wait neither for a suspected host, nor for one that gossip hasn't heard again.
    var mayMissRowsOfSilentHost: Bool { now < suspicionEffectsUntil || state.suspectsAnyHost }

    var isCaughtUp: Bool { epoch.fabric.hostNames.count < 2 || epoch.replication?.mayPickUp(now: now) == true }

    /// See ``Situation/lacksState``.
    var lacksState: Bool { !simulator.verdict.missed.isEmpty && simulator.situation(of: FlowKey()).lacksState }

    /// Whether the last simulated packet is answered with a DHCP lease. Other hosts may have given the address to another machine.
    var givesAddress: Bool {
        simulator.verdict.learned.contains { learned in if case .lease = learned { true } else { false } }
    }

    /// Whether the last simulated packet may wait for another host's state of its connection.
    private func mayWaitForState(_ port: Tag, asksAgain: Bool) -> Bool {
        // Read single fields: a copy of the verdict would copy all its lists.
        let isFragment = simulator.verdict.missed.contains { if case .fragment = $0 { true } else { false } }
        guard isFragment || epoch.replication != nil && epoch.hasPeers else { return false }
        if !stateQueryQueue.hasRoom(for: port) { noteFullQueue(at: port) }
        let isAdmitted =
            asksAgain
            ? stateQueryQueue.hasRoom(for: port) : stateQueryQueue.admits(simulator.verdict.missed, at: port, now: now)
        return isAdmitted && (stateQueryQueue.isAsked(simulator.verdict.missed) || queryBudgets.all.take(now: now))
    }

    /// Holds a packet, and queries the other hosts for the state that it lacks. Returns false if it may not wait.
    ///
    /// - Parameter asksAgain: whether to query even if no host knew the state a moment ago.
    func holdsForState(
        _ packet: borrowing UpcallPacket, at index: PortIndex, _ attempt: Attempt, asksAgain: Bool = false
    ) -> Bool {
        let port = epoch.fabric.tag(index)
        if packet.key.ipFragment == FragmentKind.later, !stateQueryQueue.hasRoomForFragment(at: port) {
            noteFullQueue(at: port)
            return false
        }
        guard attempt != .last, mayWaitForState(port, asksAgain: asksAgain) else { return false }
        let missed = simulator.verdict.missed
        let isAsked = stateQueryQueue.isAsked(missed)
        var keys: [UInt8] = []
        var isError = false
        for one in missed {
            switch one {
            case .connection(let tuple, let zone): keys += FlowReplication.key(ofConnection: tuple, zone: zone)
            case .translation(let tuple, let zone): keys += FlowReplication.key(ofTranslation: tuple, zone: zone)
            case .entry(let query):
                // First, so that the reply has the rows of a hand-over.
                keys = FlowReplication.key(of: query) + keys
                isError = query.isForError
            case .fragment: break
            }
        }
        let (since, times) = if case .again(let since, let times) = attempt { (since, times) } else { (now, 0) }
        let held = StateQueryQueue.HeldPacket(
            packet: packet.owned(), port: port, missed: missed, since: since,
            until: since &+ AgentLimits.heldNanoseconds, times: times + 1,
            fragmentEnds: packet.key.ipFragment == FragmentKind.first
                ? [packet.key.ipSource, packet.key.ipDestination] : [], awaitsAllHosts: isError)
        if times == 0 { counters.held &+= 1 }
        stateQueryQueue.hold(held)
        if !isAsked, !keys.isEmpty {
            // A later fragment may have overtaken its first, so it keeps waiting when all hosts have replied.
            let tags = packet.key.ipFragment == FragmentKind.later ? [] : Set(missed.map(\.tag))
            epoch.replication?.want(keys, tags, from: reachablePeers, now: now)
        }
        return true
    }

    /// Tunnel probes notice a failed host seconds before replication does.
    var reachablePeers: [PeerID] {
        let hosts = epoch.fabric.hosts
        return hosts.indices.filter { state.canReach(hosts[$0].tag) }.compactMap {
            epoch.peer(of: HostIndex(Int32($0)))
        }
    }

    /// Decides packets that were held.
    ///
    /// - Parameter isOver: whether they may not wait again, because their time is up or no host has their state.
    func decide(_ held: [StateQueryQueue.HeldPacket], isOver: Bool, _ thread: any DatapathThread) {
        // The silent host may be back for the next packet.
        defer { if isOver, !held.isEmpty, mayMissRowsOfSilentHost { stateQueryQueue.forgetUnknown() } }
        for one in held {
            guard let port = epoch.fabric.port(one.port) else { continue }
            let mayWait = (!isOver || one.awaitsAllHosts) && one.until > now && one.times < AgentLimits.heldTimes
            let attempt: Attempt = mayWait ? .again(since: one.since, times: one.times) : .last
            guard decide(kept: one.packet, at: port, attempt, thread) else { continue }
            if !isOver { counters.released &+= 1 }
            counters.heldTime.add(now &- one.since)
        }
    }
}
