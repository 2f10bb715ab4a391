// SPDX-License-Identifier: Apache-2.0
import HostStack
import Machines
import Netlink
import Topology
import Wire

/// The rules for attachments, egress links and published ports. A packet passes the chains in this order:
///
/// | chain | purpose |
/// |---|---|
/// | `early` | before reassembly and tracking: gives a packet of an egress link its zone, and its mark for others' checks of sources |
/// | `zone` | the same zone for pods on dedicated hosts, after other programs have exempted packets from tracking |
/// | `admit` | ``EgressPolicy``, before any translation |
/// | `inward`, `own_inward` | translate published ports, for other computers and for the host |
/// | `remark` | undoes others' copies of the connection mark, which would mislead reverse path filters |
/// | `late`, `own` | leave the mark only on packets for an egress link, which are routed by it |
/// | `input`, `forward` | keep workloads from the host and from the networks behind it |
/// | `outward`, `own_outward` | translate sources |
/// | `last` | drops probes, and clears the mark, or a tunnel's packet would be routed by it too |
///
/// Rules name interfaces instead of numbering them, so that a saved copy loads when these don't exist.
extension HostPlan {
    static let fromEgress = "iifname \"\(EgressID.prefix)*\""
    static let toEgress = "oifname \"\(EgressID.prefix)*\""
    static let hasEgressMark =
        "meta mark & \(0xff00_0000 ^ HostMark.hairpin) == \(HostMark.base) meta mark & 255 != 0"
    static let connectionMark = "ct mark & \(HostMark.connectionMask)"
    static let isPublished = "ct mark & \(HostMark.connectionMask & ~0xff) == \(HostMark.base)"
    static let isOutbound = "ct original zone \(EgressID.zones.lowerBound)-\(EgressID.zones.upperBound)"
    static let refusal = "reject with icmpx admin-prohibited"

    /// Translations come just ahead of those of Docker and podman, whose networks a tenant's may overlap. The filters come
    /// before the mangle table, where others change marks.
    private static let hooks = [
        "early": "filter hook prerouting priority -450", "admit": "filter hook prerouting priority -160",
        "zone": "filter hook prerouting priority -250",
        "inward": "nat hook prerouting priority -101", "own_inward": "nat hook output priority -101",
        "late": "filter hook prerouting priority 200", "own": "route hook output priority -140",
        "input": "filter hook input priority -160", "forward": "filter hook forward priority -160",
        "remark": "filter hook prerouting priority -90",
        "outward": "nat hook postrouting priority 99", "own_outward": "nat hook input priority 99",
        "last": "filter hook postrouting priority 200",
    ]

    static func setMark(_ mark: UInt32) -> String { "meta mark set meta mark & \(~HostMark.mask) | \(mark)" }

    static func setConnectionMark(_ mark: UInt32) -> String {
        "ct mark set ct mark & \(~HostMark.connectionMask) | \(mark)"
    }

    /// nft can't combine a value from a map with the bits of others, so each link has a chain that sets its mark.
    private func jumpByEgress(to chain: String, _ key: (EgressID) -> String) -> String {
        "vmap " + set(egresses.map { "\(key($0.number)) : jump \(chain)\($0.number.value)" })
    }

    mutating func addPacketRules() {
        // A mark without its route must not send packets for a workload to the host's network, nor the host's errors for it.
        for chain in ["forward", "last"] {
            append(chain, "\(Self.hasEgressMark) oifname != \"\(EgressID.prefix)*\" drop")
        }
        addProbeRules()
        for attachment in attachments { addRules(from: attachment) }
        for attachment in attachments {
            let to = "oifname \"\(attachment.leg.interface)\""
            // Another program's DNAT must not follow the attachment's routes into the tenant.
            for family in Transit.families where attachment.routes.contains(where: { $0.family == family }) {
                let own = attachment.settings.addresses.map(\.network).filter { $0.family == family }
                if !own.isEmpty { append("forward", "\(to) \(family.keyword) daddr != \(set(own.outermost)) drop") }
            }
            append("forward", "\(to) ct status dnat accept", "\(to) drop")
            append("outward", "\(to) ct status dnat masquerade")
            // Replies to the host's other addresses would leave by the server's own host.
            for own in attachment.routes.isEmpty ? [] : attachment.settings.addresses {
                append(
                    "outward",
                    "\(to) \(own.address.family.keyword) saddr != \(own.network) meta l4proto != 58 masquerade")
            }
        }
        if !egresses.isEmpty {
            addUntranslatedReplyRules()
            addSteering()
            addAdmission()
            addEgressFilters()
            addProviderSourceTranslation()
            addPodSourceTranslation()
            addSourceTranslation()
        }
        addForwards()
        addSourceRouting()
    }

