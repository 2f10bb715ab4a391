// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// BGP and BFD part of a BIRD configuration, for uplinks and for the host itself.
struct BirdPeers {
    let peers: [BGPPeer]
    /// Own autonomous system; `nil`: no BGP.
    let system: UInt32?
    /// Filter expression for the routes to announce, in BIRD's language.
    let announced: String
    /// Local end of the session with a peer; `nil` while the peer can't be reached.
    let localEnd: (BGPPeer) -> LocalEnd?
    /// Address families with a single peer and no other route to the outside.
    let singlePeerFamilies: Set<AddressFamily>
    /// Whether another BGP daemon runs in the same namespace, as for EVPN. Each then listens only at its own addresses.
    var isAmongOthers = false
    var imports = true
    /// Whether IPv4 routes have IPv6 next hops (RFC 8950), because the interface has no IPv4 address.
    var lacksIPv4Address = false
    var restartSeconds = Routing.restartSeconds

    /// Local end of a session.
    struct LocalEnd: Sendable, Equatable {
        /// Address that the peer sees; `nil`: BIRD chooses the one in the peer's network.
        var address: IPAddress?
        /// Interface to the peer.
        var interface: String
    }

    /// Lines of the configuration.
    var lines: [String] {
        var watched: [String: [BGPPeer]] = [:]
        var lines: [String] = []
        for peer in peers {
            guard let local = localEnd(peer) else { continue }
            if peer.liveness != nil, !peer.isFar { watched[local.interface, default: []].append(peer) }
            if let system { lines += self.peer(peer, local, system) }
        }
        return liveness(watched) + lines
    }

    private func liveness(_ watched: [String: [BGPPeer]]) -> [String] {
        if watched.isEmpty { return [] }
        let interfaces = watched.sorted { $0.key < $1.key }.map { interface, peers in
            // BIRD has one BFD interval for each interface, so use the shortest detection time of its peers.
            let all = peers.compactMap(\.liveness)
            let best = all.min { $0.interval * UInt32($0.count) < $1.interval * UInt32($1.count) } ?? .init()
            return
                "interface \"\(interface)\" { interval \(best.interval) ms; idle tx interval 1000 ms; multiplier \(best.count); }"
        }
        return BirdText.block("protocol bfd watching", interfaces)
    }

    private func peer(_ peer: BGPPeer, _ local: LocalEnd, _ system: UInt32) -> [String] {
        let name = daemonName(of: peer)
        let scope = peer.address.v6?.isLinkLocal == true ? "%'\(local.interface)'" : ""
        // BFD also fails when only the peer's daemon restarts, while the peer may still forward. With another route, that doesn't
        // matter. Without one, keep the routes for the peer's restart time.
        let bfd =
            peer.restartsGracefully && !singlePeerFamilies.isDisjoint(with: peer.families) ? "bfd graceful" : "bfd on"
        let restart = peer.restartsGracefully ? "on; graceful restart time \(restartSeconds)" : "off"
        let limit = peer.limit.map { " receive limit \($0) action disable;" } ?? ""
        var session: [String?] = [
            "local\(local.address.map { " \($0)" } ?? "") as \(system)",
            isAmongOthers && local.address != nil ? "strict bind yes" : nil,
            "neighbor \(peer.address)\(scope) as \(peer.system)", peer.isFar ? "multihop" : "direct",
            peer.password.map { "password \"\($0)\"" },
            "hold time \(peer.hold); keepalive time \(max(1, peer.hold / 3)); startup hold time \(max(peer.hold, 10))",
            "connect delay time 1; connect retry time 5; error wait time 1, 30; error forget time 60",
            peer.liveness != nil && !peer.isFar ? bfd : nil,
            "graceful restart \(restart)", "long lived graceful restart off",
        ]
        var filters: [String] = []
        for family in peer.families {
            let filter = daemonName(of: peer, family)
            filters += BirdText.filter("\(filter)_in", imports ? incoming(peer, family) : ["reject"])
            filters += BirdText.filter("\(filter)_out", outgoing(peer, family, system))
            let nextHop = "next hop self;" + (family == .ipv4 && lacksIPv4Address ? " extended next hop on;" : "")
            session.append(
                "\(family.keyword) { import filter \(filter)_in; export filter \(filter)_out; "
                    + "import keep filtered \(imports ? "yes" : "no"); \(nextHop)\(limit) }")
        }
        return filters + BirdText.block("protocol bgp \(name)", session)
    }

    private func incoming(_ peer: BGPPeer, _ family: AddressFamily) -> [String?] {
        // Loopback, link-local and multicast prefixes concern a single host or link, so they are never accepted.
        let never =
            family == .ipv4
            ? "127.0.0.0/8+, 169.254.0.0/16+, 224.0.0.0/4+" : "::/128, ::1/128, fe80::/10+, ff00::/8+"
        return [
            "if net ~ [ \(never) ] then reject", Self.set(peer.refused, family).map { "if net ~ \($0) then reject" },
            Self.only(peer.accepted, family), "bgp_local_pref = \(peer.preference)",
            // GRACEFUL_SHUTDOWN (RFC 8326): the peer is about to go down for maintenance.
            "if (65535, 0) ~ bgp_community then bgp_local_pref = 0",
        ]
    }

    private func outgoing(_ peer: BGPPeer, _ family: AddressFamily, _ system: UInt32) -> [String?] {
        var statements = ["if ! (\(announced)) then reject", Self.only(peer.told, family)]
        for _ in 0..<peer.prepend { statements.append("bgp_path.prepend(\(system))") }
        statements.append(peer.metric.map { "bgp_med = \($0)" })
        for community in peer.communities {
            let pair = "\(community.system), \(community.value)"
            statements.append(
                community.detail.map { "bgp_large_community.add((\(pair), \($0)))" } ?? "bgp_community.add((\(pair)))")
        }
        return statements
    }

    /// Statement that rejects all other prefixes; `nil` for an empty list, which allows all.
    private static func only(_ matches: [PrefixMatch], _ family: AddressFamily) -> String? {
        matches.isEmpty ? nil : set(matches, family).map { "if ! (net ~ \($0)) then reject" } ?? "reject"
    }

    private static func set(_ matches: [PrefixMatch], _ family: AddressFamily) -> String? {
        let list = matches.filter { $0.prefix.family == family }.map {
            "\($0.prefix){\($0.lengths.lowerBound),\($0.lengths.upperBound)}"
        }
        return list.isEmpty ? nil : "[ \(list.joined(separator: ", ")) ]"
    }
}
