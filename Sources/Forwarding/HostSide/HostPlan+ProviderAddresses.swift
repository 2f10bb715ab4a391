// SPDX-License-Identifier: Apache-2.0
import HostStack
import Machines
import Netlink
import Topology
import Wire

/// Provider addresses on one NIC, for which the host answers ARP and NDP.
package struct ProviderProxy: Sendable, Equatable {
    package var link: RouteNetlink.Link
    package var family: AddressFamily
    package var networks: [Prefix]
    /// Addresses within ``networks`` that belong to hosts or gateways.
    package var except: Set<IPAddress>
    /// Those in use in the NIC's own subnets. The host also announces them, in case another host has had them.
    package var announced: [IPAddress]
}

/// Provider addresses pass the host without NAT. Like announced VIPs they are routed by their link's mark, and like other egress
/// their outbound connections pass the ``EgressPolicy`` in their link's zone.
///
/// A provider's range often includes the host's own address and its gateway. These, and other hosts' addresses, stay outside.
extension HostPlan {
    private var providerLinks: [(ranges: [Prefix], id: EgressID)] {
        egresses.compactMap { $0.egress.providerRanges.isEmpty ? nil : ($0.egress.providerRanges, $0.number) }
    }

    /// The addresses within some ranges that workloads can't have.
    private func infrastructure(in ranges: [Prefix]) -> Set<IPAddress> {
        Set(knownAddresses).union(environment.nodeAddresses).union(desired.tunnelAddresses).union(state.gateways)
            .filter { address in ranges.contains { $0.contains(address) } }
    }

    /// The link of the router that has an address at this host.
    func providerLink(of address: IPAddress) -> (egress: DesiredHostState.Egress, number: EgressID)? {
        egresses.first { $0.egress.providerRanges.contains { $0.contains(address) } }
            .flatMap { infrastructure(in: [Prefix(address)]).isEmpty ? $0 : nil }
    }

    mutating func addProviderRanges() {
        for (ranges, id) in providerLinks {
            for range in ranges { network.routed[range] = id }
        }
        addProviderIssues()
        if network.routed.isEmpty { return }
        for link in state.links where link.mac ?? .zero != .zero && !link.has(.noARP) && !link.name.hasPrefix("sel-") {
            let subnets = state.addresses[link.name, default: []].map(\.network)
            for family in Transit.families {
                let ranges = network.routed.keys.filter { $0.family == family }.sorted()
                guard !ranges.isEmpty, state.lanExits[family]?.contains(link.name) == true else { continue }
                let unusable = subnets.filter { $0.family == .ipv4 && $0.length < 31 }.flatMap {
                    [$0.address, $0.last]
                }
                let except = infrastructure(in: ranges).union(unusable)
                let announced = egresses.flatMap(\.egress.usedProviderAddresses).filter { address in
                    address.family == family && !except.contains(address) && subnets.contains { $0.contains(address) }
                }
                proxies.append(
                    ProviderProxy(
                        link: link, family: family, networks: ranges, except: except,
                        announced: Array(announced.prefix(VIPReadiness.maxAddresses))))
            }
        }
    }

    private mutating func addProviderIssues() {
        for (egress, _) in egresses {
            if let range = egress.orphanedRanges.first {
                issues.append(
                    Issue(
                        subject: "\(egress.bound) host",
                        cause: "provider address \(range.network) of \(egress.router) doesn't work: "
                            + "its host \(range.host) isn't a node with tunnels",
                        remedy: "name one of selvage get hosts in the router's providerAddresses"))
            }
            let taken = infrastructure(in: egress.providerRanges)
            if let address = egress.usedProviderAddresses.first(where: taken.contains) {
                issues.append(
                    Issue(
                        subject: "\(egress.bound) address",
                        cause: "provider address \(address) of \(egress.router) doesn't work: "
                            + "it belongs to a host or to its gateway",
                        remedy: "find its user with selvage find \(address), and give that another address"))
            }
        }
    }

