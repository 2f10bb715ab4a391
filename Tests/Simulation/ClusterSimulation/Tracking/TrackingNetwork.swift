// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Topology
import Wire

/// The topology of a ``TrackingWorld``.
///
/// Two tenants have the same addresses. Each has two bridges of workloads in a security group, and a router with two VIPs, floating
/// IPs and published ports. The router of `t` also has a stateful chain. The first bridge has a `decoy` without a group, which has
/// the address of a workload of the second. A `visitor` without a group is outside the floating IPs.
///
/// A second router, `front`, has an uplink, a workload `remote`, and SNAT toward one server behind the uplink. It translates a third
/// VIP to the first, so that rows own its connections to both. In tenant `s`, a rule logs the connections to the second VIP.
enum TrackingNetwork {
    static let tenants = ["s", "t"]
    static let members = ["m12", "m21", "m22"]
    /// Workloads with a floating IP, by its last number.
    static let floating = [50: "m22", 51: "m13"]

    static func address(_ network: Int, _ number: Int, _ family: AddressFamily) -> IPAddress {
        guard let address = IPAddress(family == .ipv4 ? "10.0.\(network).\(number)" : "fd00:\(network)::\(number)")
        else { preconditionFailure("no address") }
        return address
    }

    /// The networks behind the uplink and between the routers.
    static let (uplink, transit) = (6, 5)
    /// The last number of the server to which SNAT applies.
    static let publicServer = 80

    static func announcedVIPs(of tenant: String) -> [Int] { tenant == "s" ? [1, 2] : [3, 4] }

    /// The hosts' port for port 80 of the pool. The next one is for port 81.
    static func publishedPort(of tenant: String) -> UInt16 { tenant == "s" ? 80 : 8080 }

    /// The network of hosts behind all uplinks, and that of announced VIPs.
    static let (internet, announced) = (77, 8)
    /// The uplinks' networks. No route leads out by the third.
    static let uplinks = ["uplink": uplink, "uplink2": 7, "uplink3": 10]

    /// - Parameter hasEdges: adds announced VIPs, a second uplink with ECMP, and a third one.
    static func topology(open: UInt16, hasEdges: Bool = false) -> Topology {
        let hosts = (1...3).map { "h\($0): { address: 192.0.2.\($0) }" }
        var topology: Topology
        do {
            topology = try draw(
                "{ tunnel: gre, hosts: { \(list(hosts)) }, tenants: { \(list(tenants.map { tenant($0, open: open, hasEdges: hasEdges) })) } }"
            )
        } catch { preconditionFailure("\(error)") }
        // Keys as a cluster assigns them.
        for (key, path) in zip(UInt32(100)..., topology.ports.keys.sorted()) { topology.ports[path]?.tunnelKey = key }
        for (key, path) in zip(UInt32(20)..., topology.bridges.keys.sorted()) { topology.bridges[path]?.floodKey = key }
        for (key, path) in zip(UInt32(40)..., topology.routers.keys.sorted()) {
            topology.routers[path]?.outsideKey = key
        }
        TunnelKeys.assign(&topology)
        return topology
    }

    private static func list(_ items: [String]) -> String { items.joined(separator: ", ") }

    private static func tenant(_ name: String, open: UInt16, hasEdges: Bool) -> String {
        func addresses(_ network: Int, _ number: Int) -> String {
            "[\(address(network, number, .ipv4))/24, '\(address(network, number, .ipv6))/64']"
        }
        func port(_ own: String, _ network: Int, _ number: Int) -> String {
            let group = own.hasPrefix("m") ? ", security: g" : ""
            return
                "\(own): { host: h\(number), interface: tap\(name)\(own), address: \(addresses(network, 10 + number))\(group) }"
        }
        func ports(_ network: Int) -> String { list((1...3).map { port("m\(network)\($0)", network, $0) }) }
        func both(_ fields: String) -> String { "{ protocol: tcp, \(fields) }, { protocol: udp, \(fields) }" }
        func own(_ workload: String, _ family: AddressFamily) -> String {
            let digits = workload.compactMap(\.wholeNumberValue)
            return "'\(address(digits[0], 10 + digits[1], family))'"
        }
        let (families, first) = (Transit.families, publishedPort(of: name))
        let vips = families.flatMap { family in
            [1, 2].map { both("address: '\(address(9, $0, family))', port: 80-81, pool: p") }
        }
        let floats = families.flatMap { family in
            floating.sorted(by: <).map { "'\(address(3, $0, family))': \(own($1, family))" }
        }
        func routes(_ networks: [Int], via number: Int, in link: Int = transit) -> String {
            list(
                families.flatMap { family in
                    networks.map {
                        "{ to: '\(address($0, 0, family))/\(family == .ipv4 ? 24 : 64)', via: '\(address(link, number, family))' }"
                    }
                })
        }
        let logs = families.map { "{ destination: '\(address(9, 2, $0))', action: log }" }
        let nat = families.flatMap { family in
            [
                both(
                    "destination: '\(address(9, 3, family))', destinationPort: 80-81, action: 'dnat \(address(9, 1, family))'"
                )
            ]
                + [uplink, internet].map {
                    "{ destination: '\(address($0, publicServer, family))', action: masquerade }"
                }
        }
        let shared = list(
            families.flatMap { family in announcedVIPs(of: name).map { "'\(address(announced, $0, family))'" } })
        let objects = ["tcp", "udp"].flatMap { kind in
            [80, 81].map {
                "\(kind)\($0): { router: r, address: [\(shared)], protocol: \(kind), port: \($0), pool: p, publish: true, announce: true }"
            }
        }
        let second = [2, 3].map {
            ", uplink\($0): { host: h\($0 - 1), interface: eth\(name)\($0), address: \(addresses(uplinks["uplink\($0)"] ?? 0, 1)) }"
        }.joined()
        let equalRoutes = [uplink, uplinks["uplink2"] ?? 0].map { routes([internet], via: 99, in: $0) }
        return """
            \(name): { vips: { \(list(hasEdges ? objects : [])) }, securityGroups: { g: { in: [\(both("port: \(open)"))] } }, \
            chains: { c: [{ state: [established, related], action: accept }, \(both("destinationPort: 80-81, action: accept")), { action: drop }], \
            logged: [\(list(logs))] }, \
            pools: { p: { members: [\(list(families.flatMap { family in members.map { own($0, family) } }))] } }, \
            bridges: { b1: { ports: { \(ports(1)), \(port("decoy", 2, 3)) } }, b2: { ports: { \(ports(2)) } }, \
            b3: { ports: { \(port("visitor", 3, 1)) } }, b4: { ports: { \(port("remote", 4, 2)) } }, b5: {} }, \
            routers: { r: { links: [\(list([1, 2, 3, transit].map { "{ bridge: b\($0), address: \(addresses($0, 1)) }" }))], \
            inbound: \(name == "t" ? "c" : "logged"), routes: [\(routes([4, uplink] + (hasEdges ? [internet] : []), via: 2))], \
            vips: [\(list(vips))], floating: { \(list(floats)) }, \
            outside: hosts, publish: [\(both("port: \(first)-\(first + 1), target: 80, pool: p"))] }, \
            front: { links: [{ bridge: b4, address: \(addresses(4, 1)) }, { bridge: b5, address: \(addresses(transit, 2)) }], \
            ports: { uplink: { host: h3, interface: eth\(name), address: \(addresses(uplink, 1)) }\(hasEdges ? second : "") }, \
            routes: [\(list([routes([1, 2, 9], via: 1)] + (hasEdges ? equalRoutes : [])))], nat: [\(list(nat))] } } }
            """
    }
}
