// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

extension Topology {
    /// The enabled uplinks of a router, by host.
    package func uplinks(of router: DevicePath) -> [String: [Port]] {
        var found: [String: [Port]] = [:]
        for path in ports.uplinks where path.device == router {
            guard let port = ports[path], port.isEnabled, case .exterior(let host, _) = port.attachment else {
                continue
            }
            found[host, default: []].append(port)
        }
        return found
    }
}

extension UplinkPlan {
    /// Further copies of the own AS in the path of a last resort.
    private static let lastResortPrepend: UInt8 = 8
    /// `GRACEFUL_SHUTDOWN`, which asks peers for their lowest preference (RFC 8326 section 5).
    private static let gracefulShutdown = BGPCommunity("65535:0")

    /// This plan with announcements that peers use only while they get none from the other uplinks.
    ///
    /// - Returns: `nil` if a peer might prefer them nevertheless. Only a provider that has an equal session with
    ///   another uplink is sure to compare the two by their paths. Internal peers and snippets don't compare paths.
    package func lastResort(behind others: [Uplink]) -> UplinkPlan? {
        guard let speaker, uplink.snippet == nil, !uplink.peers.isEmpty else { return nil }
        let otherPeers = others.flatMap(\.peers)
        var plan = self
        plan.isLastResort = true
        for (index, peer) in uplink.peers.enumerated() {
            guard peer.system != speaker.system, otherPeers.contains(where: peer.isEqualSession) else { return nil }
            plan.uplink.peers[index].prepend += Self.lastResortPrepend
            if let community = Self.gracefulShutdown, !peer.communities.contains(community) {
                plan.uplink.peers[index].communities.append(community)
            }
        }
        return plan
    }
}

extension BGPPeer {
    /// Whether two sessions lead to one provider, and neither is configured to be preferred.
    fileprivate func isEqualSession(_ other: BGPPeer) -> Bool {
        system == other.system && families == other.families && preference == other.preference
            && prepend == other.prepend && metric == other.metric && told == other.told
            && Set(communities) == Set(other.communities)
    }
}
