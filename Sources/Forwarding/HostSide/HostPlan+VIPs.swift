// SPDX-License-Identifier: Apache-2.0
import HostStack
import Netlink
import Topology
import Wire

/// Published VIP objects. The host translates each to its entry port, by maps. Announced ones need that only for its own clients.
extension HostPlan {
    mutating func addVIPs(after previous: HostPlan?) {
        if let previous { vips = previous.vips }
        var basis = PublishedVIPs.Basis(host: desired.host)
        // While a previous network keeps the pods' addresses, its rules must go on serving them.
        for (egress, link) in egresses where !isAttachmentRefused(of: egress) {
            basis.links[egress.router] = link
            basis.entries[egress.router] = desired.vipEntries.filter {
                egress.families.contains($0.family) && ($0.family == .ipv4 || state.hasIPv6)
            }
        }
        // Link-local addresses come and go with the interfaces of containers.
        let own = state.addresses.values.joined().map(\.address).filter { $0.v6?.isLinkLocal != true }
        basis.hostAddresses = environment.nodeAddresses.union(desired.tunnelAddresses).union(own)
        basis.reserved =
            environment.nodePorts + desired.tunnelPorts.map { Listener(ipProtocol: IPProtocol.udp, port: $0) }
        vips.update(desired.vips, basis)
        network.vips = vips.targets
        announceable = Set(vips.announced.keys).subtracting(basis.hostAddresses.union(knownAddresses))
        issues += vips.refused.values.sorted { $0.path < $1.path }.map {
            Issue(
                subject: "\($0.key)",
                cause: "\($0.transport) port \($0.port) of \($0.key) isn't published: the node itself uses it",
                remedy: "publish another port")
        }
    }

    mutating func addVIPRules() {
        // What is still addressed to a VIP after DNAT would be routed back to the network that sent it here.
        if !announceable.isEmpty {
            append("late", "meta pkttype host jump announced")
            // A tenant may use the same address for a workload.
            append("announced", "ct status snat,dnat return")
        }
        addUntranslatedRequestRules()
        for family in Transit.families {
            let addresses = announceable.filter { $0.family == family }.sorted()
            if addresses.isEmpty { continue }
            append("announced", "\(family.keyword) daddr \(set(addresses)) fib daddr type != local drop")
        }
        for (group, members) in vips.entryPorts.sorted(by: { $0.key < $1.key }) {
            if network.rules.packets.chains[group.chain] == nil {
                append(group.isAtHostAddresses ? "host_vips" : "vips", "jump \(group.chain)")
            }
            let rule =
                vips.rules[group]
                ?? rule(
                    for: group, members, marking: "\(Self.setConnectionMark(group.mark)) \(Self.setMark(group.mark))")
            vips.rules[group] = rule
            append(group.chain, rule)
        }
    }

    private func rule(for group: PublishedVIPs.Group, _ members: [VIPFrontend: UInt16], marking: String) -> String {
        let (family, isOwn) = (group.entry.family, group.isAtHostAddresses)
        let elements = members.map { frontend, port in
            (
                key: (isOwn ? "" : "\(frontend.address) . ") + "\(frontend.ipProtocol) . \(frontend.port)",
                port: port
            )
        }.sorted { $0.key < $1.key }
        let key = (isOwn ? "" : "\(family.keyword) daddr . ") + "meta l4proto . th dport"
        return "meta nfproto \(family) meta l4proto \(set(PublishedPort.Transport.allCases.map(\.number))) "
            + "\(key) \(set(elements.map(\.key))) \(marking) dnat \(family.keyword) to "
            + (family == .ipv4 ? "\(group.entry)" : "[\(group.entry)]")
            + " : \(key) map \(set(elements.map { "\($0.key) : \($0.port)" }))"
    }
}
