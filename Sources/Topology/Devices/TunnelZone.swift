// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// The tunnel settings shared by a set of hosts.
package struct TunnelZone: Sendable, Equatable {
    /// The encapsulation.
    package enum Encapsulation: String, Sendable, CaseIterable {
        /// GRE with key, IP protocol 47.
        case gre
        case vxlan

        /// Default for new clusters. Founding writes it into the zone `default`, so changing it here affects no existing cluster.
        package static let ofNewClusters = vxlan
    }

    package var name: String
    package var encapsulation: Encapsulation
    /// MTU of the underlay, in bytes of layer 3.
    package var underlayMTU = 1500

    package init(name: String, encapsulation: Encapsulation) {
        self.name = name
        self.encapsulation = encapsulation
    }

    /// The guest MTU: the underlay MTU minus the outer IP, tunnel and inner Ethernet headers.
    package func overlayMTU(underlay family: AddressFamily) -> Int {
        let outer = family == .ipv4 ? 20 : 40
        return underlayMTU - outer - (encapsulation == .gre ? GRE.headerLength : 8 + VXLAN.headerLength) - 14
    }
}

extension TunnelZone: OperatorObject {
    package static let kind = ObjectKind(
        Self.self, code: 5, "zone", .plain, layout: .mapWithDefault, rank: 1, table: .init(\.zones, by: \.name))
    package static let fields: [Field] = [
        Field("tunnel", \.encapsulation, .choice, "Tunnel protocol").always().usually(
            "unchanged; for a new zone that of `default`"),
        Field("mtu", \.underlayMTU, .number(1280...65_535), "MTU of the network between the hosts")
            .written { $1 == .api || $0.name != "default" || $0.underlayMTU != 1500 },
    ]

    package init(name: String) { self.init(name: name, encapsulation: .ofNewClusters) }

    package mutating func inherit(from topology: Topology, _ given: Value, _ dialect: Dialect) {
        if let known = topology.zones[name] ?? topology.zones["default"] { encapsulation = known.encapsulation }
    }
}
