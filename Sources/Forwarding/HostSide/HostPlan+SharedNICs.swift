// SPDX-License-Identifier: Apache-2.0
import HostStack
import Netlink
import Topology
import Wire

/// A NIC that the host shares with a bridge. The NIC keeps its addresses and all its frames, so no mistake here cuts the host
/// off. Rules copy frames between the NIC and a pair, as a switch of three ports would: wire, host and bridge.
extension HostPlan {
    /// MACs in the bridge that the host reaches.
    private static let maxLearnedMACs = 4096

    mutating func add(_ nic: DesiredHostState.SharedNIC) {
        let bound = HostInterface.name(sharing: nic.name)
        guard let link = state.link(nic.name), let mac = link.mac, mac != .zero, link.master == 0 else {
            let cause =
                "\(nic.port) can't share \(nic.name): it is missing, not Ethernet, or a member of another interface"
            return issues.append(
                Issue(subject: bound, cause: cause, remedy: "specify the interface with the host's address"))
        }
        guard state.hasEgressHook else {
            let cause = "\(nic.port) can't share \(nic.name) with this kernel"
            return issues.append(
                Issue(subject: bound, cause: cause, remedy: "use Linux 5.16 or later, with CONFIG_NETFILTER_EGRESS"))
        }
        let id = shortHash(nic.name, 8)
        var pair = HostNetwork.Pair(bound: bound, name: "sel-nic" + id, mtu: Int(link.mtu))
        // Without a carrier, another port of the segment takes over.
        pair.isUp = link.has(.running)
        pair.nic = link.index
        pair.sysctls = ["ipv6/disable_ipv6": "1", "ipv4/rp_filter": "1"]
        network.pairs.append(pair)
        network.promiscuous.insert(nic.name)
        descriptions[bound] = "the shared NIC of \(nic.port)"
        if link.kind == "bridge", !nic.isInSegment || environment.activePorts.contains(nic.port) {
            claimMACs(of: nic, onBridge: link)
        }

        let mark = HostNetwork.sharingMark
        let isGroup = "ether daddr & 01:00:00:00:00:00 == 01:00:00:00:00:00"
        let copy = "dup to \"\(pair.name)\" accept"
        // Frames of the bridge don't return to it. Tunnels have the packets of all tenants.
        let spared = [
            "meta mark \(mark) meta mark set 0 accept", "udp dport \(set(desired.tunnelPorts)) accept",
            "meta l4proto 47 accept",
        ]
        let routers = nic.routers.isEmpty ? [] : ["ether daddr \(set(nic.routers)) \(copy)"]
        network.rules.frames.sets["stations\(id)"] =
            "type ether_addr; size \(Self.maxLearnedMACs); flags dynamic, timeout; timeout 1h"
        network.rules.frames.chains["wire\(id)"] = RuleSet.Chain(
            "filter hook ingress device \"\(nic.name)\" priority 0", spared + ["meta pkttype != host \(copy)"])
        network.rules.frames.chains["host\(id)"] = RuleSet.Chain(
            "filter hook egress device \"\(nic.name)\" priority 0",
            spared + routers + ["\(isGroup) \(copy)", "ether daddr @stations\(id) \(copy)"])
        network.rules.frames.chains["bridge\(id)"] = RuleSet.Chain(
            "filter hook ingress device \"\(pair.name)\" priority 0",
            [
                "ether saddr \(mac) drop", "update @stations\(id) { ether saddr }", "meta mark set \(mark)",
                "ether daddr \(mac) meta pkttype set host fwd to \"\(pair.name)\"",
                "\(isGroup) dup to \"\(pair.name)\"", "fwd to \"\(nic.name)\"",
            ])
    }

    /// A Linux bridge learns no MACs from its own interface, so it would flood the overlay's traffic to all its guests. And
    /// br_netfilter would reassemble fragments into packets that are too large for the pair.
    private mutating func claimMACs(of nic: DesiredHostState.SharedNIC, onBridge link: RouteNetlink.Link) {
        // A tenant chooses its workloads' MACs, and must not take the host's frames out of its firewall's tracking.
        let own = Set(state.links.compactMap(\.mac))
        let macs = Set((nic.routers + nic.workloads).prefix(Self.maxLearnedMACs)).subtracting(own)
        if macs.isEmpty { return }
        network.localMACs[link.index] = macs
        append("early", "\(link.match("iif")) ether daddr \(set(macs.map(\.description).sorted())) notrack")
    }
}
