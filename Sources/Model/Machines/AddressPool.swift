// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// The free addresses of a bridge. An address is claimed by storing a port with it: the log refuses the second of two claims.
package struct AddressPool {
    private let bridge: Bridge
    /// DHCP's ranges, with those that it has by default.
    private let leased: [DHCPRange]
    /// Leases outlast a change of those ranges.
    private let leases: LeaseDirectory
    /// The bridge's `assign` by family, sorted by address.
    private let assignable: [AddressFamily: [(range: DHCPRange, position: Int)]]
    private var taken: Set<IPAddress> = []
    /// Addresses of services, which not even a user may choose. The log compares only those of ports.
    private var reserved: Set<IPAddress> = []

    /// - Parameter own: a port whose addresses count as free.
    package init(of bridge: Bridge, in topology: Topology, except own: PortPath? = nil) {
        self.bridge = bridge
        leases = topology.leases
        let ranges = bridge.assignable.enumerated().map { (range: $1, position: $0) }
        assignable = Dictionary(grouping: ranges.sorted { $0.range.first < $1.range.first }, by: \.range.first.family)
        leased = topology.withOutsideDefaults(bridge).dhcp.flatMap(\.ranges)
        for port in topology.ports.ports(of: bridge.path) where port.path != own {
            let station = port.peer.flatMap { topology.ports[$0] } ?? port
            var used = station.addresses.map { $0.address }
            used += port.allowed.filter { $0.prefix.length == $0.prefix.family.width }.map { $0.prefix.address }
            if station.kind == .router, let router = topology.routers[station.path.device] {
                reserved.formUnion(router.translation.answered)
                for route in router.routes { if case .gateway(let gateway, _) = route.nextHop { used.append(gateway) } }
            }
            taken.formUnion(used)
        }
        for subnet in bridge.dhcp {
            let servers = [subnet.server, subnet.router, subnet.bootServer].compactMap { $0 } + subnet.nameServers
            taken.formUnion(servers)
            reserved.formUnion(subnet.hosts.map(\.address))
        }
        reserved.formUnion(bridge.names?.servers ?? [])
        taken.formUnion(reserved)
        taken.formUnion(bridge.declaredAddresses)
    }

    /// For planners that assign several addresses before they store any.
    package mutating func take(_ addresses: [InterfaceAddress]) { taken.formUnion(addresses.map(\.address)) }

    /// The wanted addresses, and for each other address family of the bridge a kept or a free one.
    package func addresses(for name: String, wanted: [IPAddress] = [], kept: [InterfaceAddress] = []) throws
        -> [InterfaceAddress]
    {
        if bridge.networks.isEmpty {
            throw MachineError(.invalid, bridge.path, "has no addresses to assign", "give the bridge a subnet")
        }
        var found = try wanted.map(interfaceAddress)
        for family in [AddressFamily.ipv4, .ipv6] where !wanted.contains(where: { $0.family == family }) {
            let networks = bridge.networks.filter { $0.family == family }
            if !networks.isEmpty {
                found.append(try kept.first { $0.address.family == family } ?? freeAddress(for: name, in: networks))
            }
        }
        return found.sorted { $0.address < $1.address }
    }

    /// Whether no port, declaration or service has an address.
    package func isFree(_ address: IPAddress) -> Bool { !taken.contains(address) }

    /// Adds the prefix length to an address that a user chose.
    package func interfaceAddress(_ address: IPAddress) throws -> InterfaceAddress {
        guard let network = bridge.networks.first(where: { $0.contains(address) }) else {
            let known = bridge.networks.map(\.description).joined(separator: ", ")
            throw MachineError(.invalid, address, "is not in any subnet of \(bridge.path)", "use one of \(known)")
        }
        if reserved.contains(address) || bridge.dhcp.flatMap(\.ranges).contains(where: { $0.contains(address) }) {
            throw MachineError(.inUse, address, "belongs to DHCP, DNS or a router of \(bridge.path)", "choose another")
        }
        return InterfaceAddress(address, length: network.length)
    }

    /// Searches from a place that follows from the name. So a restarted container gets its address back without a record of it,
    /// and hosts seldom compete for one address.
    package func freeAddress(for name: String, in networks: [Prefix]) throws -> InterfaceAddress {
        for network in networks {
            for range in ranges(in: network) where range.count > 0 {
                let start = Self.start(for: name, in: range)
                for step in 0..<range.count {
                    let address = range.first.advanced(by: (start + step) % range.count)
                    if !taken.contains(address), network.isHost(address),
                        !leased.contains(where: { $0.contains(address) }), leases.holder(address, bridge.path) == nil
                    {
                        return InterfaceAddress(address, length: network.length)
                    }
                }
            }
        }
        throw MachineError(
            .noFreeAddress, bridge.path,
            "has no free address in \(networks.map(\.description).joined(separator: ", "))",
            "enlarge assign or subnet, shrink the DHCP range, or delete ports")
    }

    private func ranges(in network: Prefix) -> [DHCPRange] {
        if let assignable = assignable[network.family] {
            let start = assignable.indices.partitionPoint { assignable[$0].range.first < network.address }
            return assignable[start...].prefix { network.contains($0.range.first) }.sorted { $0.position < $1.position }
                .map(\.range)
        }
        return Self.defaultRanges(in: network)
    }

    /// Whether an address is the first that a name is offered in its network, if the bridge has no `assign`.
    package static func isFirstChoice(_ own: InterfaceAddress, of name: String) -> Bool {
        defaultRanges(in: own.network).contains { $0.first.advanced(by: start(for: name, in: $0)) == own.address }
    }

    private static func start(for name: String, in range: DHCPRange) -> Int {
        Int(stableHash(name) % UInt64(range.count))
    }

    private static func defaultRanges(in network: Prefix) -> [DHCPRange] {
        // The first address is kept for a router.
        let size = 1 << min(network.family.width - network.length, 24)
        return size < 4 ? [] : [DHCPRange(network.address.advanced(by: 2), network.address.advanced(by: size - 1))]
    }
}

extension DHCPRange {
    package func contains(_ address: IPAddress) -> Bool {
        first.family == address.family && first <= address && address <= last
    }
}

extension Prefix {
    package var last: IPAddress {
        let (own, whole) = (prefixMask(length), prefixMask(family.width))
        return IPAddress(
            high: address.high | whole.high & ~own.high, low: address.low | whole.low & ~own.low, family: family)
    }

    /// Whether a machine in the network can have the address.
    package func isHost(_ other: IPAddress) -> Bool {
        contains(other) && other != address && (family == .ipv6 || other != last)
    }
}
