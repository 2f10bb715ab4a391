// SPDX-License-Identifier: Apache-2.0
import Wire

/// A host's BGP EVPN settings (RFC 7432, 8365 and 9136). The host learns external VTEPs from its peers and announces
/// its own networks.
package struct EVPNSpeaker: Sendable, Hashable {
    /// An EVPN neighbor.
    package struct Peer: Sendable, Hashable {
        package var address: IPv4Address
        package var system: UInt32

        package init(_ address: IPv4Address, system: UInt32) { (self.address, self.system) = (address, system) }
    }

    /// The host's autonomous system there.
    package var system: UInt32
    package var peers: [Peer] = []

    package init(system: UInt32) { self.system = system }

    /// Maximum peers per host.
    package static let mostPeers = 64
}

extension EVPNSpeaker {
    /// As in `192.0.2.4 as 65004`, or `192.0.2.4` of one of the same system.
    func text(of peer: Peer) -> String { "\(peer.address)" + (peer.system == system ? "" : " as \(peer.system)") }

    /// Parses ``text(of:)``.
    func peer(reading text: String) -> Peer? {
        let words = text.split(separator: " ").map(String.init)
        guard let address = words.first.flatMap({ IPv4Address($0) }) else { return nil }
        if words.count == 1 { return Peer(address, system: system) }
        guard words.count == 3, words[1] == "as", let other = UInt32(words[2]), BGPSpeaker.isSystem(other) else {
            return nil
        }
        return Peer(address, system: other)
    }
}

extension Topology {
    /// A host's ports that use EVPN, sorted by name.
    package func evpnPorts(of host: String) -> [Port] {
        ports.vxlans.sorted().compactMap { path in
            guard let port = ports[path], port.vxlan?.speaker != nil, case .exterior(host, _) = port.attachment else {
                return nil
            }
            return port
        }
    }

    func checkEVPN(of port: Port, on host: String, _ problem: (String, String) -> Void) {
        guard let end = port.vxlan, let speaker = end.speaker else { return }
        if !end.remotes.isEmpty {
            problem("has both vteps and peers", "remove one of them: EVPN peers advertise the VTEPs")
        }
        if speaker.peers.isEmpty { problem("has an AS number but no peers", "set peers: [192.0.2.4 as 65004]") }
        if speaker.peers.count > EVPNSpeaker.mostPeers {
            problem("has \(speaker.peers.count) peers", "use \(EVPNSpeaker.mostPeers) at most")
        }
        let local = vxlanLocal(of: port)
        if let local, speaker.peers.contains(where: { $0.address == local }) {
            problem("lists \(local) as a peer, which is this host's own address", "list only remote peers")
        }
        for other in evpnPorts(of: host) where other.path < port.path {
            guard let their = other.vxlan?.speaker else { continue }
            if their.system != speaker.system || vxlanLocal(of: other) != local {
                problem(
                    "has a different AS or local address on host \(host) than \(other.path)",
                    "a host has one BGP speaker: use the same settings on both")
            }
            for peer in speaker.peers
            where their.peers.contains(where: { $0.address == peer.address && $0.system != peer.system }) {
                problem("has a different AS for peer \(peer.address) than \(other.path)", "correct one of them")
            }
        }
        for other in evpnPorts(of: host) where other.path < port.path && other.vxlan?.identifier == end.identifier {
            if other.vxlan?.port == end.port { continue }
            problem(
                "has the same vni \(end.identifier) on host \(host) as \(other.path)",
                "use another vni, even if the UDP ports differ")
        }
        guard port.kind == .router else { return }
        let near =
            port.uplink?.peers.filter { peer in port.addresses.contains { $0.network.contains(peer.address) } } ?? []
        if near.isEmpty {
            problem(
                "is set on a router's port that has no peer in its network",
                """
                give the port an address and a peer that represents the EVPN network: address: 100.64.9.1/30, peers: \
                [{ address: 100.64.9.2, as: \(speaker.system) }]
                """
            )
        }
        for peer in near where peer.password != nil {
            problem("has peer \(peer.address) with a password", "leave it out: the peer is on this host")
        }
        for peer in near where peer.system != speaker.system {
            problem(
                "is in AS \(speaker.system), but the port's peer \(peer.address) is in AS \(peer.system)",
                "use the same AS for both: the peer represents this EVPN network")
        }
    }
}
