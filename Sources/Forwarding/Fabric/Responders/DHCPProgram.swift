// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// DHCP service of a bridge's IPv4 networks, compiled from its settings and the devices on it.
package final class DHCPProgram: Sendable {
    /// A router's port on the bridge.
    struct RouterPort {
        var addresses: [InterfaceAddress]
        var mac: MACAddress
        /// Index in the fabric.
        var index: Int32
        var relaysDHCPv6: Bool
    }

    /// A subnet with its server, pool and encoded options.
    package struct Network: Sendable {
        package var subnet: DHCPSubnet
        /// Source address of answers.
        package var server: IPv4Address
        package var serverMAC: MACAddress
        /// Whether the bridge answers ARP for ``server``, because no device has that address.
        var answersForServer: Bool
        package var pool: DHCPPool
        package var hosts: [MACAddress: DHCPHost]
        /// Options that all clients get.
        package var options: [UInt8: [UInt8]]
        /// Numbers of options without ``DHCPProgram/needed``, the most important first.
        package var order: [UInt8]

        /// Numbers of all options, the most important first. An answer may have no room for the last, so options that the
        /// client didn't request come behind those that it did (RFC 2132 section 9.8).
        package func order(wanted: [UInt8]) -> [UInt8] {
            DHCPProgram.needed + order.filter(wanted.contains) + order.filter { !wanted.contains($0) }
        }
    }

    /// Options that others never displace: those that every client needs, and those that have to be echoed (RFC 6842, 3046, 3011).
    private static let needed: [UInt8] = [
        DHCPMessage.Option.server, DHCPMessage.Option.lease, DHCPMessage.Option.mask, DHCPMessage.Option.client,
        DHCPMessage.Option.relay, DHCPMessage.Option.subnetSelection,
    ]

    package let networks: [Network]
    package let share: AddressShare

    init(_ bridge: Bridge, _ routers: [RouterPort], mtu: Int, hosts: [String], local: String) {
        share = AddressShare(of: local, among: hosts)
        let own = Port.derivedMAC(of: "dhcp \(bridge.path)")
        networks = bridge.dhcp.filter { $0.subnet.family == .ipv4 }.map { subnet in
            let near = routers.flatMap { port in port.addresses.map { (address: $0.address, mac: port.mac) } }
                .filter { subnet.subnet.contains($0.address) }
            let first = IPAddress(high: subnet.subnet.address.high &+ 1 << 32, low: 0, family: .ipv4)
            let router = subnet.router ?? near.first?.address
            let server = subnet.server ?? router ?? first
            // Addresses of routers, servers and configured machines aren't leased.
            let reserved = Set(
                near.map(\.address) + subnet.hosts.map(\.address) + [router, server].compactMap(\.self)
                    + (bridge.names?.servers ?? []) + bridge.declaredAddresses)
            let (options, order) = DHCPProgram.options(subnet, router: router?.v4, mtu: mtu)
            return Network(
                subnet: subnet, server: server.v4 ?? IPv4Address(bits: 0),
                serverMAC: near.first { $0.address == server }?.mac ?? own,
                // An address configured as the router's belongs to a router, even if the topology doesn't know that.
                answersForServer: subnet.server != nil && subnet.server != subnet.router,
                pool: DHCPPool(subnet.ranges, reserved: reserved),
                hosts: Dictionary(subnet.hosts.map { ($0.mac, $0) }, uniquingKeysWith: { first, _ in first }),
                options: options, order: order)
        }
    }

    private static func options(
        _ subnet: DHCPSubnet, router: IPv4Address?, mtu: Int
    ) -> ([UInt8: [UInt8]], [UInt8]) {
        typealias Option = DHCPMessage.Option
        var options: [UInt8: [UInt8]] = subnet.options
        options[Option.mask] = bytes(UInt32(prefixMask(subnet.subnet.length).high >> 32))
        if let router { options[Option.router] = bytes(router) }
        options[Option.nameServers] = subnet.nameServers.compactMap(\.v4).flatMap(bytes)
        options[Option.timeServers] = subnet.timeServers.compactMap(\.v4).flatMap(bytes)
        options[Option.domain] = subnet.domain.map { Array($0.utf8) } ?? []
        options[Option.search] = subnet.search.flatMap(DNSQuery.encoded(name:))
        let size = min(max(subnet.mtu ?? mtu, 576), 65_535)
        options[Option.mtu] = [UInt8(size >> 8), UInt8(size & 0xff)]
        options[Option.bootFile] = subnet.bootFile.map { Array($0.utf8) } ?? []
        if !subnet.routes.isEmpty {
            // Clients that support classless routes ignore the router option, so these have to include the default route (RFC 3442).
            var routes = subnet.routes
            if let router { routes.append(DHCPRoute(.all(.ipv4), via: IPAddress(router))) }
            options[Option.routes] = routes.flatMap { route -> [UInt8] in
                guard let gateway = route.gateway.v4, let destination = route.destination.address.v4 else { return [] }
                let significant = (route.destination.length + 7) / 8
                return [UInt8(route.destination.length)] + bytes(destination).prefix(significant) + bytes(gateway)
            }
        }
        let own = subnet.options.keys.sorted().filter { !needed.contains($0) && $0 != Option.vendorClass }
        // Renewal times come last, because clients use the same ones by default (RFC 2131 section 4.4.5).
        let order =
            [Option.router, Option.mtu, Option.nameServers, Option.routes, Option.vendorClass, Option.bootFile] + own
            + [
                Option.domain, Option.hostName, Option.search, Option.timeServers, Option.renewal, Option.rebinding,
            ]
        return (options, order)
    }

    package static func bytes(_ address: IPv4Address) -> [UInt8] { bytes(address.bits) }
    package static func bytes(_ number: UInt32) -> [UInt8] {
        [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: number >> UInt32($0)) }
    }
}
