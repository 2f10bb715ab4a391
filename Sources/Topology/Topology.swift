// SPDX-License-Identifier: Apache-2.0
import Wire

/// Everything that tenants and operators have drawn, at one revision. A value: whoever holds one sees it unchanged.
public struct Topology: Sendable, Equatable {
    /// Grows with each change; 0 is the empty topology.
    package var revision: UInt64 = 0
    package var bridges: [DevicePath: Bridge] = [:]
    package var routers: [DevicePath: Router] = [:]
    /// Ports of all devices by name.
    package var ports = PortTable()
    package var hosts: [String: Host] = [:]
    /// Tunnel zones by name.
    package var zones: [String: TunnelZone] = [:]
    /// Chains of rules by name.
    package var chains = NamedTable<Chain>()
    /// Groups of ports by name.
    package var portGroups = NamedTable<PortGroup>()
    /// Groups of addresses by name.
    package var addressGroups = NamedTable<AddressGroup>()
    /// Groups of ports with what their machines may send and get, by name.
    package var securityGroups = NamedTable<SecurityGroup>()
    /// Pools of servers, by name.
    package var pools = NamedTable<Pool>()
    package var mirrors = NamedTable<Mirror>()
    /// What operators set for tenants, by name.
    package var settings: [String: TenantSettings] = [:]
    /// Objects of kinds that have no property of their own.
    var objects: [ObjectKind: NamedTable<TopologyObject>] = [:]

    /// Addresses of one port, at most.
    package static let addressesPerPort = 64
    /// Static routes of one router, at most.
    package static let routesPerRouter = 10_000

    package init() {}

    /// Names of tenants that own something, in order.
    package var tenants: [String] {
        Set(ObjectKind.all.filter { $0.naming == .ofTenant }.flatMap { keys(of: $0) }.compactMap(\.tenant)).union(
            settings.keys
        ).sorted()
    }

    /// Ports of one device, in order of name.
    package func ports(of device: DevicePath) -> [Port] {
        ports.ports(of: device).sorted { $0.path < $1.path }
    }

    /// The ways from a host to another one: each zone that both are in is one, in order of the zones' names.
    package func tunnels(from local: String, to remote: String) -> [(
        zone: TunnelZone, local: IPAddress, remote: IPAddress
    )] {
        guard let here = hosts[local], let there = hosts[remote] else { return [] }
        return here.tunnelAddresses.keys.sorted().compactMap { name in
            guard let zone = zones[name], let mine = here.tunnelAddresses[name],
                let theirs = there.tunnelAddresses[name], mine.family == theirs.family
            else { return nil }
            return (zone, mine, theirs)
        }
    }
}
