// SPDX-License-Identifier: Apache-2.0
import Wire

/// What an analysis knows or assumes beyond the stored objects.
package struct AnalysisAssumptions: Sendable, Equatable {
    /// Addresses that were added to ports because DHCP leases them. Rules for sent packets don't count them as group members.
    package var leased: [PortPath: Set<IPAddress>] = [:]
    /// For ports that have no lease yet: the ranges that their addresses were picked from.
    package var awaited: [PortPath: [DHCPRange]] = [:]
    /// The addresses of hosts, besides those of their tunnels.
    package var hostAddresses: [String: Set<IPAddress>] = [:]
    /// By tenant, for a model that lacks the objects which ``Topology/networksClosedToDomains(of:)`` reads.
    package var closedToDomains: [String: Set<Prefix>] = [:]

    /// Whether a port has leases and no configured address. Its guard then accepts any address.
    package func hasOnlyLeases(_ port: Port) -> Bool { leased[port.path]?.count == port.addresses.count }
}
