// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// DHCPv6 service of a bridge's IPv6 networks.
package final class DHCPv6Program: Sendable {
    /// A subnet with its pool and encoded options.
    package struct Network: Sendable {
        package var subnet: DHCPSubnet
        /// MAC of the network's router, or the bridge's own.
        package var serverMAC: MACAddress
        package var pool: DHCPPool
        package var hosts: [MACAddress: DHCPHost]
        /// Options that all clients get.
        package var options: [UInt16: [UInt8]]
    }

    package let networks: [Network]
    package let share: AddressShare
    /// The server's DUID, the same on every host: all hosts are one server (RFC 8415 section 11.4).
    package let identifier: [UInt8]

    init(_ bridge: Bridge, _ routers: [DHCPProgram.RouterPort], hosts: [String], local: String) {
        share = AddressShare(of: local, among: hosts)
        let own = Port.derivedMAC(of: "dhcp \(bridge.path)")
        identifier = DHCPv6Message.identifier(own)
        networks = bridge.dhcp.filter { $0.subnet.family == .ipv6 }.map { subnet in
            let near = routers.flatMap { port in port.addresses.map { (address: $0.address, mac: port.mac) } }
                .filter { subnet.subnet.contains($0.address) }
            var reserved = Set(near.map(\.address) + subnet.hosts.map(\.address) + bridge.declaredAddresses)
            // The routers' anycast address (RFC 4291 section 2.6.1).
            reserved.insert(subnet.subnet.address)
            // Addresses of the bridge's name servers aren't leased.
            reserved.formUnion(bridge.names?.servers ?? [])
            return Network(
                subnet: subnet, serverMAC: near.first?.mac ?? own,
                pool: DHCPPool(subnet.ranges, reserved: reserved),
                hosts: Dictionary(subnet.hosts.map { ($0.mac, $0) }, uniquingKeysWith: { first, _ in first }),
                options: DHCPv6Program.options(subnet))
        }
    }

    private static func options(_ subnet: DHCPSubnet) -> [UInt16: [UInt8]] {
        typealias Option = DHCPv6Message.Option
        var options: [UInt16: [UInt8]] = [:]
        for (code, value) in subnet.options { options[UInt16(code)] = value }
        func addresses(_ list: [IPAddress]) -> [UInt8] {
            var out: [UInt8] = []
            for one in list {
                out.append(network: one.high)
                out.append(network: one.low)
            }
            return out
        }
        options[Option.nameServers] = addresses(subnet.nameServers)
        options[Option.timeServers] = addresses(subnet.timeServers)
        // There is no option for the client's domain. It becomes the first search domain, which clients try first.
        var search = subnet.search
        if let domain = subnet.domain, !search.contains(domain) { search.insert(domain, at: 0) }
        options[Option.search] = search.flatMap(DNSQuery.encoded(name:))
        options[Option.bootFile] = subnet.bootFile.map { Array($0.utf8) } ?? []
        return options.filter { !$0.value.isEmpty }
    }

    /// Time after which clients that need no address ask again, seconds.
    package static let refresh: UInt32 = 3600
}

/// Router advertisements announce whether machines should use DHCPv6 (RFC 4861 section 4.2).
extension DHCPSubnet {
    /// Flags "managed" (0x80) and "other" (0x40).
    var advertisedFlags: UInt32 { isStateless ? 0x40 : 0xc0 }
}
