// SPDX-License-Identifier: Apache-2.0
import Linux
import Netlink
import Topology
import Wire

/// Namespace with VXLAN networks, and the FRRouting daemons that announce their stations and routes. One leaf serves all bridged networks.
/// Each routed network has its own leaf. VXLAN packets are sent and received in the host's namespace, where the VXLAN interfaces are
/// created.
struct EVPNLeaf {
    /// Bridge in the host's namespace that connects the leaves with the front daemon.
    static let bridge = "selevpn"
    /// Name prefix of the cables between ``bridge`` and the leaves.
    static let cables = "selev-"

    /// Leaf number on this host, see ``EVPNConfiguration/leaf(_:)``.
    let number: Int
    private let namespace: NetworkNamespace
    private var daemons: EVPNDaemons
    private var networks: [EVPNPlan.Network] = []
    /// Interfaces of networks whose ports have a carrier.
    private var open: Set<String> = []

    private var cable: String { "\(Self.cables)\(number)" }
    /// Metric of the default route that leads nowhere.
    private static let last: UInt32 = 4_000_000

    /// Makes a leaf without networks.
    ///
    /// - Parameter routes: whether the leaf forwards packets, as for a routed network.
    init(number: Int, files: String, routes: Bool) throws {
        self.number = number
        daemons = EVPNDaemons(
            processes: FRRProcesses(files: files), supervisor: DaemonSupervisor(pauseMilliseconds: 1000...1000))
        namespace = try NetworkNamespace.make("of EVPN")
        let host = try RouteNetlink()
        let cable = "\(Self.cables)\(number)"
        if interfaceExists(cable) { try? host.remove(cable) }
        try host.addVeth(cable, mtu: 1500, peer: "front", peerNamespace: namespace.descriptor.number)
        setSysctl("net/ipv6/conf/\(cable)/disable_ipv6", "1")
        try host.setMaster(cable, bridge: Self.bridge)
        try host.setUp(cable)
        let own = namespace.descriptor.number
        try namespace.inside {
            let route = try RouteNetlink()
            for name in ["lo", "front"] { try route.setUp(name) }
            // TCP sessions of killed daemons would otherwise keep the namespace and its networks for minutes.
            setSysctl("net/ipv4/tcp_orphan_retries", "1")
            setSysctl("net/ipv4/tcp_fin_timeout", "1")
            setSysctl("net/ipv6/conf/front/disable_ipv6", "1")
            try route.addAddress(
                InterfaceAddress(IPAddress(EVPNConfiguration.leaf(number)), length: EVPNConfiguration.inner.length),
                to: "front")
            // FRRouting uses a remote VXLAN endpoint only if it has a route to it. This default route provides one. Nobody answers at its
            // next hop, so packets without another route are answered as unreachable.
            try route.addVeth("nowhere", mtu: 1500, peer: "nobody", peerNamespace: own)
            for name in ["nowhere", "nobody"] {
                setSysctl("net/ipv6/conf/\(name)/disable_ipv6", "1")
                try route.setUp(name)
            }
            let nowhere = IPv4Address(bits: 0xa9fe_5f01)  // 169.254.95.1
            try route.addAddress(InterfaceAddress(IPAddress(nowhere), length: 30), to: "nowhere")
            try route.addRoute(
                to: Prefix(IPAddress(IPv4Address(bits: 0)), length: 0),
                via: IPAddress(IPv4Address(bits: nowhere.bits + 1)), metric: Self.last)
            if routes {
                for name in ["ipv4/ip_forward", "ipv6/conf/all/forwarding"] { setSysctl("net/\(name)", "1") }
            }
        }
    }

    // MARK: - Networks

    /// Removes networks that aren't wanted, and those whose interface was removed by others.
    mutating func keep(only wanted: [EVPNPlan.Network]) {
        for old in networks where !wanted.contains(old) || !interfaceExists(old.interface) {
            if interfaceExists(old.interface) { try? RouteNetlink().remove(old.interface) }
            removeInside(old)
            networks.removeAll { $0 == old }
            open.remove(old.interface)
        }
    }

