// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Configuration of FRRouting for an uplink or for EVPN. It consists of removable pieces, so that a change for one peer leaves the sessions with others
/// up.
///
/// An uplink's namespace has learned routes and prefixes to announce in its main table. Only the latter are redistributed: they are kernel
/// routes to FRRouting.
struct FRRConfiguration: Equatable {
    /// Part of the configuration that can be removed.
    struct Piece: Equatable {
        /// Lines that add it.
        var lines: [String]
        /// Lines that remove it.
        var removal: [String]
    }

    /// Tag of routes to announce, used only inside the daemon.
    private static let mark = 94
    /// Prefix list of loopback, link-local and multicast prefixes, which are never accepted.
    private static let nowhere = "selvage-nowhere"

    /// Lines that all other parts need.
    private(set) var foundation: [String] = []
    /// Route maps and prefix lists, by peer.
    private(set) var policies: [Piece] = []
    private(set) var peers: [Piece] = []
    /// Operator's own configuration.
    var snippet: String?
    /// Whether BFD watches any session.
    private(set) var isWatching = false
    /// Whether BGP is configured apart from the snippet.
    private(set) var speaks = false

    init(_ foundation: [String], peers: [Piece] = []) {
        self.foundation = ["! Written by selvage: changes here are lost."] + foundation
        self.peers = peers
    }

    init(_ plan: UplinkPlan) {
        snippet = plan.uplink.snippet
        foundation = [
            "! Written by selvage for uplink \(plan.path): changes here are lost.",
            // Kernel routes must list their next hops, not refer to next hop objects.
            "no zebra nexthop kernel enable",
        ]
        guard let speaker = plan.speaker else { return }
        speaks = true
        isWatching = plan.uplink.peers.contains { $0.frrBFD != nil }
        foundation += Self.foundation(plan, speaker)
        for peer in plan.uplink.peers {
            policies += peer.families.map { Self.policy(of: peer, $0, speaker) }
            peers.append(Self.session(with: peer, plan, speaker))
        }
    }

    /// All lines except the snippet.
    var own: [String] { foundation + policies.flatMap(\.lines) + peers.flatMap(\.lines) }

    /// Text of the whole configuration.
    var text: String { own.fileText + (snippet.map { $0 + "\n" } ?? "") }

    /// Lines that change a running daemon's configuration to this one; `nil` if the daemon must be restarted.
    func changes(from old: FRRConfiguration) -> [String]? {
        guard foundation == old.foundation, snippet == old.snippet, isWatching == old.isWatching else { return nil }
        func gone(_ before: [Piece], _ now: [Piece]) -> [Piece] { before.filter { !now.contains($0) } }
        // Removing a peer would also remove the snippet's lines for it.
        if snippet != nil, peers != old.peers { return nil }
        return gone(old.peers, peers).flatMap(\.removal) + gone(old.policies, policies).flatMap(\.removal)
            + gone(policies, old.policies).flatMap(\.lines) + gone(peers, old.peers).flatMap(\.lines)
    }

    // MARK: - Lines

    private static func keyword(_ family: AddressFamily) -> String { family == .ipv4 ? "ip" : "ipv6" }

    private static func foundation(_ plan: UplinkPlan, _ speaker: BGPSpeaker) -> [String] {
        var router = FRRRouter(speaker.system, identifier: plan.identifier)
        router.set(
            "bgp route-map delay-timer 1", "bgp graceful-restart",
            "bgp graceful-restart restart-time \(Routing.restartSeconds)", "bgp graceful-restart preserve-fw-state")
        for family in [FRRRouter.Family.ipv4, .ipv6] {
            router.set(
                "redistribute kernel route-map selvage-own", "maximum-paths \(speaker.maxPaths)",
                "maximum-paths ibgp \(speaker.maxPaths)", in: family)
        }
        return [
            "ip prefix-list \(nowhere) permit 127.0.0.0/8 le 32",
            "ip prefix-list \(nowhere) permit 169.254.0.0/16 le 32",
            "ip prefix-list \(nowhere) permit 224.0.0.0/4 le 32", "ipv6 prefix-list \(nowhere) permit ::/128",
            "ipv6 prefix-list \(nowhere) permit ::1/128", "ipv6 prefix-list \(nowhere) permit fe80::/10 le 128",
            "ipv6 prefix-list \(nowhere) permit ff00::/8 le 128", "route-map selvage-own permit 10",
            " set tag \(mark)", " set origin igp", "exit",
        ] + router.lines
    }

