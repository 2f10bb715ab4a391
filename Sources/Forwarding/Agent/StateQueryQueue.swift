// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Gossip
import Simulation
import Wire

/// Packets that are held while the other hosts are queried for their connection. If a connection left by another host, its answer may
/// arrive here before its state does. Pure: callers pass the time.
struct StateQueryQueue {
    /// A held packet, and its ingress port.
    struct HeldPacket {
        var packet: OwnedPacket
        var port: Tag
        /// State that it lacks.
        var missed: [MissedState]
        var since: UInt64 = 0
        var until: UInt64
        /// Number of times that it has waited. A translation that becomes known may lead to a filter that needs a connection.
        var times = 1
        /// The source and destination, if the packet is a first fragment.
        var fragmentEnds: [IPAddress] = []
        /// Whether it waits for the replies of all hosts. The first may be an outdated record, which only its owner can end.
        var awaitsAllHosts = false

        var isLaterFragment: Bool { packet.key.ipFragment == FragmentKind.later }
    }

    private var held: [HeldPacket] = []
    /// State that no host knew a moment ago, with the time until which packets don't wait for it again.
    private var unknown: [Tag: UInt64] = [:]
    private var ofPort: [Tag: Int] = [:]
    private var fragmentsOfPort: [Tag: Int] = [:]
    private var fragmentCount = 0
    private var ofTag: [Tag: Int] = [:]
    var count: Int { held.count }
    /// Time when the first of them has waited long enough.
    private(set) var due = UInt64.max

    /// Whether a packet may wait. It may not if there is no room, or if no host knew its state a moment ago.
    func admits(_ missed: [MissedState], at port: Tag, now: UInt64) -> Bool {
        hasRoom(for: port) && !missed.isEmpty && missed.contains { (unknown[$0.tag] ?? 0) <= now }
    }

    func hasRoom(for port: Tag) -> Bool {
        held.count < AgentLimits.heldPerThread && ofPort[port, default: 0] < AgentLimits.heldPerPort
    }

    /// A later fragment whose first one is lost waits for the whole time, so later fragments get only half of the places.
    func hasRoomForFragment(at port: Tag) -> Bool {
        fragmentCount < AgentLimits.heldPerThread / 2 && fragmentsOfPort[port, default: 0] < AgentLimits.heldPerPort / 2
    }

    mutating func hold(_ packet: HeldPacket) {
        held.append(packet)
        ofPort[packet.port, default: 0] += 1
        if packet.isLaterFragment {
            fragmentsOfPort[packet.port, default: 0] += 1
            fragmentCount += 1
        }
        for missed in packet.missed { ofTag[missed.tag, default: 0] += 1 }
        due = min(due, packet.until)
    }

    /// Holds a later fragment for as long as its first one waits. Returns false if none does.
    mutating func holdBehindFirst(_ fragment: borrowing UpcallPacket, at port: Tag) -> Bool {
        let ends = [fragment.key.ipSource, fragment.key.ipDestination]
        guard hasRoom(for: port), var like = held.last(where: { $0.port == port && $0.fragmentEnds == ends }) else {
            return false
        }
        (like.packet, like.fragmentEnds) = (fragment.owned(), [])
        hold(like)
        return true
    }

    private mutating func remove(where isTaken: (HeldPacket) -> Bool) -> [HeldPacket] {
        let taken = held.filter(isTaken)
        if taken.isEmpty { return [] }
        held.removeAll(where: isTaken)
        for packet in taken {
            ofPort.countDown(packet.port)
            if packet.isLaterFragment {
                fragmentsOfPort.countDown(packet.port)
                fragmentCount -= 1
            }
            for missed in packet.missed { ofTag.countDown(missed.tag) }
        }
        due = held.map(\.until).min() ?? .max
        return taken
    }

    /// Whether other packets wait for the same state already, so that the hosts have been queried.
    func isAsked(_ missed: [MissedState]) -> Bool { missed.allSatisfy { ofTag[$0.tag] != nil } }

    /// Takes out the packets that wait for any of these tags.
    mutating func take(_ tags: Set<Tag>) -> [HeldPacket] {
        if !unknown.isEmpty { for tag in tags { unknown[tag] = nil } }
        guard !held.isEmpty, tags.contains(where: { ofTag[$0] != nil }) else { return [] }
        return remove { packet in !packet.awaitsAllHosts && packet.missed.contains { tags.contains($0.tag) } }
    }

    /// Takes out the packets that have waited long enough: no host knows their state, or none has answered.
    mutating func takeDue(now: UInt64) -> [HeldPacket] {
        due <= now ? takeUnknown(now) { $0.until <= now } : []
    }

    /// Takes out the packets that wait only for these tags, for which all other hosts have replied.
    mutating func take(unknown tags: Set<Tag>, now: UInt64) -> [HeldPacket] {
        takeUnknown(now) { packet in packet.missed.allSatisfy { tags.contains($0.tag) } }
    }

    /// Lets packets wait again for the state that no host knew.
    mutating func forgetUnknown() { if !unknown.isEmpty { unknown.removeAll() } }

    private mutating func takeUnknown(_ now: UInt64, _ isTaken: (HeldPacket) -> Bool) -> [HeldPacket] {
        let taken = remove(where: isTaken)
        if !taken.isEmpty, unknown.count > AgentLimits.unknownStates { unknown.removeAll() }
        for missed in taken.flatMap(\.missed) { unknown[missed.tag] = now &+ AgentLimits.unknownStateNanoseconds }
        return taken
    }
}

