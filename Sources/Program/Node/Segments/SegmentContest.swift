// SPDX-License-Identifier: Apache-2.0
import Gossip
import Simulation
import Topology

/// Decides what a port of a segment does while its host has no tunnel to the host of another port, its rival.
///
/// Tunnels can't tell whether that host is dead, or this one is cut off. The network outside can: both ports send a
/// ``SegmentClaim`` there. Each goes on carrying for the machines that it reaches. But routers exist on every host, and switches
/// send to the port where they last saw a MAC. So the port with the lower standing *yields*: it sends nothing in a router's name.
/// It does so only while it hears the other one. Times are monotonic nanoseconds.
package struct SegmentContest: Sendable {
    /// A port of the segment on another host.
    package struct Rival: Sendable {
        package var path: PortPath
        /// Whether it comes before the own port, by preference and name.
        package var isPreferred: Bool
        /// The best state of the tunnels to its host.
        package var tunnel: PathState
        /// Whether it is reported as down.
        package var isDown: Bool

        package init(_ path: PortPath, isPreferred: Bool, tunnel: PathState, isDown: Bool = false) {
            self.path = path
            self.isPreferred = isPreferred
            self.tunnel = tunnel
            self.isDown = isDown
        }
    }

    /// The result of a step.
    package struct Decision: Sendable {
        /// The standing to claim now; `nil`: no claim is due.
        package var claim: SegmentClaim.Standing?
        package var yields = false
        /// The rival that it yields to; `nil` also while it waits after the tunnel came back.
        package var winner: PortPath?
        /// Whether rivals have had time to claim, so that stations may be announced.
        package var mayAnnounce = true
        /// Whether switches may have learned stations at the wrong port since the last announcements.
        package var announcesAgain = false
        /// Rivals that claim to yield.
        package var yielding: Set<PortPath> = []
        /// Rivals that have shown no sign of life for a while, by tunnel or claim.
        package var lost: Set<PortPath> = []
    }

    private static let millisecond: UInt64 = 1_000_000
    /// Time between claims while a rival is heard or was just lost, and otherwise.
    private static let quickInterval = 90 * millisecond
    private static let slowInterval = 1000 * millisecond
    /// Time for which a claim counts.
    private static let claimLifetime = 600 * millisecond
    /// Time for a rival to notice the loss of the tunnel too, and for its claim to arrive.
    private static let grace = 200 * millisecond
    /// Time without a sign of life after which a rival is lost.
    private static let patience = 1000 * millisecond
    /// Time for which a port goes on yielding after its tunnel is back: tunnels to different hosts come up one by one.
    private static let settling = 3000 * millisecond

    private var heard: [PortPath: (claim: SegmentClaim, at: UInt64)] = [:]
    /// Rivals without a working tunnel, and since when.
    private var apartSince: [PortPath: UInt64] = [:]
    private var lastClaim: (standing: SegmentClaim.Standing, yields: Bool, at: UInt64)?
    private var outrankedAt: UInt64 = 0
    private var last = Decision()

    package init() {}

    package mutating func hear(_ claim: SegmentClaim, of rival: PortPath, now: UInt64) {
        // Answer a new rival at once: it waits only for the time of `grace`.
        if heard[rival] == nil { lastClaim = nil }
        heard[rival] = (claim, now)
    }

    /// - Parameters:
    ///   - isWorking: whether the own port can send and receive.
    ///   - isCarrier: whether it is the first of the ports that this host can use.
    ///   - reach: its standing by the tunnels that are up; read only while a rival has none.
    package mutating func step(
        rivals: [Rival], isWorking: Bool, isCarrier: Bool, reach: @autoclosure () -> SegmentClaim.Standing, now: UInt64
    ) -> Decision {
        let apart = rivals.filter { $0.tunnel != .up }
        for rival in apart where apartSince[rival.path] == nil {
            apartSince[rival.path] = now
            lastClaim = nil
        }
        let known = apartSince.count
        apartSince = apartSince.filter { entry in apart.contains { $0.path == entry.key } }
        // It may have carried the segment meanwhile.
        let hasRivalReturned = apartSince.count < known
        heard = heard.filter { now < $0.value.at + Self.claimLifetime }
        var decision = Decision()
        var standing: SegmentClaim.Standing?
        if isWorking, !apart.isEmpty {
            // A host that has just started doesn't know what it reaches.
            let isStarting = apart.contains { $0.tunnel == .unknown && !$0.isDown }
            let own = isStarting ? SegmentClaim.Standing(hasMachines: false, hosts: 0) : reach()
            decision.winner = apart.first { outranks($0, own) }?.path
            standing = own
        }
        if decision.winner != nil { outrankedAt = now }
        decision.yields = decision.winner != nil || last.yields && !isCarrier && now < outrankedAt + Self.settling
        for rival in apart {
            let age = now - (apartSince[rival.path] ?? now)
            if let claim = heard[rival.path]?.claim {
                if claim.yields { decision.yielding.insert(rival.path) }
            } else if age >= Self.patience {
                decision.lost.insert(rival.path)
            } else if age < Self.grace, !rival.isDown {
                decision.mayAnnounce = false
            }
        }
        decision.announcesAgain =
            hasRivalReturned || decision.yields != last.yields || !decision.yielding.isSubset(of: last.yielding)
        if let standing, isClaimDue(standing, decision, now) {
            decision.claim = standing
            lastClaim = (standing, decision.yields, now)
        }
        last = decision
        return decision
    }

    /// Of two ports with equal standing, one that yields already goes on doing so: each change costs packets.
    private func outranks(_ rival: Rival, _ own: SegmentClaim.Standing) -> Bool {
        guard let claim = heard[rival.path]?.claim else { return false }
        if claim.standing != own { return claim.standing > own }
        return claim.yields == last.yields ? rival.isPreferred : last.yields
    }

    private func isClaimDue(_ standing: SegmentClaim.Standing, _ decision: Decision, _ now: UInt64) -> Bool {
        guard let lastClaim, lastClaim.standing == standing, lastClaim.yields == decision.yields else { return true }
        return now >= lastClaim.at + (decision.lost.count == apartSince.count ? Self.slowInterval : Self.quickInterval)
    }
}
