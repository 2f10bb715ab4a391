// SPDX-License-Identifier: Apache-2.0
import HostStack
import Netlink
import Topology
import Wire

/// The addresses that a host is eligible for, and how it would announce each.
package struct VIPCandidacy: Sendable {
    /// See ``VIPClaim/rank``.
    package private(set) var ranks: [IPAddress: UInt64] = [:]
    /// The NIC of each address on a LAN. The other addresses are announced by BGP.
    package private(set) var links: [IPAddress: RouteNetlink.Link] = [:]
    package private(set) var bgp: HostBGP?
    package private(set) var issues: [HostPlan.Issue] = []

    package init() {}

    /// - Parameters:
    ///   - accepted: see ``HostPlan/announceable``.
    ///   - speakers: the `hostBgp` of the offers' routers.
    package init(
        _ offers: [IPAddress: VIPReadiness.Offer], accepted: Set<IPAddress>, speakers: [DevicePath: HostBGP],
        state: HostState
    ) {
        let first = speakers.min { $0.key < $1.key }
        bgp = first?.value
        let nics = state.links.filter {
            $0.mac ?? .zero != .zero && !$0.has(.noARP) && !$0.name.hasPrefix("sel-") && state.addresses[$0.name] != nil
        }
        var refused: [[String]: [IPAddress]] = [:]
        for (address, offer) in offers where offer.working > 0 && accepted.contains(address) {
            func refuse(_ reason: String, _ remedy: String) { refused[[reason, remedy], default: []].append(address) }
            let rank = UInt64(offer.working) << 16 | UInt64(offer.staying)
            if let speaker = speakers[offer.router], let first {
                if speaker != first.value {
                    refuse("routers \(first.key) and \(offer.router) differ in hostBgp", "give them the same settings")
                } else if !speaker.peers.contains(where: { $0.families.contains(address.family) }) {
                    refuse("hostBgp of router \(offer.router) has no IPv\(address.family.rawValue) peer", "add one")
                } else {
                    ranks[address] = rank
                }
                continue
            }
            let near = nics.filter { state.addresses[$0.name, default: []].contains { $0.network.contains(address) } }
            let usable = near.isEmpty ? nics.filter { state.lanExits[address.family]?.contains($0.name) == true } : near
            if let link = usable.first(where: { $0.has(.running) }) {
                links[address] = link
                ranks[address] = rank | (near.isEmpty ? 0 : 1 << 32)
            } else {
                refuse("it has no working NIC in that network", "connect one, or leave the host out of the VIP's hosts")
            }
        }
        issues = refused.compactMap { words, addresses in
            addresses.min().map {
                let more = addresses.count > 1 ? " and \(addresses.count - 1) more" : ""
                return HostPlan.Issue(
                    subject: words[0], cause: "the host can't announce \($0)\(more): \(words[0])", remedy: words[1])
            }
        }
    }
}