    /// Matches for the frames that br_netfilter shows to IP hooks while they cross a Linux bridge.
    private var isBridged: String {
        let bridges = state.links.filter { $0.kind == "bridge" && state.addresses[$0.name] != nil }
        let members = state.links.filter { link in link.isNIC && bridges.contains { $0.index == link.master } }
        let macs = Set((bridges + members).compactMap(\.mac?.description)).sorted()
        return "meta iifkind \"bridge\"" + (macs.isEmpty ? "" : " ether daddr != \(set(macs))")
    }

    /// Call this after the steering of known connections.
    mutating func addProviderSteering() {
        let all = providerLinks.flatMap(\.ranges)
        if all.isEmpty { return }
        // A guest's packet would otherwise collide with its own entry from the host bridge, and get another source port.
        for match in matches("saddr", all) + matches("daddr", all) {
            append("early", "\(isBridged) \(match) ct zone set \(EgressID.bridgedZone)")
        }
        let attached = attachments.isEmpty ? "" : " oifname != " + set(attachments.map { "\"\($0.leg.interface)\"" })
        for match in matches("daddr", all) {
            append("late", "\(match) jump providers")
            append("own", "ct direction original \(match)\(attached) jump providers")
        }
        // Another tenant may use the same addresses behind SNAT.
        append(
            "providers", "\(Self.hasEgressMark) return", "ct status snat,dnat return", "\(isBridged) return",
            "fib daddr type { local, broadcast, multicast, anycast } return",
            "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } return")
        for match in matches("daddr", infrastructure(in: all).map { Prefix($0) }) {
            append("providers", "\(match) return")
        }
        for (ranges, id) in providerLinks {
            let steering = addSteeringWithoutNAT(by: id.mark)
            for match in matches("daddr", ranges) { append("providers", "\(match) goto \(steering)") }
        }
    }

    /// Call this before the other rules for admission.
    mutating func addProviderAdmission() {
        for (ranges, id) in providerLinks {
            let chain = "from_provider\(id.value)"
            for match in matches("saddr", ranges) {
                append("admit", "iifname \"\(id.interface)\" \(match) goto \(chain)")
            }
            for match in matches("saddr", infrastructure(in: ranges).map { Prefix($0) }) {
                append(chain, "\(match) drop")
            }
            append(
                chain, "ct direction original ct state established,related accept",
                "ct direction reply jump reply\(id.value)", "ct direction reply drop", "fib saddr type local drop",
                Self.forgiveInvalid, "goto \(HostProbe.policyChain)")
        }
    }

    /// Call this before the other rules for SNAT. Translating an address to itself keeps later chains from masquerading it.
    mutating func addProviderSourceTranslation() {
        for (ranges, id) in providerLinks {
            for family in Transit.families {
                let keep = "snat \(family.keyword) to \(family.keyword) saddr"
                for source in matches("saddr", ranges, family) {
                    append("outward", "iifname \"\(id.interface)\" \(source) \(keep)")
                }
                // The host's own programs and other routers' egress appear with the transit address.
                for destination in matches("daddr", ranges, family) {
                    append(
                        "outward",
                        "oifname \"\(id.interface)\" \(destination) iif != 0 ct original zone 0 ct status & dnat == 0 \(keep)"
                    )
                }
            }
        }
    }

    /// Tries one address of each router and family, in both directions.
    mutating func addProviderProbes() {
        for (ranges, id) in providerLinks {
            for family in Transit.families {
                let candidates = ranges.lazy.filter { $0.family == family }.flatMap { range in
                    (range.length > family.width - 3 ? [0] : [3, 4, 5]).map(range.address.advanced)
                }
                guard let address = candidates.first(where: { [self] in providerLink(of: $0) != nil }),
                    let path = state.internetPaths.first(where: { $0.address.family == family })
                else { continue }
                let remote = HostProbe.remote(family)
                for (input, output, source, destination) in [
                    (path.link, id.interface, remote, address), (id.interface, path.link, address, remote),
                ] {
                    let request = Self.request(IPProtocol.tcp, from: source, to: destination, 443)
                    var probe = HostProbe(input: input, output: output, request: request, translated: request)
                    probe.isOfProviderAddress = true
                    probes.append(probe)
                }
            }
        }
    }
}
