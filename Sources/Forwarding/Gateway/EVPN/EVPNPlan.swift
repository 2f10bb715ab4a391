// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// EVPN configuration of a host, derived from the topology.
package struct EVPNPlan: Sendable, Equatable {
    /// Virtual network that extends to other EVPN speakers.
    struct Network: Equatable, Sendable {
        var identifier: UInt32
        /// Interface on the host that is a port of the datapath.
        var interface: String
        /// Local and remote UDP port.
        var port: UInt16
        /// MTU, bytes of layer 3.
        var mtu: Int
        /// Addresses of the leaf in a routed network. Empty for a bridged one.
        var addresses: [InterfaceAddress] = []
    }
    /// Routed network (type 5 routes). To our router, its leaf is an external router that speaks BGP.
    struct Routed: Equatable {
        var network: Network
        /// Addresses of our router in this network.
        var routers: [IPAddress]
        /// Autonomous system of our router.
        var system: UInt32
    }

    /// Autonomous system of the host.
    var system: UInt32
    /// Local tunnel address.
    var local: IPv4Address
    var peers: [EVPNSpeaker.Peer] = []
    var bridged: [Network] = []
    /// Routed networks by router port.
    var routed: [PortPath: Routed] = [:]

    /// Derives the plan of a host; `nil` if the host has no EVPN ports in use.
    package init?(_ topology: Topology, host: String) {
        let ports = topology.evpnPorts(of: host).filter(\.isEnabled)
        guard let first = ports.first, let speaker = first.vxlan?.speaker,
            let local = topology.vxlanLocal(of: first)
        else { return nil }
        (system, self.local) = (speaker.system, local)
        var peers: Set<EVPNSpeaker.Peer> = []
        for port in ports {
            guard let end = port.vxlan, let mtu = topology.vxlanMTU(of: port) else { continue }
            peers.formUnion(end.speaker?.peers ?? [])
            var network = Network(
                identifier: end.identifier, interface: port.path.vxlanInterface, port: end.port, mtu: mtu)
            if port.kind == .bridge {
                bridged.append(network)
                continue
            }
            guard let router = topology.routers[port.path.device], router.isEnabled, let own = router.bgp else {
                continue
            }
            var routers: [IPAddress] = []
            for peer in port.uplink?.peers ?? [] {
                guard let near = port.addresses.first(where: { $0.network.contains(peer.address) }) else { continue }
                network.addresses.append(InterfaceAddress(peer.address, length: near.network.length))
                if !routers.contains(near.address) { routers.append(near.address) }
            }
            routed[port.path] = Routed(
                network: network, routers: routers, system: own.system)
        }
        self.peers = peers.sorted { $0.address.bits < $1.address.bits }
    }
}