    /// Makes the missing networks.
    ///
    /// - Parameter local: local tunnel address.
    /// - Throws: the first failure. All other networks are made nevertheless.
    mutating func make(_ wanted: [EVPNPlan.Network], local: IPv4Address) throws {
        var failure: (any Error)?
        for new in wanted where !networks.contains(new) {
            do {
                try make(new, local)
                networks.append(new)
            } catch {
                removeInside(new)
                failure = failure ?? error
            }
        }
        if let failure { throw failure }
    }

    private func removeInside(_ network: EVPNPlan.Network) {
        try? namespace.inside {
            let route = try RouteNetlink()
            for name in ["vx\(network.identifier)", "br\(network.identifier)"] where interfaceExists(name) {
                try? route.remove(name)
            }
        }
    }

    private func make(_ network: EVPNPlan.Network, _ local: IPv4Address) throws {
        let host = try RouteNetlink()
        let (vxlan, bridge, cable) = ("vx\(network.identifier)", "br\(network.identifier)", "to\(network.identifier)")
        if interfaceExists(network.interface) { try? host.remove(network.interface) }
        // Remove the rest of a failed attempt.
        removeInside(network)
        try host.addVXLAN(
            vxlan, identifier: network.identifier, local: local, port: network.port, learns: false,
            namespace: namespace.descriptor.number)
        try host.addVeth(
            network.interface, mtu: network.mtu, peer: cable, peerNamespace: namespace.descriptor.number)
        setSysctl("net/ipv6/conf/\(network.interface)/disable_ipv6", "1")
        try namespace.inside {
            let route = try RouteNetlink()
            try route.addBridge(bridge)
            let isRouted = !network.addresses.isEmpty
            for name in isRouted ? [vxlan] : [vxlan, bridge, cable] {
                setSysctl("net/ipv6/conf/\(name)/disable_ipv6", "1")
            }
            if isRouted {
                for name in ["accept_dad", "accept_ra"] { setSysctl("net/ipv6/conf/\(cable)/\(name)", "0") }
            }
            for name in [vxlan, bridge] { try route.setMTU(name, network.mtu) }
            try route.setMaster(vxlan, bridge: bridge)
            if !isRouted { try route.setMaster(cable, bridge: bridge) }
            for name in [vxlan, bridge, cable] { try route.setUp(name) }
            for address in network.addresses where address.address.family == .ipv4 || kernelHasIPv6 {
                try route.addAddress(address, to: cable)
            }
        }
    }

    /// Sets the carrier of the networks' ports. They are down without EVPN sessions, because the leaf can't know then where stations are.
    mutating func set(isReady: Bool) throws {
        let host = try RouteNetlink()
        for network in networks where open.contains(network.interface) != isReady {
            if isReady {
                try host.setUp(network.interface)
                open.insert(network.interface)
            } else {
                try host.setDown(network.interface)
                open.remove(network.interface)
            }
        }
    }

    /// Forgets the stations that were learned on ports to the host. FRRouting then withdraws them.
    func forgetStations(at interfaces: Set<String>) {
        for network in networks where interfaces.contains(network.interface) {
            try? namespace.inside { try RouteNetlink().flushStations(of: "to\(network.identifier)") }
        }
    }

    // MARK: - Daemons

    /// Keeps the daemons running with this configuration. A changed configuration restarts them.
    ///
    /// - Returns: whether they ended unexpectedly.
    mutating func step(_ wanted: FRRConfiguration, log: Int32) throws -> Bool {
        try daemons.step(wanted) { [namespace] in
            try $0.start(["zebra", "bgpd"], in: namespace, configuration: $1, log: log)
        }
    }

    /// Throws unless zebra routes the VNI of a routed network. Its BGP sessions come up in either case.
    func requireLayer3() throws {
        for network in networks where !network.addresses.isEmpty && !open.contains(network.interface) {
            let zebra = FRRTerminal(path: daemons.processes.directory.terminal("zebra"))
            if FRRAnswers.isLayer3(try zebra.say("show evpn vni \(network.identifier) json")) { continue }
            throw GatewayError("FRRouting doesn't treat VNI \(network.identifier) as layer 3, so it carries no routes")
        }
    }

    /// Connects the leaf to ``bridge``.
    func attach() throws { try RouteNetlink().setMaster(cable, bridge: Self.bridge) }

    mutating func end() {
        daemons.stop()
        // The kernel removes an unused namespace late. Remove its networks now, because another leaf may need them.
        keep(only: [])
        if interfaceExists(cable) { try? RouteNetlink().remove(cable) }
    }
}