    /// Workloads reach the attachment's own addresses, and nothing else of the host or behind it. Above all they can't send tunnel
    /// packets, which would enter any tenant's network.
    private mutating func addRules(from attachment: DesiredHostState.Attachment) {
        let from = "iifname \"\(attachment.leg.interface)\""
        dropLoopback(from)
        append(
            "input", "\(from) meta l4proto 47 drop", "\(from) udp dport \(set(desired.tunnelPorts)) drop",
            "\(from) ct direction reply accept",
            "\(from) icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept")
        for own in attachment.settings.addresses {
            let ip = own.address.family.keyword
            append("input", "\(from) \(ip) daddr \(own.address) accept")
            // With any other source, the replies would go to a place of the sender's choice.
            let isHairpin = "\(ip) saddr \(own.network) ct direction original ct original \(ip) daddr \(own.address)"
            append("forward", "\(from) \(Self.isPublished) \(isHairpin) accept")
        }
        append("input", "\(from) drop")
        append(
            "forward", "\(from) ct status dnat ct direction reply \(Self.connectionMark) == \(HostMark.base) accept",
            "\(from) ct status dnat ct direction reply ct mark & 0xff000000 != \(HostMark.base) accept", "\(from) drop")
    }

    /// `route_localnet` is on, for ports that are published on 127.0.0.1.
    private mutating func dropLoopback(_ from: String) {
        append("early", "\(from) ip saddr 127.0.0.0/8 drop", "\(from) ip daddr 127.0.0.0/8 drop")
    }

    private mutating func addSteering() {
        let (from, markByLink) = (Self.fromEgress, "iifname " + jumpByEgress(to: "mark") { "\"\($0.interface)\"" })
        for (_, id) in egresses { append("mark\(id.value)", Self.setMark(id.mark)) }
        dropLoopback(from)
        let isTracked = hasUntranslatedReplies ? "\(from) ether saddr != \(Transit.replyMAC)" : from
        for isDedicated in [false, true] {
            let zones = egresses.filter { $0.egress.isDedicated == isDedicated }.map {
                "\"\($0.number.interface)\" : \($0.number.zone)"
            }
            if zones.isEmpty { continue }
            // `notrack` has no effect on a packet that has a zone.
            let (chain, match) = isDedicated ? ("zone", "\(isTracked) ct state != untracked") : ("early", isTracked)
            append(chain, "\(match) ct original zone set iifname map \(set(zones))")
        }
        append("early", "\(from) \(markByLink)")
        append(
            "remark", "\(Self.hasEgressMark) \(Self.setMark(0))",
            "\(from) meta mark & \(HostMark.mask & ~HostMark.base) == 0 \(markByLink)")
        append("late", "\(Self.hasEgressMark) \(Self.setMark(0))")
        for chain in ["late", "own"] {
            append(
                chain, "ct direction reply ct original zone " + jumpByEgress(to: "mark") { "\($0.zone)" },
                "ct direction original \(Self.connectionMark) " + jumpByEgress(to: "mark") { "\($0.mark)" })
        }
        addPodSteering()
        addProviderSteering()
        append("late", "\(from) \(Self.hasEgressMark) meta mark set meta mark | \(HostMark.hairpin)")
        append("last", "\(Self.toEgress) meta mark set 0")
    }

