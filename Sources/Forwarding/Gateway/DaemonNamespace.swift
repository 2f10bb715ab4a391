// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Netlink
import Topology
import Wire

/// Network namespace of an uplink's daemon. Its only interface has the uplink's MAC and addresses, and leads to a port of the datapath.
/// Routes are exchanged with the daemon through the namespace's kernel routing tables.
struct DaemonNamespace {
    /// Name of the interface in the namespace.
    static let interfaceName = "uplink"
    /// Protocol number (`RTPROT_*`) of the routes to announce.
    static let origin: UInt8 = 94

    let namespace: NetworkNamespace
    /// Monitor of the namespace's routes.
    let routes: RouteMonitor
    private let inside: RouteNetlink
    private let interface: String
    private let table: UInt32

    /// Makes the namespace and its interface. An interface that an earlier run left is removed first.
    init(_ plan: UplinkPlan) throws {
        interface = plan.path.daemonInterface
        table = plan.announcedTable
        let host = try RouteNetlink()
        if interfaceExists(interface) { try? host.remove(interface) }
        let mtu = try host.mtu(of: plan.interface) ?? 1500
        namespace = try NetworkNamespace.make("of the daemon of \(plan.path)")
        let peer = Self.interfaceName
        try host.addVeth(
            interface, mtu: Int(mtu), peer: peer, peerNamespace: namespace.descriptor.number, peerMAC: plan.mac)
        // The host's end only carries the daemon's frames: keep it from sending IPv6 packets of its own.
        setSysctl("net/ipv6/conf/\(interface)/disable_ipv6", "1")
        try host.setUp(interface)
        (inside, routes) = try namespace.inside {
            for (name, value) in [
                // Only the daemon sets routes, and addresses must be usable at once.
                ("accept_ra", "0"), ("accept_dad", "0"), ("router_solicitations", "0"), ("autoconf", "0"),
                // Derive the link-local address from the MAC (EUI-64), because neighbors know that address.
                ("addr_gen_mode", "0"),
            ] { setSysctl("net/ipv6/conf/\(peer)/\(name)", value) }
            let route = try RouteNetlink()
            try route.setUp("lo")
            try route.setUp(peer)
            for address in plan.addresses {
                // A host may have no IPv6.
                if address.address.family == .ipv6, !kernelHasIPv6 { continue }
                try route.addAddress(address, to: peer)
            }
            return (route, try RouteMonitor(interface: try route.index(of: peer)))
        }
    }

    /// Adds or removes a prefix that the daemon announces.
    func setAnnounced(_ prefix: Prefix, _ isThere: Bool) throws {
        // A host may have no IPv6.
        if prefix.family == .ipv6, !kernelHasIPv6 { return }
        do {
            try inside.setBlackhole(
                prefix, table: table, origin: Self.origin, isThere: isThere)
        } catch let error as SystemError where !isThere && error.code == ESRCH {}
    }

    /// Sets the MTU of the daemon's interface, bytes of layer 3.
    func setMTU(_ mtu: Int) throws {
        try RouteNetlink().setMTU(interface, mtu)
        try namespace.inside { try RouteNetlink().setMTU(Self.interfaceName, mtu) }
    }

    /// Sets the carrier of the daemon's interface, by switching its other end on or off.
    func setCarrier(_ isThere: Bool) throws {
        let host = try RouteNetlink()
        if isThere { try host.setUp(interface) } else { try host.setDown(interface) }
    }

    /// Removes the interface. The namespace ends with its descriptor.
    func close() { try? RouteNetlink().remove(interface) }
}