extension PacketThread {
    /// Merges the rows that wait in the socket, and returns whether any came since the last call. Rows leave ahead of their
    /// packet, so an answer's row is usually there. But on a busy host, the thread that reads them may not have run yet.
    func receivesRows() -> Bool {
        guard epoch.hasPeers, let count = epoch.replication?.receiveWaiting() else { return false }
        return exchange(&datagramsSeen, with: count) != count
    }

    /// Whether the last simulated packet would begin a translation in the middle of a TCP connection. Another host may know the connection,
    /// with another port.
    func picksUp(_ key: FlowKey) -> Bool {
        key.ipProtocol == IPProtocol.tcp && !key.isSYN && !simulator.verdict.missed.isEmpty
            && simulator.verdict.translations.contains { $0.isNew }
    }

    /// Whether the last simulated packet would begin a connection that another host may still know, because this node has just
    /// started. A datagram that security groups drop begins one too, whose rows would replace those of the open session.
    var mayRepeatConnection: Bool {
        !simulator.verdict.missed.isEmpty
            && (simulator.verdict.beginsConnection || simulator.verdict.connections.contains(where: \.isBlocked))
            && !isCaughtUp
    }

    /// Has the node ask whether other hosts know a connection with the replies of a new one. Returns whether it should.
    ///
    /// A node that has just started lacks rows. And a server's zone can't tell two reservations apart, so it misses a client that
    /// uses one source port at two hosts' published ports.
    func doubtNewTranslations(at port: PortIndex) -> Bool {
        guard let new = simulator.verdict.translations.first(where: { $0.isNew && $0.keepsSource }) else {
            return false
        }
        let isPublished =
            epoch.fabric.ports[Int(port.value)].isOutside
            && (new.original.ipProtocol == IPProtocol.udp || new.isExternal)
        let mayCollide = isPublished && (simulator.verdict.tracking != nil || simulator.isFragmentedDatagram)
        guard !isCaughtUp || mayCollide && doubtBudget.take(now: now) else { return false }
        for use in simulator.verdict.translations where use.isNew && use.keepsSource {
            simulator.noteMissing(.translation(use.reply, zone: use.zone))
        }
        return true
    }

    /// Queries wait neither for a suspected host, nor for one that gossip hasn't heard again.
    var mayMissRowsOfSilentHost: Bool { now < suspicionEffectsUntil || state.suspectsAnyHost }

    var isCaughtUp: Bool { epoch.fabric.hostNames.count < 2 || epoch.replication?.mayPickUp(now: now) == true }

    /// Whether the last simulated packet is a SYN-ACK that would begin a connection, in the wrong direction. The tunnel was probably
    /// faster than the state of its SYN.
    func answersUnknownSYN(_ key: FlowKey) -> Bool {
        key.ipProtocol == IPProtocol.tcp && key.tcpFlags & 0x12 == 0x12 && simulator.verdict.beginsConnection
    }

    /// Has the node ask for newer rows if the last simulated packet is a SYN-ACK, and its rows have seen a FIN or a reset.
    /// Returns whether it should.
    func doubtEndingRows(_ key: FlowKey) -> Bool {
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

    /// Whether the last simulated packet lacks state that another host may have. It is dropped, or may be an answer that would go on
    /// untranslated.
    var lacksState: Bool {
        if simulator.verdict.missed.isEmpty { return false }
        if simulator.verdict.outputs.isEmpty { return true }
        return simulator.verdict.missed.contains { missed in
            guard case .translation(_, let zone) = missed else { return false }
            return !simulator.verdict.translations.contains { $0.zone == zone }
        }
    }

    /// Whether the last simulated packet is answered with a DHCP lease. Other hosts may have given the address to another machine.
    var givesAddress: Bool {
        simulator.verdict.learned.contains { learned in if case .lease = learned { true } else { false } }
    }

    /// Whether the last simulated packet needs state that another host may have, while that restarts or stalls. Its sender
    /// repeats it.
    func comesTooEarly(_ key: FlowKey, at port: PortIndex) -> Bool {
        guard let replication = epoch.replication else { return false }
        if lacksKnownTranslation(key, at: port) { return true }
        // The first table to arrive may have the rows of an earlier connection with the same ports.
        if key.trackingMatch?.label.isReservation == true, !key.isSYN, !isCaughtUp, contradictsReservation(key) {
            return true
        }
        if mayMissRowsOfSilentHost, picksUp(key) || lacksAllRows(ofReply: key) { return true }
        return picksUp(key) && !replication.mayPickUp(now: now) || givesAddress && !replication.isCaughtUp
    }

    /// Whether the last simulated packet is a reply that would pass without rows, although no entry will translate it.
    private func lacksAllRows(ofReply key: FlowKey) -> Bool {
        guard let match = key.trackingMatch, match.isReply,
            match.label.isReservation || simulator.verdict.obstacle == .lostEdge
        else { return false }
        return lacksState && simulator.verdict.translations.allSatisfy(\.isNew)
            && simulator.verdict.connections.allSatisfy(\.isNew)
    }

    /// Whether the last simulated packet may wait for another host's state of its connection.
    private func mayWaitForState(_ port: Tag, asksAgain: Bool) -> Bool {
        // Read single fields: a copy of the verdict would copy all its lists.
        let isFragment = simulator.verdict.missed.contains { if case .fragment = $0 { true } else { false } }
        guard isFragment || epoch.replication != nil && epoch.hasPeers, simulator.verdict.wait == nil else {
            return false
        }
        if !stateQueryQueue.hasRoom(for: port) { noteFullQueue(at: port) }
        let isAdmitted =
            asksAgain
            ? stateQueryQueue.hasRoom(for: port) : stateQueryQueue.admits(simulator.verdict.missed, at: port, now: now)
        return isAdmitted && (stateQueryQueue.isAsked(simulator.verdict.missed) || wantBudget.take(now: now))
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
