// SPDX-License-Identifier: Apache-2.0
import HostStack
import Machines
import Topology
import Wire

/// The rules for a Kubernetes cluster. Its pod network is unique on the host, unlike other tenants' networks.
///
/// | traffic to a pod | link | source that the pod sees |
/// |---|---|---|
/// | from the node itself | the attachment, which policies exempt | the attachment's address |
/// | translated by another program, to a pod of this node | the egress link | the client's |
/// | the same to another node's pod | the attachment, so that replies return here | the attachment's address |
/// | from `routedNetworks` | the egress link | the client's |
///
/// On dedicated hosts, pods also reach the node without NAT, and the Node's address replaces its transit address.
extension HostPlan {
    private struct PodLink {
        var egress: DesiredHostState.Egress
        var id: EgressID
        var pods: PodNetwork
        var attachment: DesiredHostState.Attachment

        var from: String { "iifname \"\(id.interface)\"" }
        var to: String { "oifname \"\(id.interface)\"" }
        /// Pods and cluster IPs.
        var networks: [Prefix] { pods.podNetworks + pods.settings.serviceNetworks }
    }

    private static let isUnsteered = "meta mark & 0xff000000 != \(HostMark.base)"
    private static let isForeignDNAT = "ct status dnat \(isUnpublished)"
    private static let isUnpublished = "ct mark & \(HostMark.connectionMask & ~0xff) != \(HostMark.base)"

    /// kube-proxy's settings, and room for the neighbors of all pods, which share one table. The conntrack table is twice
    /// kube-proxy's, because pods may fill only half of it.
    static func nodeMinimums(cpus: Int) -> [String: Int] {
        var minimums = [
            "net/netfilter/nf_conntrack_max": max(4, cpus) * 65_536,
            "net/netfilter/nf_conntrack_buckets": max(4, cpus) * 16_384,
            "net/netfilter/nf_conntrack_tcp_timeout_established": 86_400,
            "net/netfilter/nf_conntrack_tcp_timeout_close_wait": 3600,
        ]
        for family in Transit.families {
            for (number, entries) in zip(1..., [8192, 32_768, 65_536]) {
                minimums["net/\(family)/neigh/default/gc_thresh\(number)"] = entries
            }
        }
        return minimums
    }

    func podNetwork(of attachment: DesiredHostState.Attachment) -> PodNetwork? {
        desired.egresses.compactMap(\.pods).first { $0.bridge == attachment.bridge }
    }

    func isAttachmentRefused(of egress: DesiredHostState.Egress) -> Bool {
        guard let bridge = egress.pods?.bridge else { return false }
        return desired.attachments.contains { $0.bridge == bridge } && !isAttached(to: bridge)
    }

    /// The address of the Node that stands in for clients which can't keep their own.
    func nodeAddress(of egress: DesiredHostState.Egress, _ family: AddressFamily) -> IPAddress? {
        egress.pods?.nodeAddresses.first { address in
            address.family == family && state.addresses.values.joined().contains { $0.address == address }
        }
    }

    private var podLinks: [PodLink] {
        egresses.compactMap { egress, id in
            guard let pods = egress.pods, let attachment = attachments.first(where: { $0.bridge == pods.bridge })
            else { return nil }
            return PodLink(egress: egress, id: id, pods: pods, attachment: attachment)
        }
    }

    /// One match for each family that the networks have.
    func matches(_ field: String, _ networks: [Prefix], _ only: AddressFamily? = nil) -> [String] {
        Transit.families.filter { only ?? $0 == $0 }.compactMap { family in
            let own = networks.filter { $0.family == family }.outermost
            return own.isEmpty ? nil : "\(family.keyword) \(field) \(set(own))"
        }
    }

    mutating func addPodSteering() {
        for link in podLinks {
            // A chain of its own, because each start of a pod rewrites it.
            let (steer, localPods) = (Self.setMark(link.id.mark), "local_pods\(link.id.value)")
            append("late", "ct direction original \(Self.isForeignDNAT) \(Self.isUnsteered) jump \(localPods)")
            append(localPods)
            for family in Transit.families {
                let addresses = link.egress.localPods.filter { $0.family == family }
                if !addresses.isEmpty { append(localPods, "\(family.keyword) daddr \(set(addresses)) \(steer)") }
            }
            guard link.egress.isDedicated else { continue }
            for own in link.attachment.settings.addresses {
                let family = own.address.family
                let isReply = "ct state untracked,invalid meta l4proto != 58 \(family.keyword) saddr != \(own.address)"
                append("own", "\(isReply) \(family.keyword) daddr \(own.network) \(steer)")
                for source in matches("saddr", link.pods.settings.routedNetworks, family) {
                    for destination in matches("daddr", link.networks, family) {
                        let isFromOutside = "iifname != \"sel-*\" \(Self.isUnsteered)"
                        append("late", "\(isFromOutside) \(source) \(destination) fib daddr type != local \(steer)")
                    }
                }
            }
        }
    }

    /// Call this before the general rules.
    mutating func addPodAdmission() {
        for link in podLinks {
            // Connections from routed networks have no mark either.
            let isExpected = link.egress.isDedicated ? Self.isUnpublished : Self.isForeignDNAT
            for source in matches("saddr", link.networks) {
                append("reply\(link.id.value)", "\(source) \(isExpected) accept")
            }
        }
        for (egress, id) in egresses where egress.isDedicated {
            let chain = "from_pods\(id.value)"
            append("admit", "iifname \"\(id.interface)\" goto \(chain)")
            append(
                chain, "ct direction original ct state established,related accept",
                "ct direction reply jump reply\(id.value)", "ct direction reply drop", "fib saddr type local drop",
                "meta l4proto \(IPProtocol.gre) \(Self.refusal)")
            // Requests from routed networks may have come in at another node, and a node's server may be half tracked.
            for destination in matches("daddr", egress.pods?.settings.routedNetworks ?? []) + ["fib daddr type local"] {
                append(chain, "\(destination) goto \(HostProbe.policyChain)")
            }
            append(chain, "ct state invalid drop", "goto \(HostProbe.policyChain)")
        }
    }

    /// Call this before the general rules. Translating an address to itself keeps later chains from masquerading it.
    mutating func addPodSourceTranslation() {
        for link in podLinks {
            for family in Transit.families {
                let ip = family.keyword
                let keep = "snat \(ip) to \(ip) saddr"
                guard let node = nodeAddress(of: link.egress, family) else {
                    for client in matches("saddr !=", link.egress.inside + EgressPolicy.hostOnly, family) {
                        append(
                            "outward", "\(link.to) \(client) iif != 0 ct original zone 0 \(Self.isForeignDNAT) \(keep)")
                    }
                    continue
                }
                let hidden =
                    ["iif 0", "iifname \"sel-*\""] + matches("saddr", EgressPolicy.hostOnly, family)
                for client in hidden { append("outward", "\(link.to) \(client) snat \(ip) to \(node)") }
                append("outward", "\(link.to) \(keep)")
                for destination in matches("daddr", link.pods.settings.routedNetworks, family) {
                    append("outward", "\(link.from) \(destination) \(keep)")
                }
                // The router hides the node from its own servers, since the host would drop a packet from its own address.
                append("own_outward", "\(link.from) \(ip) saddr \(Transit.router(family)) snat \(ip) to \(node)")
                append("own_outward", "\(link.from) meta nfproto \(family) accept")
            }
        }
    }
}