    /// Replies of a published port are routed before they get the host's address back, so a mark stands for that address.
    private mutating func addSourceRouting() {
        for (address, mark) in sourceMarks {
            append(
                "late",
                "ct direction reply \(Self.isPublished) ct original zone 0 ct original \(address.family.keyword) daddr \(address) \(Self.setMark(mark))"
            )
        }
        if !sourceMarks.isEmpty {
            append("last", "meta mark & 0xff000000 == \(HostMark.sourceRouted) \(Self.setMark(0))")
        }
    }

    private mutating func addAdmission() {
        for (_, id) in egresses { append("reply\(id.value)", "\(Self.connectionMark) == \(id.mark) accept") }
        addProviderAdmission()
        addPodAdmission()
        append("admit", "\(Self.fromEgress) goto from_egress")
        append(
            "from_egress", "ct direction original ct state established,related accept",
            // Replies have no zone, so a workload could make up one for another tenant's connection, or for the host's.
            "ct direction reply iifname " + jumpByEgress(to: "reply") { "\"\($0.interface)\"" },
            "ct state != new drop", "fib saddr type local drop",
            "meta l4proto != \(set(EgressPolicy.protocols)) \(Self.refusal)",
            "goto \(HostProbe.policyChain)")
        for entry in policy.entries {
            let egress = egresses.first { $0.egress.router == entry.router }
            if entry.router != nil, egress == nil { continue }
            var words = egress.map { ["iifname \"\($0.number.interface)\""] } ?? []
            if let number = entry.ipProtocol { words.append("meta l4proto \(number)") }
            if !entry.ports.isEmpty { words.append("th dport \(set(entry.ports))") }
            let endings =
                switch entry.verdict {
                // Packets that aren't tracked have no mark to set.
                case .allowed where egress?.egress.isDedicated == true: ["accept"]
                // An unanswered connection is still `new`. Only its first packet may set the mark, which DNAT may replace.
                case .allowed: ["ct status confirmed accept", "\(Self.setConnectionMark(HostMark.allowed)) accept"]
                case .passes: ["accept"]
                case .refused: [Self.refusal]
                }
            for rule in endings.map({ (words + [$0]).joined(separator: " ") }) {
                if entry.networks.isEmpty { append(HostProbe.policyChain, rule) }
                for family in Transit.families {
                    let networks = entry.networks.filter { $0.family == family }
                    if !networks.isEmpty {
                        append(HostProbe.policyChain, "\(family.keyword) daddr \(set(networks)) \(rule)")
                    }
                }
            }
        }
        append(HostProbe.policyChain, "fib daddr type { local, broadcast, multicast, anycast } drop")
    }

    private mutating func addEgressFilters() {
        let from = Self.fromEgress
        append("input", "\(Self.hasEgressMark) drop")
        append("forward", "\(Self.toEgress) \(Self.hasEgressMark) accept", "\(Self.toEgress) drop")
        // The policy hasn't seen a destination that another program has translated, as kube-proxy does.
        for name in Set(state.exits.values.joined()).sorted() {
            guard let link = state.link(name) else { continue }
            for family in Transit.families where state.exits[family]?.contains(name) == true {
                let closed = closedNetworks(behind: name, family).filter { $0.family == family }.outermost
                let match = closed.isEmpty ? "meta nfproto \(family)" : "\(family.keyword) daddr != \(set(closed))"
                append("forward", "\(from) ct status & dnat == 0 \(link.match("oif")) \(match) accept")
                if !network.routed.isEmpty {
                    append("forward", "\(from) ct state untracked \(link.match("oif")) \(match) accept")
                }
            }
        }
        for chain in ["input", "forward"] {
            for (egress, id) in egresses where egress.isDedicated {
                append(chain, "iifname \"\(id.interface)\" accept")
            }
            append(
                chain, "\(from) ct direction reply accept",
                "\(from) \(Self.connectionMark) == \(HostMark.allowed) accept",
                "\(from) \(Self.refusal)")
        }
        // Replies to such a port would take tunnel packets away from the host.
        append("last", "\(Self.isOutbound) ct direction original udp sport \(set(desired.tunnelPorts)) drop")
    }

