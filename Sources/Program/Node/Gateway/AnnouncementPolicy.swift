// SPDX-License-Identifier: Apache-2.0
import Topology

/// Decides whether an uplink announces its router's networks. It steps back only for another host's uplink:
///
/// - for one that is known to work and to be better connected, for as long as that holds;
/// - for one that can't be heard and probably works. That host may as well be without power, so the uplink returns as a
///   last resort, which peers use only without another route.
///
/// Times are monotonic nanoseconds.
package struct AnnouncementPolicy: Sendable {
    /// Another host whose uplinks can take the traffic of this one.
    package struct Rival: Sendable, Equatable {
        /// Names of its uplinks of the same router.
        package var uplinks: Set<String>
        /// Whether it has machines or cables, and this host has none.
        package var servesMore: Bool
        package var isDrained: Bool

        package init(uplinks: Set<String>, servesMore: Bool = false, isDrained: Bool = false) {
            self.isDrained = isDrained
            self.uplinks = uplinks
            self.servesMore = servesMore
        }
    }

    /// Why an uplink steps back.
    package struct Reason: Sendable, Equatable {
        /// The thing that this host lacks. A drained host lacks `permission`.
        package enum Lack: Sendable { case tunnels, leader, permission }

        package var lack: Lack
        /// The hosts that it steps back for, sorted.
        package var rivals: [String]
        /// Whether they have confirmed that their uplinks work.
        package var isConfirmed: Bool
    }

    /// The decision.
    package enum Stance: Sendable, Equatable {
        /// The node has just started, and doesn't know the other hosts yet.
        case starting
        case announcing
        case steppingBack(Reason)
        case lastResort(Reason)

        package var reason: Reason? {
            switch self {
            case .starting, .announcing: nil
            case .steppingBack(let reason), .lastResort(let reason): reason
            }
        }
    }

    package private(set) var stance = Stance.starting
    /// Whether the host has had no leader for `leaderless`: its topology may be outdated.
    package private(set) var isStale = false

    /// The first update.
    private var began: UInt64?
    /// Start of the first isolation since the host was last connected for ``settling``; `nil`: none since.
    private var isolatedSince: UInt64?
    /// End of the last isolation, or the first update; `nil` while the host is isolated.
    private var connectedSince: UInt64?
    /// Loss of the leader; `nil` while there is one.
    private var leaderlessSince: UInt64?
    /// Start of stepping back for unconfirmed rivals; `nil` while it doesn't.
    private var doubtSince: UInt64?

    /// Time from connection to announcement: hosts discover each other one after another.
    private static let settling: UInt64 = 500_000_000
    /// Time that a new node waits for its first tunnel.
    private static let discovery: UInt64 = 3_000_000_000
    /// Time from stepping back to the last resort. The routing daemon gets its new configuration meanwhile.
    private static let lastResortDelay: UInt64 = 2_000_000_000

    package init() {}

    /// Decides anew.
    ///
    /// - Parameter rivals: by name of the host.
    package mutating func update(
        _ view: PeerView, rivals: [String: Rival], _ speaker: BGPSpeaker, isDrained: Bool = false, now: UInt64
    ) {
        let isSettled = note(view, now: now)
        isStale = leaderlessSince.map { now - $0 > UInt64(speaker.leaderless) * 1_000_000 } ?? false
        let rivals = rivals.filter { (view.peers[$0.key]?.contact ?? .stopped) != .stopped }
        if stance == .starting, !rivals.isEmpty, !isSettled {
            let hasLooked = now - (began ?? now) >= Self.discovery && !view.isUndecided
            guard hasLooked, view.isIsolated else { return }
        }
        var reason: Reason?
        if let isolatedSince, view.isIsolated, now - isolatedSince >= UInt64(speaker.patience) * 1_000_000 {
            reason = Self.reasonWithoutTunnels(view, rivals)
        }
        if reason == nil, isStale { reason = Self.reasonWithoutLeader(view, rivals) }
        if reason == nil, isDrained {
            let successors = Self.names(rivals, view) { rival, peer in
                !rival.isDrained && peer.tunnel == .up && peer.standing.map(rival.works) == true
            }
            let isAsking = rivals.keys.contains { view.peers[$0]?.contact == .pending }
            if successors.isEmpty, isAsking, stance == .starting { return }
            if !successors.isEmpty { reason = Reason(lack: .permission, rivals: successors, isConfirmed: true) }
        }
        let isInDoubt = view.isUndecided || !view.isIsolated && !isSettled
        if reason == nil, isInDoubt, !rivals.isEmpty { reason = stance.reason }
        doubtSince = reason?.isConfirmed == false ? doubtSince ?? now : nil
        guard let reason else {
            stance = .announcing
            return
        }
        stance = now - (doubtSince ?? now) >= Self.lastResortDelay ? .lastResort(reason) : .steppingBack(reason)
    }

    /// Updates the times. Returns whether the host has been connected for ``settling``.
    private mutating func note(_ view: PeerView, now: UInt64) -> Bool {
        began = began ?? now
        leaderlessSince = view.hasLeader ? nil : leaderlessSince ?? now
        connectedSince = view.isIsolated ? nil : connectedSince ?? now
        guard let connectedSince else {
            isolatedSince = isolatedSince ?? now
            return false
        }
        guard now - connectedSince >= Self.settling else { return false }
        isolatedSince = nil
        return true
    }

    private static func reasonWithoutTunnels(_ view: PeerView, _ rivals: [String: Rival]) -> Reason? {
        let confirmed = names(rivals, view) { rival, peer in
            guard let standing = peer.standing, rival.works(standing) else { return false }
            return standing.hasTunnel || rival.servesMore
        }
        if !confirmed.isEmpty { return Reason(lack: .tunnels, rivals: confirmed, isConfirmed: true) }
        let isOutnumbered = view.isOutnumbered
        let presumed = names(rivals, view) { rival, peer in
            peer.isUnheard && (isOutnumbered || rival.servesMore && peer.tunnel == .down)
        }
        return presumed.isEmpty ? nil : Reason(lack: .tunnels, rivals: presumed, isConfirmed: false)
    }

    private static func reasonWithoutLeader(_ view: PeerView, _ rivals: [String: Rival]) -> Reason? {
        let confirmed = names(rivals, view) { rival, peer in
            guard let standing = peer.standing, rival.works(standing) else { return false }
            return standing.hasLeader && (standing.hasTunnel || peer.tunnel == .up)
        }
        if !confirmed.isEmpty { return Reason(lack: .leader, rivals: confirmed, isConfirmed: true) }
        guard view.isOutnumbered else { return nil }
        let presumed = names(rivals, view) { $1.isUnheard }
        return presumed.isEmpty ? nil : Reason(lack: .leader, rivals: presumed, isConfirmed: false)
    }

    private static func names(
        _ rivals: [String: Rival], _ view: PeerView, where isIncluded: (Rival, PeerView.Peer) -> Bool
    ) -> [String] {
        rivals.filter { name, rival in view.peers[name].map { isIncluded(rival, $0) } ?? false }.keys.sorted()
    }
}

extension AnnouncementPolicy.Rival {
    func works(_ standing: Standing) -> Bool { !uplinks.isDisjoint(with: standing.uplinks) }
}
