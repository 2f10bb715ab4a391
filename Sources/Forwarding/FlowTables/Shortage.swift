// SPDX-License-Identifier: Apache-2.0
import Wire

/// A limit that keeps a host from storing more flow state.
package struct Shortage: Hashable, Sendable {
    /// The quota or table that has no room.
    package enum Resource: Sendable, CaseIterable {
        /// Quotas that an operator has set.
        case tenantConnections, portConnections, tenantTranslations, portTranslations
        /// A host's tables.
        case connections, translations, conntrack, records, replicas
        case stations, leases, affinities, groups, routes, healths, names
        case sourcePorts, serverPorts, loans, flows
        /// Queues.
        case neighborQueries, heldPackets, dnsQueries, metadataRequests

        package var isQuota: Bool {
            [.tenantConnections, .portConnections, .tenantTranslations, .portTranslations].contains(self)
        }

        /// Completes a phrase such as "tenant acme has reached ...".
        package var limit: String {
            switch self {
            case .tenantConnections: "its quota `connections`"
            case .portConnections: "its quota `connectionsPerPort`"
            case .tenantTranslations: "its quota `natMappings`"
            case .portTranslations: "its quota `natMappingsPerPort`"
            case .connections: "its share of the host's full connection table"
            case .translations: "its share of the host's full NAT table"
            case .conntrack: "its share of the host's full conntrack table"
            case .records: "the limit of replicated connections"
            case .stations: "the limit of learned MACs and neighbors"
            case .leases: "the limit of DHCP leases"
            case .affinities: "the limit of clients with session persistence"
            case .groups: "the limit of multicast memberships"
            case .routes: "the limit of learned routes"
            case .healths: "the limit of health check results"
            case .names: "the limit of resolved names"
            case .sourcePorts: "the end of its SNAT ports"
            case .loans: "the limit of SNAT port groups on the fast path"
            case .flows: "its share of the host's flow table"
            case .neighborQueries: "the limit of unanswered ARP and neighbor queries"
            case .replicas: "the limit of slow-path connections from other hosts"
            case .serverPorts: "the end of the source ports toward one server"
            case .heldPackets: "the limit of packets that wait for connection state or a migrating port"
            case .dnsQueries: "the limit of unanswered DNS queries"
            case .metadataRequests: "the limit of unanswered metadata requests"
            }
        }
    }

    package var resource: Resource
    /// The tenant, port, device or pool that was refused.
    package var holder: Tag

    package init(_ resource: Resource, of holder: Tag) { (self.resource, self.holder) = (resource, holder) }
}
