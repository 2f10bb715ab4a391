// SPDX-License-Identifier: Apache-2.0
import Wire

extension Topology {
    /// Settings of a host's zones that are valid, but seldom meant. Hosts with the same trouble get the same text.
    package func tunnelWarnings(at host: String) -> [String] {
        (hosts[host]?.tunnelAddresses ?? [:]).sorted { $0.key < $1.key }.compactMap { name, address in
            guard let zone = zones[name] else { return nil }
            if zone.encrypts { return zone.narrowness(underlay: address.family) }
            let setting =
                name == "default" ? "encrypt: true" : "zones: { \(name): { encrypt: true, mtu: \(zone.underlayMTU) } }"
            return (address.family == .ipv6 ? "can't go over IPv6" : exposure(of: host, in: name)).map {
                "the tunnels of the zone \(name) aren't encrypted, and \($0): "
                    + "echo '{ \(setting), tenants: {} }' | selvage apply - --wait"
            }
        }
    }

    private func exposure(of host: String, in zone: String) -> String? {
        var found: String?
        for other in hosts.keys where other != host {
            let all = tunnels(from: host, to: other)
            guard let clear = all.first(where: { $0.zone.name == zone }) else { continue }
            if clear.local.isPublicIPv4 || clear.remote.isPublicIPv4 { return "use public addresses" }
            if all.contains(where: \.zone.encrypts) {
                found = "carry part of the traffic between hosts that also share an encrypted zone"
            }
        }
        return found
    }
}

extension TunnelZone {
    /// The smallest MTU of IPv6 (RFC 8200 section 5).
    private static let leastForIPv6 = 1280

    fileprivate func narrowness(underlay family: AddressFamily) -> String? {
        let room = overlayMTU(underlay: family)
        if room >= Self.leastForIPv6 { return nil }
        return "the encrypted zone \(name) leaves workloads an MTU of \(room), too small for IPv6: "
            + "it needs an mtu of \(underlayMTU / 4 * 4 + Self.leastForIPv6 - room)"
    }
}

extension IPAddress {
    /// Networks that the Internet doesn't route (RFC 6890).
    private static let unrouted = [
        "0.0.0.0/8", "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.0.0.0/24",
        "192.0.2.0/24", "192.168.0.0/16", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24", "224.0.0.0/3",
    ].compactMap { try? Prefix(parsing: $0) }

    fileprivate var isPublicIPv4: Bool { family == .ipv4 && !Self.unrouted.contains { $0.contains(self) } }
}
