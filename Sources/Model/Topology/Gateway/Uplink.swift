// SPDX-License-Identifier: Apache-2.0
import Wire

/// Makes a router port an uplink. A routing daemon on its host peers with external routers from the port's addresses,
/// and the router uses the learned routes.
package struct Uplink: Sendable, Hashable {
    package var peers: [BGPPeer] = []
    /// Extra configuration in the daemon's own syntax.
    package var snippet: String?
    package var daemon = Daemon.bird

    /// The supported routing daemons.
    package enum Daemon: String, Sendable, CaseIterable {
        /// BIRD 2.
        case bird
        case frr

    }

    package init() {}

    /// Maximum peers per uplink.
    package static let mostPeers = 64
    /// Maximum communities per peer with FRRouting, which reads them as one line.
    static let mostFRRCommunities = 64
    /// The shortest interval of BFD that FRRouting takes, in milliseconds.
    static let leastFRRInterval: UInt32 = 50
    /// The longest ``snippet``, in bytes.
    package static let longestSnippet = 65_536
}

extension Port {
    /// The suffix of daemon port names. No other name contains `%`.
    static let daemonSuffix = "%daemon"

    /// The port of the uplink's daemon, on the same host; `nil` without a daemon. It is implicit, and is deleted with
    /// the uplink.
    var daemon: Port? {
        guard kind == .router, uplink != nil, case .exterior(let host, _) = attachment else { return nil }
        var port = Port(path: path.daemon, kind: .router, mac: mac)
        port.isEnabled = isEnabled
        port.attachment = .exterior(host: host, interface: path.daemonInterface)
        return port
    }
}

extension PortPath {
    package var isDaemon: Bool { name.hasSuffix(Port.daemonSuffix) }
    package var daemon: PortPath { PortPath(device: device, name: name + Port.daemonSuffix) }
    /// The uplink of a daemon port; otherwise the port itself.
    package var uplink: PortPath {
        isDaemon ? PortPath(device: device, name: String(name.dropLast(Port.daemonSuffix.count))) : self
    }
    /// The interface on the host that leads to the daemon.
    package var daemonInterface: String {
        let digits = String(stableHash("daemon \(self)") & 0xff_ffff_ffff, radix: 16)
        return "selu" + String(repeating: "0", count: 10 - digits.count) + digits
    }
}

extension Topology {
    func checkSpeaker(of router: Router, _ found: inout [Problem]) {
        guard let speaker = router.bgp else {
            for port in ports(of: router.path) where port.uplink?.peers.isEmpty == false {
                found.add(
                    port.path, "has peers, but its router has no AS number",
                    remedy: "set it on the router, as in bgp: { as: 65001 }")
            }
            return
        }
        if speaker.announced.count > BGPSpeaker.mostAnnounced {
            found.add(
                "\(router.path) bgp",
                "announces \(speaker.announced.count) networks, but the limit is \(BGPSpeaker.mostAnnounced)",
                remedy: "summarize them")
        }
        var seen: Set<Announcement> = []
        for one in speaker.announced where !seen.insert(one).inserted {
            found.add("\(router.path) bgp", "announces \(one) twice", remedy: "leave one of them out")
        }
    }

    func checkUplink(of port: Port, _ found: inout [Problem]) {
        guard let uplink = port.uplink else { return }
        func problem(_ reason: String, _ remedy: String, _ peer: BGPPeer? = nil) {
            found.add("\(port.path)" + (peer.map { " peer \($0.address)" } ?? ""), reason, remedy: remedy)
        }
        guard port.kind == .router else {
            return problem("is a bridge port, but has peers", "set peers on a router port")
        }
        if uplink.peers.isEmpty, uplink.snippet == nil { problem("is an uplink without peers", "add peers") }
        guard case .exterior = port.attachment else {
            return problem(
                "has peers, but is not bound to an interface", "bind it, as in host: h1, interface: eth1")
        }
        if uplink.peers.count > Uplink.mostPeers {
            return problem(
                "has \(uplink.peers.count) peers, but the limit is \(Uplink.mostPeers)",
                "spread them over several uplinks")
        }
        if let snippet = uplink.snippet, snippet.utf8.count > Uplink.longestSnippet {
            problem("has a snippet of \(snippet.utf8.count) bytes", "use \(Uplink.longestSnippet) at most")
        }
        var seen: Set<IPAddress> = []
        for peer in uplink.peers {
            if !seen.insert(peer.address).inserted {
                problem("appears twice", "leave one of them out", peer)
            }
            check(peer, of: port, uplink, problem)
        }
    }

