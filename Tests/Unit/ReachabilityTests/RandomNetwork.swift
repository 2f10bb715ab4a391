// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Topology
import Wire

/// Three bridges behind two routers, with a port to the outside, and random rules about few addresses and ports.
struct RandomNetwork {
    private var random: SeededRandom
    private let family: AddressFamily
    /// Only without NAT do the servers of VIP objects share classes with other machines.
    private let hasNAT: Bool
    private var parts: [String] = []

    private static let bridges = 1...3
    private static let machines = 11...13

    init(seed: UInt64) {
        random = SeededRandom(seed: seed)
        family = seed % 3 == 0 ? .ipv6 : .ipv4
        hasNAT = seed % 4 != 1
        parts = makeParts()
    }

    /// Network 9 is outside, and has the translated addresses.
    private func address(_ network: Int, _ host: Int) -> String {
        family == .ipv4 ? "10.0.\(network).\(host)" : "fd00:\(network)::\(host)"
    }
    private func prefix(_ network: Int, _ host: Int = 0) -> String {
        "'\(address(network, host))/\(family == .ipv4 ? 24 : 64)'"
    }
    var strangers: [IPAddress] { [address(9, 99), address(77, 1), address(78, 1)].compactMap { IPAddress($0) } }
    var destinations: [IPAddress] {
        (Self.bridges.flatMap { bridge in Self.machines.map { address(bridge, $0) } } + (20...22).map { address(9, $0) })
            .compactMap { IPAddress($0) } + strangers + vips
    }
    /// The addresses of VIP objects.
    var vips: [IPAddress] { (5...7).compactMap { IPAddress(address(77, $0)) } }

    private mutating func pick<Item>(_ items: [Item]) -> Item { items[Int.random(in: items.indices, using: &random)] }
    private mutating func sometimes(_ text: String, oneIn count: Int = 2) -> String {
        pick(Array(0..<count)) == 0 ? text : ""
    }
    private mutating func nat(_ text: String) -> String { hasNAT ? sometimes(text) : "" }
    private mutating func machine() -> String { address(pick(Array(Self.bridges)), pick(Array(Self.machines))) }
    private mutating func network() -> String {
        pick([
            "'\(machine())'", prefix(pick([1, 2, 3, 9, 77])), "'\(address(pick([1, 2, 3]), 12))/\(family.width - 1)'",
        ])
    }
    private mutating func ports() -> String { pick(["80", "81", "80-82", "82-1000", "[79, 83]"]) }
    private mutating func some(_ item: (inout Self) -> String) -> String {
        "[" + (0..<pick([0, 1, 2, 3])).map { _ in "{ \(item(&self)) }" }.joined(separator: ", ") + "]"
    }

    private mutating func groupRule() -> String {
        pick([
            "", "protocol: \(family == .ipv4 ? "icmp" : "icmpv6"), ", "protocol: 47, ",
            "protocol: tcp, port: \(ports()), ", "protocol: udp, port: \(ports()), ",
        ])
            + pick(["", "group: \(pick(["g", "h"]))", "addressGroup: some", "network: \(network())"])
    }

    /// - Parameter side: rules about source ports multiply the probes, so the widely used egress chain has none.
    private mutating func chainRule(udp side: String = "source") -> String {
        pick([
            "", "protocol: 47, ", "protocol: tcp, destinationPort: \(ports()), ",
            "protocol: udp, \(side)Port: \(ports()), ", "state: new, ", "state: established, ",
        ])
            + pick([
                "", "source: \(network()), ", "destination: \(network()), ", "sourceGroup: some, ", "inPort: b1/m12, ",
                "sender: \(pick(["same-host", "same-port"])), ",
            ]) + "action: \(pick(["accept", "drop"]))"
    }

    private mutating func filters(oneIn count: Int) -> String {
        sometimes("\(pick(["inbound", "outbound"])): \(pick(["c", "d"])), ", oneIn: count)
    }

    private mutating func bridge(_ number: Int) -> String {
        let usual = pick(["", "security: g, ", "security: h, "]) + sometimes("egress: e, ", oneIn: 3)
        let ports = Self.machines.map { host in
            let security = pick([usual, usual, usual, "", "security: [g, h], "])
            return
                "m\(host): { \(security)\(filters(oneIn: 12))host: h1, interface: tap\(number)\(host), address: \(prefix(number, host)) }"
        }
        return
            "b\(number): { \(filters(oneIn: 6))subnet: \(prefix(number)), ports: { \(ports.joined(separator: ", ")) } },"
    }

    private mutating func vip(_ number: Int) -> String {
        let clients = sometimes(", clients: \(network())", oneIn: 4)
        return
            "v\(number): { router: \(pick(["edge", "edge", "far"])), address: '\(vips[number])', port: \(pick([80, 82])), pool: \(pick(["p", "q", "q"]))\(clients) }, "
    }

    private mutating func makeParts() -> [String] {
        let everywhere = "'\(Prefix.all(family))'"
        let target = machine()
        return [
            "securityGroups: { g: { in: \(some { $0.groupRule() }) }, h: { in: \(some { $0.groupRule() }), out: \(some { $0.groupRule() }) } },",
            "addressGroups: { some: [\(network()), \(network())] },",
            "chains: { c: \(some { $0.chainRule() }), d: \(some { $0.chainRule() }), e: \(some { $0.chainRule(udp: "destination") }) },",
            "\(VIP.kind.section): { " + vips.indices.map { sometimes(vip($0)) }.joined() + "},",
            "pools: { q: { members: [{ address: '\(machine())', port: 83 }, { address: '\(pick([machine(), machine(), address(78, 1)]))' }] },",
            "p: { members: [{ address: '\(machine())', port: 81 }, { address: '\(machine())' }] } }, bridges: {",
            bridge(1), bridge(2), bridge(3),
            "}, routers: { far: { \(filters(oneIn: 3))links: [{ bridge: b3 }], routes: [{ to: \(pick([everywhere, everywhere, prefix(1)])), via: '\(address(8, 1))' }] },",
            "edge: { \(filters(oneIn: 2))links: [{ bridge: b1 }, { bridge: b2 }, { router: far, address: \(prefix(8, 1)), peer: \(prefix(8, 2)) }],",
            "ports: { up: { host: h1, interface: eth1, address: \(prefix(9, 1)) } },",
            "routes: [{ to: \(prefix(3)), via: '\(address(8, 2))' }, { to: \(pick([everywhere, prefix(77)])), via: '\(address(9, 99))' }],",
            nat("floating: { '\(address(9, 20))': '\(machine())' },"),
            nat("vips: [{ address: '\(address(9, 21))', port: \(ports()), pool: p }],"),
            "nat: ["
                + nat(
                    "{ destination: '\(address(9, 22))', protocol: tcp, destinationPort: 79-81, action: 'dnat \(target) port \(pick(["80", "81-83"]))' }, "
                )
                + nat("{ source: \(network()), action: masquerade }") + "] } }",
        ]
    }

    mutating func change() {
        let place = pick(Array(parts.indices))
        parts[place] = makeParts()[place]
    }

    var manifest: String {
        "{ hosts: { h1: { address: 192.0.2.1 } }, tenants: { t: {\n\(parts.joined(separator: "\n")) } } }"
    }
}
