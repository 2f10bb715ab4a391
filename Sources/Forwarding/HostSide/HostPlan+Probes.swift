// SPDX-License-Identifier: Apache-2.0
import HostStack
import Netlink
import Topology
import Wire

/// The connections that `HostVerifier` tries, and the rules that keep them in the host.
extension HostPlan {
    mutating func addProbes() {
        if egresses.isEmpty, network.forwards.isEmpty { return }
        var pair = HostNetwork.Pair(bound: HostProbe.link, name: HostProbe.peerLink, mtu: 1500)
        pair.sysctls = ["ipv6/disable_ipv6": "1", "ipv4/rp_filter": "1"]
        network.pairs.append(pair)
        descriptions[pair.bound] = "the interface for probes"
        network.isGuarded = state.hasOwnedTables
        let own = Set(state.addresses.values.joined().map(\.address))
        for (egress, id) in egresses {
            for family in Transit.families {
                guard let path = state.internetPaths.first(where: { $0.address.family == family }),
                    let source = egress.addresses.first(where: { $0.family == family && !own.contains($0) })
                else { continue }
                let tuples = [source, path.address].map {
                    Self.request(IPProtocol.tcp, from: $0, to: HostProbe.remote(family), 443)
                }
                probes.append(
                    HostProbe(input: id.interface, output: path.link, request: tuples[0], translated: tuples[1]))
            }
        }
        for forward in network.forwards where forward.ipProtocol != IPProtocol.sctp { addProbes(for: forward) }
        addAnnouncedVIPProbes()
        addProviderProbes()
    }

    /// Tries one VIP of each family.
    private mutating func addAnnouncedVIPProbes() {
        for family in Transit.families {
            let candidates = vips.untranslated.values.joined().filter {
                $0.address.family == family && $0.ipProtocol != IPProtocol.sctp
            }
            guard
                let vip = candidates.min(by: {
                    ($0.address, $0.ipProtocol, $0.port) < ($1.address, $1.ipProtocol, $1.port)
                }),
                let link = vips.targets[vip]?.link,
                let path = state.internetPaths.first(where: { $0.address.family == family })
            else { continue }
            let request = Self.request(vip.ipProtocol, from: HostProbe.remote(family), to: vip.address, vip.port)
            probes.append(HostProbe(input: path.link, output: link.interface, request: request, translated: request))
        }
    }

    private mutating func addProbes(for forward: PortForward) {
        guard let port = forward.ports.first(where: { !forward.except.contains($0) }) else { return }
        let client = HostProbe.remote(forward.target.family)
        let entry = forward.entryClients?.contains { $0.contains(client) } == false ? nil : forward.entry
        var links: Set<String> = []
        for path in state.internetPaths where path.address.family == client.family && links.insert(path.link).inserted {
            let address = forward.address ?? path.address
            guard
                address == path.address
                    || state.addresses[path.link]?.contains(where: { $0.address == address }) == true
            else { continue }
            probes.append(
                HostProbe(
                    input: path.link, output: forward.link,
                    request: Self.request(forward.ipProtocol, from: client, to: address, port),
                    translated: Self.request(
                        forward.ipProtocol, from: client, to: entry ?? forward.target,
                        entry == nil ? forward.targetPort(of: port) : port)))
        }
    }

    static func request(_ ipProtocol: UInt8, from source: IPAddress, to destination: IPAddress, _ port: UInt16)
        -> ConnectionTuple
    {
        ConnectionTuple(
            source: source, destination: destination, sourcePort: HostProbe.clientPort, destinationPort: port,
            ipProtocol: ipProtocol)
    }

    mutating func addProbeRules() {
        for family in Transit.families {
            for field in ["saddr", "daddr"] {
                let match = "\(family.keyword) \(field) \(HostProbe.remote(family))"
                append("early", "\(match) jump probe_start")
                append("last", "ct original \(match) goto \(HostProbe.endChain)")
            }
            append("last", "\(family.keyword) daddr \(HostProbe.remote(family)) drop")
        }
        func has(_ priority: Int32) -> String {
            "meta priority \"\(String(priority >> 16, radix: 16)):\(priority & 0xffff)\""
        }
        append(
            "probe_start", "\(has(HostProbe.priority)) return",
            "\(has(HostProbe.tracedPriority)) meta nftrace set 1 return", "drop")
        // A firewall's ICMP error about a probe belongs to the same connection, but has no input interface.
        append(HostProbe.endChain, "iif != 0 meta nftrace set 1 drop", "drop")
    }
}
