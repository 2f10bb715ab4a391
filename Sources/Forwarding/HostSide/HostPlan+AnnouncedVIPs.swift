// SPDX-License-Identifier: Apache-2.0
import HostStack
import Topology
import Wire

/// Announced VIPs pass the host without NAT, so that a connection can move between hosts. The host's conntrack still follows them
/// for other firewalls' sake. But it may have missed any part of a connection, so no rule here depends on it.
extension HostPlan {
    /// A host that has stopped publishing a VIP still sends the replies of idle connections.
    var hasUntranslatedReplies: Bool { !desired.vips.isEmpty }

    /// Other firewalls drop invalid packets.
    static let forgiveInvalid = "ct state invalid notrack"

    /// Call this before the other rules for egress links.
    mutating func addUntranslatedReplyRules() {
        guard hasUntranslatedReplies else { return }
        let isReply = "\(Self.fromEgress) ether saddr \(Transit.replyMAC)"
        append("admit", "\(isReply) goto vip_reply")
        append(
            "vip_reply", Self.forgiveInvalid, "ct direction original \(Self.setConnectionMark(HostMark.allowed))",
            "accept")
        append("input", "\(isReply) drop")
        append("forward", "\(isReply) oifname != \"\(EgressID.prefix)*\" accept")
        // Translating an address to itself keeps later chains from masquerading it.
        for ip in Transit.families.map(\.keyword) {
            for match in ["\(Self.connectionMark) == \(HostMark.allowed)", "\(Self.toEgress) \(Self.isPublished)"] {
                append("outward", "ct original zone 0 ct status & dnat == 0 \(match) snat \(ip) to \(ip) saddr")
            }
        }
    }

    /// Returns the name of a chain that routes a packet and its connection to an egress link.
    mutating func addSteeringWithoutNAT(by mark: UInt32) -> String {
        let chain = "route_vip\(mark & 0xff)"
        if network.rules.packets.chains[chain] == nil {
            append(
                chain, Self.setMark(mark), Self.forgiveInvalid, "ct direction original \(Self.setConnectionMark(mark))")
        }
        return chain
    }

    mutating func addUntranslatedRequestRules() {
        if vips.untranslated.isEmpty { return }
        for (group, members) in vips.untranslated.sorted(by: { $0.key < $1.key }) {
            let (shard, steering) = ("routed_vips\(group.shard)", addSteeringWithoutNAT(by: group.mark))
            if network.rules.packets.chains[shard] == nil { append("routed_vips", "jump \(shard)") }
            let elements = members.map { "\($0.address) . \($0.ipProtocol) . \($0.port)" }.sorted()
            append(
                shard, "\(group.entry.family.keyword) daddr . meta l4proto . th dport \(set(elements)) goto \(steering)"
            )
        }
        let isFromOutside = "iifname != \"\(EgressID.prefix)*\""
        let isSteered = "\(Self.hasEgressMark) return"
        append("announced", isSteered)
        for family in Transit.families {
            let ip = family.keyword
            // Probes find out when the firewall stops needing DNAT.
            let clients =
                environment.needsDNAT
                ? "\(HostProbe.remote(family))" : "!= " + set(EgressPolicy.hostOnly.filter { $0.family == family })
            for chain in ["inward", "announced"] {
                append(chain, "\(isFromOutside) \(ip) saddr \(clients) jump routed_vips")
            }
            append("inward", "\(isFromOutside) \(Self.hasEgressMark) dnat \(ip) to \(ip) daddr")
        }
        append("announced", isSteered)
    }
}
