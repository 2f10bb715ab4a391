// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Configuration of an uplink's daemon, derived from the topology.
package struct UplinkPlan: Sendable, Equatable {
    package var path: PortPath
    /// MAC of the uplink, which the daemon's interface has, too.
    package var mac: MACAddress
    package var addresses: [InterfaceAddress]
    /// Physical interface. The daemon's interface has the same MTU.
    package var interface: String
    /// BGP settings of the router; `nil` if only the operator's own configuration applies.
    package var speaker: BGPSpeaker?
    package var uplink: Uplink
    /// Address families with a single peer and no other route to the outside.
    package var singlePeerFamilies: Set<AddressFamily>
    /// Whether the plan was made by ``lastResort(behind:)``.
    package internal(set) var isLastResort = false

    /// Derives the plan of a port on this host; `nil` if it has no daemon.
    package init?(_ port: Port, _ topology: Topology) {
        guard let uplink = port.uplink, port.isEnabled, case .exterior(_, let interface) = port.attachment,
            let router = topology.routers[port.path.device], router.isEnabled
        else { return nil }
        path = port.path
        mac = port.mac
        addresses = port.addresses
        self.interface = interface
        speaker = router.bgp
        self.uplink = uplink
        singlePeerFamilies = Self.singlePeerFamilies(router, topology)
    }

    private static func singlePeerFamilies(_ router: Router, _ topology: Topology) -> Set<AddressFamily> {
        let uplinks = topology.ports.uplinks.filter { $0.device == router.path }
            .compactMap { topology.ports[$0] }.filter(\.isEnabled).compactMap(\.uplink)
        // Routes of an operator's own configuration aren't known.
        if uplinks.contains(where: { $0.snippet != nil }) { return [] }
        // Static routes to announced prefixes lead inside. Any other static route may lead outside, like a peer.
        let others = router.routes.map(\.destination).filter { destination in
            !(router.bgp?.announced ?? []).contains {
                $0.prefix.length <= destination.length && $0.prefix.contains(destination.address)
            }
        }
        let ways = uplinks.flatMap(\.peers).flatMap(\.families) + others.map(\.family)
        return Set([AddressFamily.ipv4, .ipv6].filter { family in ways.count { $0 == family } == 1 })
    }

    /// Router ID: the configured one, or the first IPv4 address, or a hash of the port's name.
    package var identifier: IPv4Address {
        if let identifier = speaker?.identifier { return identifier }
        for address in addresses { if let v4 = address.address.v4 { return v4 } }
        return IPv4Address(bits: UInt32(truncatingIfNeeded: stableHash("router \(path)")) | 1)
    }
}