    private mutating func addForwards() {
        // br_netfilter shows the frames that cross a Proxmox guest's firewall bridge to these hooks. They are on their way to the overlay.
        append("inward", "iifname \"fwbr*\" return")
        addVIPRules()
        for chain in ["inward", "own_inward"] where network.rules.packets.chains["vips"] != nil {
            append(chain, "jump vips")
        }
        defer {
            // VIPs take a port from the host's own servers, but not at ::1.
            if network.rules.packets.chains["host_vips"] != nil {
                append("published", "ip6 daddr ::1 return", "jump host_vips")
            }
        }
        append("inward", "ip daddr 127.0.0.0/8 return", "fib daddr type local jump published")
        append("own_inward", "fib daddr type local jump published")
        // IPv6 has no `route_localnet`, so no reply could reach a client at ::1. A refusal lets that client try IPv4 at once.
        append("published", "ip6 daddr fe80::/10 return", "ip6 saddr ::1 return")
        let spared = sparedListeners.compactMap { server in
            server.address.map { "\($0) . \(server.ipProtocol) . \(server.port)" }
        }
        if !spared.isEmpty {
            append("published", "ip daddr . meta l4proto . th dport \(set(Set(spared).sorted())) accept")
        }
        for forward in network.forwards {
            let family = forward.target.family
            let ports = PortRange(forward.ports.lowerBound, forward.ports.upperBound)
            var words = [forward.address.map { "\(family.keyword) daddr \($0)" } ?? "meta nfproto \(family)"]
            words.append("meta l4proto \(forward.ipProtocol) th dport \(ports)")
            if !forward.except.isEmpty { words.append("th dport != \(set(forward.except))") }
            words.append(Self.setConnectionMark(forward.mark))
            if forward.mark != HostMark.base { words.append(Self.setMark(forward.mark)) }
            if let entry = forward.entry, forward.entryClients?.isEmpty != true {
                let clients =
                    forward.entryClients.map {
                        ["\(family.keyword) saddr \(set($0.outermost)) iif != 0 ct original zone 0"]
                    } ?? []
                append("published", (clients + words + ["dnat \(family.keyword) to \(entry)"]).joined(separator: " "))
                if clients.isEmpty { continue }
            }
            words.append("dnat \(family.keyword) to " + (family == .ipv4 ? "\(forward.target)" : "[\(forward.target)]"))
            if ports.first == ports.last {
                words.append(": \(forward.targetPort)")
            } else if ports.first != forward.targetPort {
                words.append(": th dport map @\(addShift(forward.ports, to: forward.targetPort))")
            }
            append("published", words.joined(separator: " "))
        }
    }

    /// Returns the name of a map from a range of ports to another.
    mutating func addShift(_ ports: ClosedRange<UInt16>, to first: UInt16) -> String {
        let name = "ports_\(ports.lowerBound)_\(ports.upperBound)_to_\(first)"
        network.rules.packets.shifts[name] = RuleSet.Shift(ports, to: first)
        return name
    }

    mutating func append(_ chain: String, _ rules: String...) {
        network.rules.packets.chains[chain, default: RuleSet.Chain(Self.hooks[chain], [])].rules += rules
    }

    /// A set in a rule. It must not be empty.
    func set(_ items: [some CustomStringConvertible]) -> String {
        "{ \(items.map(\.description).joined(separator: ", ")) }"
    }
}

extension AddressFamily {
    var keyword: String { self == .ipv4 ? "ip" : "ip6" }
}

extension RouteNetlink.Link {
    /// Matches the link by name, or by index if nft can't quote the name.
    ///
    /// - Parameter key: `iif` or `oif`.
    func match(_ key: String, _ relation: String = "==") -> String {
        name.allSatisfy { $0.isASCII && !"\"\\*".contains($0) }
            ? "\(key)name \(relation) \"\(name)\"" : "\(key) \(relation) \(index)"
    }
}

extension [Prefix] {
    /// In order, and without those that others contain: nft refuses overlaps in a set.
    var outermost: [Prefix] {
        Set(self).filter { own in !contains { $0.length < own.length && $0.overlaps(own) } }.sorted()
    }
}