    private func check(_ peer: BGPPeer, of port: Port, _ uplink: Uplink, _ problem: (String, String, BGPPeer?) -> Void)
    {
        let near = port.addresses.filter { $0.address.family == peer.address.family }
        if near.contains(where: { $0.address == peer.address }) {
            problem("is the port's own address", "use the address of the upstream router", peer)
        } else if near.isEmpty, peer.address.v6?.isLinkLocal != true {
            problem(
                "is in an address family for which the port has no address", "give the port an address in that family",
                peer)
        } else if !peer.isFar, peer.address.v6?.isLinkLocal != true,
            !near.contains(where: { $0.network.contains(peer.address) })
        {
            problem(
                "is not in any network of the port (\(near.map { "\($0.network)" }.joined(separator: ", ")))",
                "correct it, or set multihop: true if the peer is not directly connected", peer)
        }
        // Only BIRD's IPv4 routes can do with an IPv6 next hop.
        if peer.hasBothFamilies, peer.address.family == .ipv4 || uplink.daemon == .frr,
            !port.addresses.contains(where: { $0.address.family != peer.address.family })
        {
            let other = peer.address.family == .ipv4 ? "IPv6" : "IPv4"
            problem(
                "has bothFamilies, but \(other) routes would have no next hop", "give the port an \(other) address",
                peer)
        }
        for (reason, remedy) in peer.problems { problem(reason, remedy, peer) }
        if uplink.daemon == .frr, peer.communities.count > Uplink.mostFRRCommunities {
            problem(
                "has \(peer.communities.count) communities",
                "use \(Uplink.mostFRRCommunities) at most, the limit of FRRouting", peer)
        }
        if uplink.daemon == .frr, let liveness = peer.liveness, !peer.isFar, liveness.interval < Uplink.leastFRRInterval
        {
            problem(
                "has a BFD interval of \(liveness.interval) ms",
                "use at least \(Uplink.leastFRRInterval) ms, the minimum of FRRouting", peer)
        }
    }
}

extension BGPPeer {
    /// Problems that don't depend on where the peer is configured.
    var problems: [(reason: String, remedy: String)] {
        var list: [(reason: String, remedy: String)] = []
        if let password {
            let isPlain = password.utf8.allSatisfy { (0x21...0x7e).contains($0) && $0 != 0x22 && $0 != 0x5c }
            if !isPlain || password.utf8.count > BGPPeer.longestPassword {
                list.append(
                    (
                        "has a password that routing daemons don't accept",
                        "use up to \(BGPPeer.longestPassword) ASCII characters, without quotes, backslashes or spaces"
                    ))
            }
        }
        for (name, count) in [
            ("accept", accepted.count), ("refuse", refused.count), ("export", told.count),
            ("communities", communities.count),
        ] where count > BGPPeer.mostListed {
            list.append(("has \(count) entries in \(name)", "use \(BGPPeer.mostListed) at most"))
        }
        if isFar, hasBothFamilies {
            list.append(("is multihop and has bothFamilies", "use one multihop session for each family"))
        }
        if isFar, liveness != nil, liveness != BGPPeer.Liveness() {
            list.append(
                ("is multihop, but only single-hop BFD is supported", "remove bfd, or use a directly connected peer"))
        }
        return list
    }
}
