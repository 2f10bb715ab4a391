// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A named set of ports for rules. Ports declare membership in ``Port/groups``.
package struct PortGroup: Sendable, Equatable {
    /// Unique among the tenant's port groups.
    package var path: DevicePath
    package var ownership = Ownership()
    /// Whether replies may arrive on any port of the group. Connection state is replicated to all their hosts before
    /// the first packet is forwarded.
    package var isStateful = false

    package init(path: DevicePath) { self.path = path }
}

/// Addresses that rules name together: thousands cost no more than one.
package struct AddressGroup: Sendable, Equatable {
    /// Unique among the tenant's address groups.
    package var path: DevicePath
    package var ownership = Ownership()
    /// The addresses, IPv4 and IPv6.
    package var members: Set<Prefix> = []

    package static let membersPerGroup = 65_536
    /// In a manifest, this word in place of the addresses declares the group and leaves its addresses as they are.
    package static let keepWord = "keep"

    package init(path: DevicePath) { self.path = path }
}

extension PortGroup: TenantObject, OwnableObject {
    package static let kind = ObjectKind(Self.self, code: 7, "port-group", layout: .list, table: .init(\.portGroups))
    package static let columns = [Column("stateful")]
    package static let fields = settings + ownershipFields
    private static let settings: [Field] = [
        Field("stateful", \.isStateful, .flag, "Replies may return through any port of the group").always(in: .api)
    ]
}

extension AddressGroup: TenantObject, OwnableObject {
    package static let kind = ObjectKind(Self.self, code: 8, "address-group", rank: 6, table: .init(\.addressGroups))
    package static let spelling = Spelling(body: "addresses")
    package static let columns = [Column(counting: "addresses", title: "MEMBERS"), Column("addresses", most: 4)]
    package static let fields = settings + ownershipFields
    private static let settings: [Field] = [
        Field(
            "addresses", \.members, .set(.addressOrNetwork),
            "Addresses and networks in the group; 65,536 at most. In a manifest, `keep` leaves them as they are"
        )
        .always().itemized {
            $0.members.sorted().map(\.description)
        }
    ]

    package func check(in topology: Topology, _ found: inout [Problem]) { topology.check(self, &found) }
}
