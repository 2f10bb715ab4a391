// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// A host's own connection to a bridge: a veth pair with one end bound to a port, and the host's addresses on the other.
package struct HostLeg: Sendable {
    package static let owner = "attach"
    package static let prefix = "sel-leg"
    package static let table = "inet selvage_legs"
    package let boundInterface: String
    package let interface: String

    package init(_ bridge: DevicePath) {
        boundInterface = Self.prefix + shortHash(bridge.description, 8)
        // Names of sysctls have no dots.
        interface = "\(String(bridge.name.filter { $0 != "." }.prefix(8)))-\(shortHash(bridge.description, 6))"
    }

    /// `nil` if the port isn't a leg.
    package init?(_ port: Port) {
        guard port.owner == Self.owner else { return nil }
        self.init(port.path.device)
        if port.interface != boundInterface { return nil }
    }

    /// The content of ``table`` for a host's ports, in the syntax of nft(8); `nil` without legs.
    ///
    /// Machines reach the leg's own addresses, and nothing else of the host or behind it. Above all they can't send tunnel packets,
    /// which would enter any tenant's network.
    package static func rules(for ports: [Port]) -> String? {
        var (raw, input, forward, publish, masquerade): ([String], [String], [String], [String], [String]) = (
            [], [], [], [], []
        )
        let tunnels = Set(ports.compactMap { $0.vxlan?.port } + [VXLAN.port]).sorted().map { "\($0)" }.joined(
            separator: ", ")
        for own in ports {
            guard let leg = HostLeg(own) else { continue }
            let (from, to) = ("iifname \"\(leg.interface)\"", "oifname \"\(leg.interface)\"")
            // `route_localnet` is on, for ports that are published on 127.0.0.1.
            raw += ["\(from) ip saddr 127.0.0.0/8 drop", "\(from) ip daddr 127.0.0.0/8 drop"]
            input += [
                "\(from) meta l4proto 47 drop", "\(from) udp dport { \(tunnels) } drop",
                "\(from) ct direction reply accept",
                "\(from) icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept",
            ]
            input += own.addresses.map { "\(from) \($0.address.keyword) daddr \($0.address) accept" } + ["\(from) drop"]
            forward += [
                "\(from) ct status dnat ct direction reply accept", "\(from) drop", "\(to) ct status dnat accept",
                "\(to) drop",
            ]
            masquerade.append("\(to) ct status dnat masquerade")
            publish += ports.filter { $0.path.device == own.path.device }.flatMap { translations(to: $0, by: own) }
        }
        if input.isEmpty { return nil }
        let local = ["fib daddr type local jump published"]
        let chains = [
            ("published", "", ["ip6 daddr ::1 return"] + publish),
            ("early", "filter hook prerouting priority -300", raw),
            ("input", "filter hook input priority 0", input), ("forward", "filter hook forward priority 0", forward),
            ("prerouting", "nat hook prerouting priority -100", local),
            ("output", "nat hook output priority -100", local),
            ("postrouting", "nat hook postrouting priority 100", masquerade),
        ]
        return chains.map { name, hook, rules in
            "chain \(name) {\n\(hook.isEmpty ? "" : "type \(hook)\n")\(rules.joined(separator: "\n"))\n}\n"
        }.joined()
    }

    private static func translations(to port: Port, by leg: Port) -> [String] {
        // Tenants may change addresses, and the host routes others than these elsewhere.
        let targets = port.addresses.map(\.address).filter { target in
            leg.addresses.contains { $0.network.contains(target) }
        }
        return port.published.flatMap { item in
            targets.filter { item.address?.family ?? $0.family == $0.family }.map { target in
                let match =
                    item.address.flatMap { $0.isUnspecified ? nil : "\($0.keyword) daddr \($0)" }
                    ?? "meta nfproto \(target.family)"
                let machine = target.family == .ipv4 ? "\(target)" : "[\(target)]"
                return
                    "\(match) \(item.transport) dport \(item.port) dnat \(target.keyword) to \(machine):\(item.target)"
            }
        }
    }
}

extension Port {
    package var concernsLegs: Bool { owner == HostLeg.owner || !published.isEmpty || vxlan != nil }
}

extension IPAddress {
    fileprivate var keyword: String { family == .ipv4 ? "ip" : "ip6" }
}
