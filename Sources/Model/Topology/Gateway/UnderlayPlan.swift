// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A host's routed underlay: it announces its loopback addresses to adjacent routers and learns those of other hosts.
/// It isn't part of the topology, because a node needs it to reach the cluster.
package struct UnderlayPlan: Sendable, Hashable {
    /// The host's autonomous system and optional router ID.
    package var speaker: BGPSpeaker
    package var loopbacks: [IPAddress]
    /// The routers next to it.
    package var peers: [BGPPeer]
    /// The operator's own part of the daemon's configuration.
    package var snippet: String?

    /// Maximum addresses per host.
    package static let mostLoopbacks = 8

    /// The router ID: the configured one, else the first IPv4 address, else derived from the first address.
    package var identifier: IPv4Address {
        if let identifier = speaker.identifier { return identifier }
        for address in loopbacks { if let v4 = address.v4 { return v4 } }
        return IPv4Address(bits: UInt32(truncatingIfNeeded: stableHash("\(loopbacks)")) | 1)
    }

    package var problems: [Problem] {
        var found: [Problem] = []
        func problem(_ reason: String, _ remedy: String, _ peer: BGPPeer? = nil) {
            found.add(peer.map { "underlay peer \($0.address)" } ?? "underlay", reason, remedy: remedy)
        }
        if loopbacks.isEmpty { problem("has no address", "write loopback: 192.0.2.1") }
        if loopbacks.count > Self.mostLoopbacks {
            problem("has \(loopbacks.count) addresses", "use \(Self.mostLoopbacks) at most")
        }
        for (place, address) in loopbacks.enumerated() {
            if loopbacks.prefix(place).contains(address) { problem("has \(address) twice", "leave one of them out") }
            let isNobodys = address.isMulticast || address.isUnspecified || address.isOfThisHost
            if isNobodys || address.v6?.isLinkLocal == true {
                problem("\(address) isn't a host address", "use an address that other hosts can reach")
            }
        }
        if !speaker.announced.isEmpty { problem("can advertise only its own addresses", "leave announce out") }
        if peers.isEmpty { problem("has no peers", "add peers") }
        if peers.count > Uplink.mostPeers { problem("has \(peers.count) peers", "use \(Uplink.mostPeers) at most") }
        if let snippet, snippet.utf8.count > Uplink.longestSnippet {
            problem("has a snippet of \(snippet.utf8.count) bytes", "use \(Uplink.longestSnippet) at most")
        }
        for (place, peer) in peers.enumerated() {
            if peers.prefix(place).contains(where: { $0.address == peer.address }) {
                problem("appears twice", "leave one of them out", peer)
            }
            if peer.address.v6?.isLinkLocal == true {
                problem("has a link-local address", "use an address that identifies its link", peer)
            }
            if peer.isFar { problem("is multihop", "use directly connected routers", peer) }
            for (reason, remedy) in peer.problems { problem(reason, remedy, peer) }
        }
        return found
    }

    package init(_ loopbacks: [IPAddress], speaker: BGPSpeaker, peers: [BGPPeer]) {
        (self.loopbacks, self.speaker, self.peers) = (loopbacks, speaker, peers)
    }
}

extension IPAddress {
    fileprivate var isUnspecified: Bool { high | low == 0 }
    /// Whether the address always refers to the local host.
    fileprivate var isOfThisHost: Bool { family == .ipv4 ? high >> 56 == 127 : high == 0 && low == 1 }
}

extension UnderlayPlan: Record {
    package static let blank = UnderlayPlan([], speaker: .blank, peers: [])
    package static let fields: [Field] = [
        Field("loopback", \.loopbacks, .list(.address), "Loopback addresses of the host"),
        Field("bgp", \.speaker, .record(fields: speakerFields), "BGP settings of the host").inline(),
        Field("peers", \.peers, .records(), "Directly connected BGP peers").labeled("peer"),
        Field("snippet", \.snippet, .optional(.string), "Additional configuration for the routing daemon"),
    ]

    private static let speakerFields = BGPSpeaker.fields.filter { ["as", "id", "maxPaths"].contains($0.key.name) }
}
