// SPDX-License-Identifier: Apache-2.0
import Wire

/// Timing and limits of ``Membership``. Times are nanoseconds.
package struct MembershipOptions: Sendable {
    private static let second: UInt64 = 1_000_000_000

    /// Interval between probes. Each probes one member.
    package var interval = 1 * second
    /// Time without an answer after which other members are asked to probe the target.
    package var timeout = second / 2
    /// Number of members that are asked to do so.
    package var helpers = 3
    /// Minimum duration of a suspicion, in intervals. It is multiplied by log10 of the number of members (at least 1).
    package var suspicion = 4.0
    /// Maximum duration, as a multiple of the minimum. It applies while no other member shares the suspicion.
    package var suspicionMost = 6.0
    /// Maximum of ``Membership/slowness``.
    package var slownessMost = 8
    /// Number of messages that carry an update. It is multiplied by log10 of the number of members, rounded up.
    package var retransmits = 4

    package init() {}
}

/// Failure detector for the cluster's nodes: SWIM (Das, Gupta, Motivala, 2002) with suspicion and incarnations. It adds two
/// refinements of Lifeguard (Dadgar, Phillips, Currey, 2017). A node that is slow itself waits longer before it suspects
/// others. A suspicion that several members share ends sooner.
///
/// It has no clock and no I/O: inputs are passed in, effects are returned. The members come from the cluster's log through
/// ``setMembers(_:now:)``. The result is only a report of who can be reached, and never influences the consensus.
package struct Membership: Sendable {
    /// Action for the caller.
    package enum Effect: Sendable, Equatable {
        case send(PeerID, MembershipMessage)
        /// Probe the member over TLS as well, because datagrams may be lost where TCP works. Report an answer with
        /// ``streamAnswered(_:now:)``.
        case askByStream(PeerID)
        /// The member's state has changed.
        case changed(PeerID, MemberState)
    }

    private struct Member {
        var known: MemberUpdate
        var since: UInt64
        /// Members that suspect this one, besides this node.
        var voices: Set<PeerID> = []
        var suspectedUntil: UInt64 = 0
    }
    private struct News {
        var update: MemberUpdate
        var sent = 0
    }
    /// A probe by this node.
    private struct Probe {
        var target: PeerID
        var number: UInt64
        /// Time to ask other members for help; `.max` once they were asked.
        var helpAt: UInt64
        var endsAt: UInt64
        var isAnswered = false
        /// Members that were asked for help and haven't replied at all.
        var silentHelpers: Set<PeerID> = []
    }
    /// A probe on behalf of another member.
    private struct RelayedProbe {
        var asker: PeerID
        var number: UInt64
        var endsAt: UInt64
    }

    private let options: MembershipOptions
    private let own: PeerID
    private var ownUpdate: MemberUpdate
    private var members: [PeerID: Member] = [:]
    private var news: [PeerID: News] = [:]
    private var order: [PeerID] = []
    private var place = 0
    private var probe: Probe?
    private var relayedProbes: [UInt64: RelayedProbe] = [:]
    private var nextNumber: UInt64 = 1
    private var nextProbe: UInt64 = 0
    /// Lifeguard's measure of this node's own slowness, from 0 (not slow) to ``MembershipOptions/slownessMost``.
    /// Timeouts are multiplied by it plus one.
    package private(set) var slowness = 0
    private var random: SplitMix64

    package init(
        own: PeerID, epoch: UInt64, metadata: [UInt8] = [], options: MembershipOptions = MembershipOptions(),
        seed: UInt64
    ) {
        self.own = own
        self.options = options
        random = SplitMix64(seed: seed ^ own.value)
        ownUpdate = MemberUpdate(
            id: own, epoch: epoch, incarnation: 1, state: .alive, from: own, metadata: metadata)
    }

    // MARK: - Status

    /// A member's state, the time of its last change, and the member's own data.
    package func state(of id: PeerID) -> (state: MemberState, since: UInt64, incarnation: UInt64, metadata: [UInt8])? {
        members[id].map { ($0.known.state, $0.since, $0.known.incarnation, $0.known.metadata) }
    }

    /// Time of the next call to ``tick(now:)``.
    package var nextDue: UInt64 {
        var due = probe.map { $0.isAnswered ? $0.endsAt : min($0.helpAt, $0.endsAt) } ?? nextProbe
        for member in members.values where member.known.state == .suspect { due = min(due, member.suspectedUntil) }
        for one in relayedProbes.values { due = min(due, one.endsAt) }
        return due
    }

    // MARK: - Members

    /// Sets the members, and the epoch (start count) at which each is known to run.
    package mutating func setMembers(_ starts: [PeerID: UInt64], now: UInt64) {
        for id in members.keys where starts[id] == nil {
            members[id] = nil
            news[id] = nil
        }
        for (id, epoch) in starts where id != own {
            if let known = members[id], known.known.epoch >= epoch { continue }
            // A member with a new epoch counts as alive. Probes of its previous run are void.
            if probe?.target == id { probe = nil }
            members[id] = Member(
                known: MemberUpdate(id: id, epoch: epoch, incarnation: 0, state: .alive, from: own), since: now)
        }
        order.removeAll { members[$0] == nil }
        for id in members.keys.sorted() where !order.contains(id) {
            order.insert(id, at: Int(random.next() % UInt64(order.count + 1)))
        }
    }

    /// Announces this node's shutdown to all members that seem alive.
    package mutating func leave() -> [Effect] {
        ownUpdate.state = .left
        return members.values.filter { $0.known.state <= .suspect }.sorted { $0.known.id < $1.known.id }.map {
            .send($0.known.id, MembershipMessage(.ack, number: 0, updates: [ownUpdate]))
        }
    }

    // MARK: - Updates

    private mutating func announce(_ update: MemberUpdate) { news[update.id] = News(update: update) }

    /// Updates for a message. This node's own state comes first, so that any message refutes a false suspicion. Then come the
    /// updates that were sent least often.
    private mutating func takeNews() -> [MemberUpdate] {
        let most = options.retransmits * max(1, Membership.log10Ceiling(members.count + 2))
        let chosen = news.values.sorted { ($0.sent, $0.update.id) < ($1.sent, $1.update.id) }
            .prefix(MembershipMessage.updatesAtMost - 1)
        for one in chosen {
            if one.sent + 1 >= most { news[one.update.id] = nil } else { news[one.update.id]?.sent += 1 }
        }
        return [ownUpdate] + chosen.map(\.update)
    }

    private static func log10Ceiling(_ count: Int) -> Int {
        var (power, result) = (1, 0)
        while power < count { (power, result) = (power * 10, result + 1) }
        return result
    }

    private mutating func take(_ update: MemberUpdate, _ now: UInt64, _ effects: inout [Effect]) {
        if update.id == own { return refute(update) }
        guard var member = members[update.id] else { return }
        if update.state == .suspect, member.known.state == .suspect, update.epoch == member.known.epoch,
            update.incarnation == member.known.incarnation
        {
            // Another member shares the suspicion: shorten it and pass the update on.
            guard update.from != own, member.voices.insert(update.from).inserted else { return }
            member.suspectedUntil = member.since &+ suspicion(voices: member.voices.count)
            members[update.id] = member
            return announce(update)
        }
        guard update.overrides(member.known) else { return }
        let before = member.known.state
        var known = update
        if known.metadata.isEmpty { known.metadata = member.known.metadata }
        member = Member(known: known, since: update.state == before ? member.since : now)
        if update.state == .suspect {
            member.since = now
            if update.from != own { member.voices = [update.from] }
            member.suspectedUntil = now &+ suspicion(voices: member.voices.count)
        }
        members[update.id] = member
        announce(update)
        if update.state != before { effects.append(.changed(update.id, update.state)) }
    }

    /// Refutes a suspicion of this node with a higher incarnation. The suspicion may mean that this node is slow.
    private mutating func refute(_ update: MemberUpdate) {
        guard update.epoch == ownUpdate.epoch, update.incarnation >= ownUpdate.incarnation, update.incarnation < .max,
            update.state != .alive,
            ownUpdate.state != .left
        else { return }
        ownUpdate.incarnation = update.incarnation + 1
        slowness = min(options.slownessMost, slowness + 1)
    }

    /// Duration of a suspicion. It falls from maximum to minimum with the logarithm of the number of members that share it.
    private func suspicion(voices: Int) -> UInt64 {
        let count = members.count + 1
        let least = options.suspicion * max(1, Membership.log10(count)) * Double(options.interval)
        let most = least * options.suspicionMost
        // In a cluster of two, no other member can share it.
        let wanted = min(3, count - 2)
        guard wanted > 0 else { return UInt64(least) }
        let share = Membership.log10(voices + 1) / Membership.log10(wanted + 1)
        return UInt64(max(least, most - (most - least) * share))
    }

    /// Logarithm to base 10, because pure targets import no math library.
    private static func log10(_ count: Int) -> Double {
        var (value, result) = (Double(max(1, count)), 0.0)
        while value >= 10 { (value, result) = (value / 10, result + 1) }
        // Squaring doubles the logarithm. So each time the value reaches 10, the next binary digit is 1.
        var bit = 0.5
        for _ in 0..<20 {
            value *= value
            if value >= 10 { (value, result) = (value / 10, result + bit) }
            bit /= 2
        }
        return result
    }

    // MARK: - Receiving

    package mutating func receive(_ message: MembershipMessage, from id: PeerID, now: UInt64) -> [Effect] {
        guard members[id] != nil else { return [] }
        var effects: [Effect] = []
        for update in message.updates { take(update, now, &effects) }
        // Tell the sender that it is suspected or thought dead, so that it can refute this.
        if let sender = members[id], sender.known.state == .suspect || sender.known.state == .dead {
            effects.append(
                .send(
                    id,
                    MembershipMessage(
                        .ack, number: 0,
                        updates: [sender.known] + takeNews().prefix(MembershipMessage.updatesAtMost - 1))))
        }
        switch message.kind {
        case .ping:
            effects.append(.send(id, MembershipMessage(.ack, number: message.number, updates: takeNews())))
        case .ack:
            if let relayed = relayedProbes.removeValue(forKey: message.number) {
                effects.append(
                    .send(relayed.asker, MembershipMessage(.ack, number: relayed.number, updates: takeNews())))
            } else if probe?.number == message.number {
                answered()
            }
        case .pingFor(let target):
            guard members[target] != nil else { break }
            let number = number()
            relayedProbes[number] = RelayedProbe(asker: id, number: message.number, endsAt: now &+ options.timeout)
            effects.append(.send(target, MembershipMessage(.ping, number: number, updates: takeNews())))
        case .noAnswer: if probe?.number == message.number { probe?.silentHelpers.remove(id) }
        }
        return effects
    }

    private mutating func answered() {
        guard probe?.isAnswered == false else { return }
        probe?.isAnswered = true
        slowness = max(0, slowness - 1)
    }

    /// Records that a member answered over TLS.
    package mutating func streamAnswered(_ id: PeerID, now: UInt64) {
        if probe?.target == id { answered() }
    }

    private mutating func number() -> UInt64 {
        defer { nextNumber += 1 }
        return nextNumber
    }

    // MARK: - Time

    package mutating func tick(now: UInt64) -> [Effect] {
        var effects: [Effect] = []
        excuseStall(now)
        for (number, one) in relayedProbes where one.endsAt <= now {
            relayedProbes[number] = nil
            effects.append(.send(one.asker, MembershipMessage(.noAnswer, number: one.number)))
        }
        help(now, &effects)
        if let probe, probe.endsAt <= now {
            self.probe = nil
            if !probe.isAnswered, let target = members[probe.target], target.known.state <= .suspect {
                // If helpers didn't reply either, this node itself may be slow.
                slowness = min(options.slownessMost, slowness + max(1, probe.silentHelpers.count))
                suspect(probe.target, now, &effects)
            }
        }
        for member in members.values.sorted(by: { $0.known.id < $1.known.id })
        where member.known.state == .suspect && member.suspectedUntil <= now {
            var update = member.known
            (update.state, update.from, update.metadata) = (.dead, own, [])
            take(update, now, &effects)
        }
        if now >= nextProbe, probe == nil {
            ask(now, &effects)
            nextProbe = now &+ options.interval
        }
        return effects
    }

    /// A node that didn't run has heard no answers and no refutations, so that time doesn't count against other members.
    private mutating func excuseStall(_ now: UInt64) {
        guard case let due = nextDue, now > due, now - due > options.timeout else { return }
        probe = nil
        for (id, member) in members where member.known.state == .suspect {
            members[id]?.suspectedUntil = max(member.suspectedUntil, now + options.interval)
        }
    }

    private mutating func ask(_ now: UInt64, _ effects: inout [Effect]) {
        // Probe dead members, too: they may only have been cut off.
        for _ in 0..<order.count {
            if place >= order.count {
                place = 0
                for at in order.indices.dropLast() {
                    order.swapAt(at, at + Int(random.next() % UInt64(order.count - at)))
                }
            }
            let id = order[place]
            place += 1
            guard let member = members[id], member.known.state != .left else { continue }
            let number = number()
            let slack = UInt64(slowness + 1)
            probe = Probe(
                target: id, number: number, helpAt: now &+ options.timeout * slack,
                endsAt: now &+ options.interval * slack)
            if member.known.state >= .suspect { announce(member.known) }
            effects.append(.send(id, MembershipMessage(.ping, number: number, updates: takeNews())))
            return
        }
    }

    private mutating func help(_ now: UInt64, _ effects: inout [Effect]) {
        guard var current = probe, !current.isAnswered, current.helpAt <= now else { return }
        current.helpAt = .max
        effects.append(.askByStream(current.target))
        var others = members.values.filter { $0.known.state == .alive && $0.known.id != current.target }.map(\.known.id)
            .sorted()
        for _ in 0..<min(options.helpers, others.count) {
            let helper = others.remove(at: Int(random.next() % UInt64(others.count)))
            current.silentHelpers.insert(helper)
            effects.append(
                .send(helper, MembershipMessage(.pingFor(current.target), number: current.number, updates: takeNews())))
        }
        probe = current
    }

    private mutating func suspect(_ id: PeerID, _ now: UInt64, _ effects: inout [Effect]) {
        guard let member = members[id], member.known.state <= .suspect else { return }
        var update = member.known
        (update.state, update.from, update.metadata) = (.suspect, own, [])
        if member.known.state == .suspect { return announce(update) }
        take(update, now, &effects)
    }
}
