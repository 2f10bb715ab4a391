// SPDX-License-Identifier: Apache-2.0
import Datapath
import FlowTables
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
