// SPDX-License-Identifier: Apache-2.0
import HostStack
import Netlink
import Topology
import Wire

/// Published VIP objects. The host translates each to its entry port, by maps. These are spread over several chains, because a
/// change rewrites a whole chain.
extension HostPlan {
    private static let shards: UInt16 = 16

    /// The VIPs that one rule matches.
    private struct Group: Hashable, Comparable {
        var isAtHostAddresses: Bool
        var shard: UInt16
        var mark: UInt32
        var entry: IPAddress

        var chain: String { "\(isAtHostAddresses ? "host_vips" : "vips")\(shard)" }

        static func < (a: Self, b: Self) -> Bool { (a.chain, a.mark, a.entry) < (b.chain, b.mark, b.entry) }
    }

    mutating func addVIPs() {
        let links = Dictionary(uniqueKeysWithValues: egresses.map { ($0.egress.router, $0) })
        let own = Set(state.addresses.values.joined().map(\.address)).union(environment.nodeAddresses).union(
            desired.tunnelAddresses)
        let reserved =
            environment.nodePorts + desired.tunnelPorts.map { Listener(ipProtocol: IPProtocol.udp, port: $0) }
        var refused: [VIP] = []
        for vip in desired.vips.values where vip.isPublished(on: desired.host) {
            guard let (egress, link) = links[vip.routerPath] else { continue }
            let ipProtocol = vip.transport.number
            if reserved.contains(where: { $0.port == vip.port && $0.ipProtocol == ipProtocol }),
                vip.addresses.contains(where: { $0.isUnspecified || own.contains($0) })
            {
                refused.append(vip)
                continue
            }
            for address in vip.addresses
            where egress.families.contains(address.family) && (address.family == .ipv4 || state.hasIPv6) {
                guard let entry = desired.vipEntries.first(where: { $0.family == address.family }) else { continue }
                network.vips[.init(address, ipProtocol: ipProtocol, port: vip.port)] = .init(
                    entry, port: vip.entryPort, link: link)
                if vip.isAnnounced, !address.isUnspecified { announceable.insert(address) }
            }
        }
        announceable.subtract(own.union(knownAddresses))
        issues += refused.sorted { $0.path < $1.path }.map {
            Issue(
                subject: "\($0.key)",
                cause: "\($0.transport) port \($0.port) of \($0.key) isn't published: the node itself uses it",
                remedy: "publish another")
        }
    }

    /// - Parameter marking: the statements that send a connection to an egress link.
    mutating func addVIPRules(marking: (UInt32) -> String) {
        // What is still addressed to a VIP after DNAT would be routed back to the network that sent it here.
        if !announceable.isEmpty { append("late", "meta pkttype host jump announced") }
        for family in Transit.families {
            let addresses = announceable.filter { $0.family == family }.sorted()
            if addresses.isEmpty { continue }
            append("announced", "\(family.keyword) daddr \(set(addresses)) fib daddr type != local drop")
        }
        let groups = Dictionary(grouping: network.vips) { frontend, target in
            Group(
                isAtHostAddresses: frontend.address.isUnspecified, shard: target.port % Self.shards,
                mark: target.link.mark, entry: target.entry)
        }
        for (group, members) in groups.sorted(by: { $0.key < $1.key }) {
            let (family, isOwn) = (group.entry.family, group.isAtHostAddresses)
            if network.rules.packets.chains[group.chain] == nil {
                append(isOwn ? "host_vips" : "vips", "jump \(group.chain)")
            }
            let elements = members.map { frontend, target in
                (
                    key: (isOwn ? "" : "\(frontend.address) . ") + "\(frontend.ipProtocol) . \(frontend.port)",
                    port: target.port
                )
            }.sorted { $0.key < $1.key }
            let key = (isOwn ? "" : "\(family.keyword) daddr . ") + "meta l4proto . th dport"
            append(
                group.chain,
                "meta nfproto \(family) meta l4proto \(set(PublishedPort.Transport.allCases.map(\.number))) "
                    + "\(key) \(set(elements.map(\.key))) \(marking(group.mark)) dnat \(family.keyword) to "
                    + (family == .ipv4 ? "\(group.entry)" : "[\(group.entry)]")
                    + " : \(key) map \(set(elements.map { "\($0.key) : \($0.port)" }))")
        }
    }
}
