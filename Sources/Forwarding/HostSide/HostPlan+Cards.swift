// SPDX-License-Identifier: Apache-2.0
import HostStack
import Netlink
import Topology
import Wire

/// A card that the host shares with a bridge. The card keeps its addresses and all its frames, so no mistake here cuts the host
/// off. Rules copy frames between the card and a pair, as a switch of three ports would: wire, host and bridge.
extension HostPlan {
    /// MACs in the bridge that the host reaches.
    private static let mostStations = 4096

    mutating func add(_ card: HostWishes.SharedCard) {
        let bound = HostInterface.name(sharing: card.name)
        guard let link = state.link(card.name), let mac = link.mac, mac != .zero, link.master == 0 else {
            let cause =
                "\(card.port) can't share \(card.name): it is missing, no Ethernet, or a member of another interface"
            return shortfalls.append(
                Shortfall(subject: bound, cause: cause, remedy: "name the interface with the host's address"))
        }
        guard state.hasEgressHook else {
            let cause = "\(card.port) can't share \(card.name) with this kernel"
            return shortfalls.append(Shortfall(subject: bound, cause: cause, remedy: "use Linux 5.16 or later"))
        }
        let id = shortHash(card.name, 8)
        var pair = HostNetwork.Pair(bound: bound, name: "sel-nic" + id, mtu: Int(link.mtu))
        // Without a carrier, another port of the segment takes over.
        pair.isUp = link.has(.running)
        pair.card = link.index
        pair.sysctls = ["ipv6/disable_ipv6": "1", "ipv4/rp_filter": "1"]
        network.pairs.append(pair)
        network.promiscuous.insert(card.name)
        purposes[bound] = "the shared card of \(card.port)"

        let mark = HostNetwork.sharingMark
        let isGroup = "ether daddr & 01:00:00:00:00:00 == 01:00:00:00:00:00"
        let copy = "dup to \"\(pair.name)\" accept"
        // Frames of the bridge don't return to it. Tunnels have the packets of all tenants.
        let spared = [
            "meta mark \(mark) meta mark set 0 accept", "udp dport \(set(wishes.tunnelPorts)) accept",
            "meta l4proto 47 accept",
        ]
        let routers = card.routers.isEmpty ? [] : ["ether daddr \(set(card.routers)) \(copy)"]
        network.rules.frames.sets["stations\(id)"] =
            "type ether_addr; size \(Self.mostStations); flags dynamic, timeout; timeout 1h"
        network.rules.frames.chains["wire\(id)"] = RuleSet.Chain(
            "filter hook ingress device \"\(card.name)\" priority 0", spared + ["meta pkttype != host \(copy)"])
        network.rules.frames.chains["host\(id)"] = RuleSet.Chain(
            "filter hook egress device \"\(card.name)\" priority 0",
            spared + routers + ["\(isGroup) \(copy)", "ether daddr @stations\(id) \(copy)"])
        network.rules.frames.chains["bridge\(id)"] = RuleSet.Chain(
            "filter hook ingress device \"\(pair.name)\" priority 0",
            [
                "ether saddr \(mac) drop", "update @stations\(id) { ether saddr }", "meta mark set \(mark)",
                "ether daddr \(mac) meta pkttype set host fwd to \"\(pair.name)\"",
                "\(isGroup) dup to \"\(pair.name)\"", "fwd to \"\(card.name)\"",
            ])
    }
}
