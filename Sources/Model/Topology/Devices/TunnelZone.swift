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

    /// The packets that a tunnel consists of.
    package enum Carrier: String, Sendable {
        case gre
        case vxlan
        /// Encrypted, with VXLAN inside whatever the zone's encapsulation.
        case esp
    }

    /// The steps between clear and encrypted. Hosts at neighboring steps understand each other, so the cluster takes one
    /// step at a time, when all hosts have taken the last.
    package enum EncryptionStep: String, Sendable, CaseIterable {
        case off
        /// Hosts have both tunnels, and send by the clear one.
        case accepting
        /// Hosts have both tunnels, and send by the encrypted one.
        case sending
        case on
    }

    package var name: String
    package var encapsulation: Encapsulation
    /// MTU of the underlay, in bytes of layer 3.
    package var underlayMTU = TunnelZone.defaultMTU
    package static let defaultMTU = 1500
    package static let validMTUs = 1280...65_535
    /// The UDP port of VXLAN. All zones use that of the zone `default`.
    package var port = VXLAN.port
    /// The operator's wish, and how far the cluster has followed it.
    package var encrypts = false
    package var step = EncryptionStep.off

    package init(name: String, encapsulation: Encapsulation) {
        self.name = name
        self.encapsulation = encapsulation
    }

    /// The guest MTU: the underlay MTU minus the outer IP, tunnel and inner Ethernet headers.
    package func overlayMTU(underlay family: AddressFamily) -> Int {
        let outer = family == .ipv4 ? 20 : 40
        if encrypts || carrier == .esp { return ESP.room(in: underlayMTU - outer - 8) - VXLAN.headerLength - 14 }
        return underlayMTU - outer - (encapsulation == .gre ? GRE.headerLength : 8 + VXLAN.headerLength) - 14
    }

    /// The carrier of machines' packets.
    package var carrier: Carrier { step == .sending || step == .on ? .esp : clearCarrier }

    /// The carriers that hosts accept and probe.
    package var carriers: [Carrier] { (step == .on ? [] : [clearCarrier]) + (step == .off ? [] : [.esp]) }

    private var clearCarrier: Carrier { encapsulation == .gre ? .gre : .vxlan }

    /// The zone one step closer to the operator's wish; `nil` if it is there.
    package var afterNextStep: TunnelZone? {
        let steps: [EncryptionStep] = encrypts ? EncryptionStep.allCases : EncryptionStep.allCases.reversed()
        guard let next = steps.drop(while: { $0 != step }).dropFirst().first else { return nil }
        var zone = self
        zone.step = next
        return zone
    }

    /// Skips all steps, for a zone that has no clear tunnels to keep working.
    package mutating func encryptAtOnce() {
        encrypts = true
        step = .on
    }
}

extension TunnelZone: OperatorObject {
    package static let kind = ObjectKind(
        Self.self, code: 5, "zone", .plain, layout: .mapWithDefault, rank: 1, table: .init(\.zones, by: \.name))
    package static let fields: [Field] = [
        Field("tunnel", \.encapsulation, .choice, "Tunnel protocol").always().usually(
            "unchanged; a new zone inherits from `default`"),
        Field("mtu", \.underlayMTU, .number(validMTUs), "MTU of the underlay network")
            .written { $1 == .api || $0.name != "default" || $0.underlayMTU != defaultMTU },
        Field(
            "vxlanPort", \.port, .number(1024...65_535),
            "UDP port of all unencrypted VXLAN tunnels. A change interrupts them until all hosts have it"
        ).since(15).usually("unchanged; 4789 in a new cluster"),
        Field("encrypt", \.encrypts, .flag, "Encrypt the tunnels").since(7).usually(
            "unchanged; a new zone inherits from `default`"),
        Field("encryption", \.step, .choice, "Current stage of the encryption rollout; ignored in requests").since(7)
            .only(in: .api).unplanned(),
    ]

    package init(name: String) { self.init(name: name, encapsulation: .ofNewClusters) }

    package mutating func inherit(from topology: Topology, _ given: Value, _ dialect: Dialect) {
        guard let known = topology.zones[name] ?? topology.zones["default"] else { return }
        encapsulation = known.encapsulation
        encrypts = known.encrypts
        if known.name == name { port = known.port }
    }

    package func check(in topology: Topology, _ found: inout [Problem]) {
        if name != "default", port != VXLAN.port {
            found.add(key, "has a vxlanPort, but all zones share one", remedy: "set it outside of zones")
        }
    }

    package mutating func restoreOwnedFields(from topology: Topology) {
        step = topology.zones[name]?.step ?? (encrypts ? .on : .off)
    }
}

extension Topology {
    /// See ``TunnelZone/port``.
    package var tunnelPort: UInt16 { zones["default"]?.port ?? VXLAN.port }
}
