// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// What a host tells the others about an address that it is eligible for.
package struct VIPClaim: Sendable, Equatable {
    /// Whether the host answers ARP or NDP for the address.
    package enum Hold: UInt8, Sendable {
        case free
        /// The host has just started or may be cut off, so another one may have taken over.
        case provisional
        case firm
    }

    /// Higher is better: a NIC in the address's network counts first, then the VIPs that work on the host.
    package var rank: UInt64
    package var hold: Hold

    /// The rank of a drained host: all its members count as shutting down. It loses to any host that serves the same VIPs.
    package static func drained(_ rank: UInt64) -> UInt64 { rank & ~0xffff }

    package init(rank: UInt64, hold: Hold) { (self.rank, self.hold) = (rank, hold) }
}

/// Decides which addresses a host announces, from the claims of the live hosts. It needs no Raft leader.
///
/// All hosts with the best rank announce an address by BGP. On a LAN one of them holds it. A move delays open connections, so
/// the holder keeps the address until a better host has taken it. Rendezvous hashing spreads free addresses.
package struct VIPElection: Sendable {
    /// All that a decision depends on besides the time.
    package struct Input: Sendable, Equatable {
        package var ranks: [IPAddress: UInt64] = [:]
        package var onLAN: Set<IPAddress> = []
        /// By host.
        package var others: [String: [IPAddress: VIPClaim]] = [:]
        /// Whether the claims of a host that may hold addresses are still missing.
        package var isIncomplete = false
        /// Whether hosts that seem lost may be running beyond a partition.
        package var mayBeCutOff = false
        /// The ``VIPElection/probed`` addresses for which another station answers.
        package var answered: Set<IPAddress> = []

        package init() {}
    }

    /// The time for which a host must be the best before it takes an address. The claims of the others arrive meanwhile.
    private static let settleNanoseconds: UInt64 = 500_000_000
    /// The same where probes must stay unanswered.
    private static let probeNanoseconds: UInt64 = 2_000_000_000

    package private(set) var claims: [IPAddress: VIPClaim] = [:]
    package private(set) var held: Set<IPAddress>
    /// The held addresses that another host holds too.
    package private(set) var disputed: Set<IPAddress> = []
    /// The addresses to ask the LAN about.
    package private(set) var probed: Set<IPAddress> = []
    /// The addresses to announce by BGP.
    package private(set) var routed: Set<IPAddress> = []

    private let host: String
    private var last: Input?
    private var bestSince: [IPAddress: UInt64] = [:]

    /// - Parameter held: the addresses that the node held before its restart.
    package init(host: String, held: Set<IPAddress> = []) { (self.host, self.held) = (host, held) }

    /// Returns whether the results may have changed.
    @discardableResult
    package mutating func update(_ input: Input, now: UInt64) -> Bool {
        if input == last, bestSince.isEmpty { return false }
        let before = self
        self = VIPElection(host: host)
        last = input
        let (own, others) = (stableHash(host), input.others.map { (host: stableHash($0.key), claims: $0.value) })
        for (address, rank) in input.ranks {
            let rivals = others.compactMap { other in other.claims[address].map { (host: other.host, claim: $0) } }
            var claim = VIPClaim(rank: rank, hold: .free)
            defer { claims[address] = claim }
            guard input.onLAN.contains(address) else {
                if rivals.allSatisfy({ $0.claim.rank <= rank }) { routed.insert(address) }
                continue
            }
            if before.held.contains(address) {
                claim.hold = input.mayBeCutOff ? .provisional : before.claims[address]?.hold ?? .provisional
            }
            let better = rivals.filter { Self.order($0.claim, $0.host, address) > Self.order(claim, own, address) }
            let isHeldElsewhere = rivals.contains { $0.claim.hold != .free }
            if input.mayBeCutOff, better.isEmpty, !isHeldElsewhere { probed.insert(address) }
            if better.contains(where: { $0.claim.hold != .free })
                || probed.contains(address) && input.answered.contains(address)
            {
                claim.hold = .free
                continue
            }
            let goal: VIPClaim.Hold = input.mayBeCutOff ? .provisional : .firm
            if better.isEmpty, claim.hold != goal, !input.isIncomplete {
                let since = before.bestSince[address] ?? now
                let wait =
                    input.mayBeCutOff || claim.hold == .provisional ? Self.probeNanoseconds : Self.settleNanoseconds
                if now - since >= wait { claim.hold = goal } else { bestSince[address] = since }
            }
            if claim.hold == .free { continue }
            held.insert(address)
            if isHeldElsewhere { disputed.insert(address) }
        }
        return true
    }

    /// Must be the same in all versions.
    private static func order(_ claim: VIPClaim, _ host: UInt64, _ address: IPAddress) -> (UInt64, UInt8, UInt64) {
        var random = SplitMix64(seed: host ^ address.high ^ address.low &* 0x9e37_79b9_7f4a_7c15)
        return (claim.rank, claim.hold.rawValue, random.next())
    }
}
