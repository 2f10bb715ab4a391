// SPDX-License-Identifier: Apache-2.0
import CLinux
import Linux
import Netlink
import Wire

/// Checks by ``HostProbe``s that egress and published ports pass the host, and names what stops them.
///
/// Its methods block, and belong to one thread at a time.
package struct HostVerifier: Sendable {
    private var schedule = ProbeSchedule<HostProbe, HostConflict>()
    private var socket: (link: Int32, descriptor: Descriptor)?
    private var last: (state: HostState, generation: Int)?
    /// The output of nft by chain, until the firewall changes.
    private var listings: [String: String] = [:]

    private static let roundNanoseconds: UInt64 = 150_000_000
    /// Operators put this into the comment of a rule whose drops shall raise no alarm.
    static let intendedComment = "selvage-intended"

    package init() {}

    /// Call it once a second.
    @available(*, noasync)
    package mutating func verify(_ probes: [HostProbe], in state: HostState, firewallGeneration: Int) throws
        -> [HostConflict]
    {
        guard let link = state.link(HostProbe.link), link.has(.up) else {
            self = HostVerifier()
            return []
        }
        if socket?.link != link.index {
            socket = (
                link.index,
                Descriptor(try SystemError.check(cl_packet_sender(link.index, 65_536), "open a socket for probes"))
            )
        }
        if last?.generation != firewallGeneration { listings = [:] }
        schedule.beginRound(probes, hasChanged: last?.generation != firewallGeneration || last?.state != state)
        last = (state, firewallGeneration)
        var open: ProbeSender?
        let end = monotonicNanoseconds() + Self.roundNanoseconds
        while let socket, let probe = schedule.next(hasTime: monotonicNanoseconds() < end) {
            let sender = try open ?? ProbeSender(link: link.index, socket: socket.descriptor)
            open = sender
            var conflict = try test(probe, isReply: false, sender, state) ?? test(probe, isReply: true, sender, state)
            if probe.isOfAnnouncedVIP, conflict?.table != nil {
                conflict?.isOfUntranslatedVIP = true
                conflict?.cause += "; so the host falls back to DNAT, and connections break when the VIP moves"
            }
            schedule.record(conflict, of: probe) {
                $0.table == $1.table && $0.remedy == $1.remedy && $0.isOfUntranslatedVIP == $1.isOfUntranslatedVIP
            }
        }
        return schedule.failures
    }

    @available(*, noasync)
    private mutating func test(_ probe: HostProbe, isReply: Bool, _ sender: ProbeSender, _ state: HostState) throws
        -> HostConflict?
    {
        guard let input = state.link(isReply ? probe.output : probe.input),
            [probe.input, probe.output].allSatisfy({ state.link($0)?.has(.running) == true })
        else { return nil }
        let failure = ProbeFailure(probe: probe, isReply: isReply, input: input, state: state)
        switch try sender.send(probe, isReply: isReply, into: input) {
        case .passed(let link):
            return try link.map(failure.expectedLinks().contains) == false ? failure.misrouted : nil
        case .lost: return try failure.lost()
        case .dropped(let event, _) where event.table == RuleSet.packetTable:
            return event.chain == HostProbe.policyChain ? nil : failure.misrouted
        // The probes themselves may exceed a rate limit.
        case .dropped(let event, _) where event.chain.hasSuffix("-user-limit"): return nil
        case .dropped(let event, let isRouted):
            let rule = text(ofRuleIn: event)
            return rule?.contains(Self.intendedComment) == true
                ? nil : try failure.dropped(by: event, rule: rule, isRouted: isRouted)
        }
    }

    @available(*, noasync)
    private mutating func text(ofRuleIn event: NFTraceEvent) -> String? {
        guard let handle = event.ruleHandle else { return nil }
        let (chain, suffix) = ("\(event.table) \(event.chain)", " # handle \(handle)")
        // An old nft fails on chains that a newer one wrote.
        let listing =
            listings[chain]
            ?? (try? HostTool { _ in false }.run(["nft", "--handle", "--stateless", "list", "chain", chain])) ?? ""
        listings[chain] = listing
        let line = listing.split(separator: "\n").last { $0.hasSuffix(suffix) }
        return line.map { String($0.dropLast(suffix.count).drop(while: \.isWhitespace)) } ?? "handle \(handle)"
    }
}
