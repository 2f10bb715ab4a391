// SPDX-License-Identifier: Apache-2.0
import Wire

/// The configuration of all tenants and operators at one revision. Copies are unaffected by later changes.
public struct Topology: Sendable, Equatable {
    /// Grows with each change; 0 is the empty topology.
    package var revision: UInt64 = 0
    package var bridges: [DevicePath: Bridge] = [:]
    package var routers: [DevicePath: Router] = [:]
    package var ports = PortTable()
    package var hosts: [String: Host] = [:]
    package var zones: [String: TunnelZone] = [:]
    package var chains = NamedTable<Chain>()
    package var portGroups = NamedTable<PortGroup>()
    package var addressGroups = NamedTable<AddressGroup>()
    package var securityGroups = NamedTable<SecurityGroup>()
    package var pools = PoolTable()
    package var vips = VIPTable()
    package var mirrors = NamedTable<Mirror>()
    package var settings: [String: TenantSettings] = [:]
    /// Objects of kinds that have no property of their own.
    var objects: [ObjectKind: NamedTable<TopologyObject>] = [:]

    /// Empty, except in the copy that an analysis works on.
    package var assumptions = AnalysisAssumptions()
    /// Empty, except in the copy that a change is planned from.
    package var leases = LeaseDirectory()

    package static let addressesPerPort = 64
    package static let routesPerRouter = 10_000

    /// The ``ObjectType/manager`` of objects that the cluster itself makes. No owner can have this name.
    package static let cluster = "the cluster"

    package init() {}

    /// Names of tenants that own something, in order.
    package var tenants: [String] {
        Set(ObjectKind.all.filter { $0.naming == .ofTenant }.flatMap { keys(of: $0) }.compactMap(\.tenant)).union(
            settings.keys
        ).sorted()
    }

    /// Ports of one device, sorted by name.
    package func ports(of device: DevicePath) -> [Port] {
        ports.ports(of: device).sorted { $0.path < $1.path }
    }

    /// The largest packet that fits all tunnels of a host, also to hosts that join later; `nil` if it has no tunnel address.
    package func overlayMTU(at host: String) -> Int? {
        hosts[host]?.tunnelAddresses.compactMap { zones[$0.key]?.overlayMTU(underlay: $0.value.family) }.min()
    }

    /// The tunnels between two hosts: one per shared zone, sorted by zone name.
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