    private static func policy(of peer: BGPPeer, _ family: AddressFamily, _ speaker: BGPSpeaker) -> Piece {
        let name = daemonName(of: peer, family)
        let keyword = keyword(family)
        var lists: [String] = []
        var lines: [String] = []
        /// Adds a prefix list for the peer's family. Returns its name, or `nil` if no prefix has this family.
        func list(_ suffix: String, _ matches: [PrefixMatch]) -> String? {
            let own = matches.filter { $0.prefix.family == family }
            if own.isEmpty { return nil }
            lists.append("\(name)_\(suffix)")
            lines += own.map { "\(keyword) prefix-list \(name)_\(suffix) permit \($0.frr)" }
            return "\(name)_\(suffix)"
        }
        let refused = list("refused", peer.refused)
        let accepted = list("accepted", peer.accepted)
        let told = list("told", peer.told)
        func match(_ list: String) -> String { " match \(keyword) address prefix-list \(list)" }

        lines += ["route-map \(name)_in deny 5", match(nowhere), "exit"]
        if let refused { lines += ["route-map \(name)_in deny 10", match(refused), "exit"] }
        func permit(_ sequence: Int, preference: some BinaryInteger, community: String? = nil) {
            guard peer.accepted.isEmpty || accepted != nil else { return }
            lines.append("route-map \(name)_in permit \(sequence)")
            if let accepted { lines.append(match(accepted)) }
            if let community { lines.append(" match community \(community)") }
            lines.append(" set local-preference \(preference)")
            if family == .ipv6 { lines.append(" set ipv6 next-hop prefer-global") }
            lines.append("exit")
        }
        // FRRouting itself honors GRACEFUL_SHUTDOWN only from external peers.
        let shutdownList = peer.system == speaker.system ? "bgp community-list standard \(name)_shutdown" : nil
        if let shutdownList {
            lines.append("\(shutdownList) permit graceful-shutdown")
            permit(15, preference: 0, community: "\(name)_shutdown")
        }
        permit(20, preference: peer.preference)
        if peer.told.isEmpty || told != nil {
            lines += ["route-map \(name)_out permit 10", " match tag \(mark)"]
            if let told { lines.append(match(told)) }
            if peer.prepend > 0 {
                let systems = repeatElement("\(speaker.system)", count: Int(peer.prepend)).joined(separator: " ")
                lines.append(" set as-path prepend \(systems)")
            }
            if let metric = peer.metric { lines.append(" set metric \(metric)") }
            let (large, plain) = (
                peer.communities.filter { $0.detail != nil }, peer.communities.filter { $0.detail == nil }
            )
            for (kind, list) in [("community", plain), ("large-community", large)] where !list.isEmpty {
                lines.append(" set \(kind) \(list.map(\.description).joined(separator: " ")) additive")
            }
            lines.append("exit")
        } else {
            lines += ["route-map \(name)_out deny 10", "exit"]
        }
        return Piece(
            lines: lines,
            removal: ["no route-map \(name)_in", "no route-map \(name)_out"]
                + lists.map { "no \(keyword) prefix-list \($0)" } + (shutdownList.map { ["no \($0)"] } ?? []))
    }

    private static func session(with peer: BGPPeer, _ plan: UplinkPlan, _ speaker: BGPSpeaker) -> Piece {
        var session: [String] = []
        if peer.address.v6?.isLinkLocal == true {
            session.append("interface \(DaemonNamespace.interfaceName)")
        } else if let own = plan.own(toward: peer) {
            session.append("update-source \(own)")
        }
        if peer.isFar, peer.system != speaker.system { session.append("ebgp-multihop 255") }
        if let password = peer.password { session.append("password \(password)") }
        session += ["timers \(max(1, peer.hold / 3)) \(peer.hold)", "timers connect 2", "advertisement-interval 0"]
        if let bfd = peer.frrBFD {
            // Not `check-control-plane-failure`: with it, FRRouting 8.4 notices a dead peer only by the hold time. A restarting peer keeps
            // its routes without it, because its connection ends before BFD fails.
            session.append(bfd)
        }
        if !peer.restartsGracefully { session.append("graceful-restart-disable") }
        var router = FRRRouter(speaker.system)
        router.neighbor(peer.address, system: peer.system, session: session)
        for family in peer.families {
            let name = daemonName(of: peer, family)
            router.activate(
                peer.address, in: .init(family),
                routes: [
                    "next-hop-self", "soft-reconfiguration inbound", "route-map \(name)_in in",
                    "route-map \(name)_out out", peer.limit.map { "maximum-prefix \($0) force" },
                ])
        }
        return router.piece(of: peer.address)
    }
}

extension PrefixMatch {
    /// FRRouting's notation.
    fileprivate var frr: String {
        var text = "\(prefix)"
        if lengths.lowerBound > prefix.length { text += " ge \(lengths.lowerBound)" }
        if lengths.upperBound > prefix.length { text += " le \(lengths.upperBound)" }
        return text
    }
}

extension BGPPeer {
    /// The neighbor's setting for BFD, if it has BFD.
    var frrBFD: String? { isFar ? nil : liveness.map { "bfd \($0.count) \($0.interval) \($0.interval)" } }
}
