// SPDX-License-Identifier: Apache-2.0
import Glibc
import HostStack
import Linux
import Machines
import Netlink
import Topology
import Wire

/// The connection of a container whose network namespace the runtime names: the work of CNI and netavark.
struct ContainerLink {
    let node: LocalNode
    let veth: Veth
    /// The interface in the container.
    let interface: String

    init(network: String, container: String, interface: String, socket: String?) {
        (node, veth, self.interface) = (LocalNode(socket: socket), Veth(for: network, container, interface), interface)
    }

    /// Connects the container, or leaves nothing. Returns the settings, and the routes that it added.
    ///
    /// - Parameter isRouted: whether the container gets default routes.
    func add(in path: String, _ request: InterfaceRequest, isRouted: Bool) async throws -> (GuestSettings, [DHCPRoute])
    {
        let namespace = try NetworkNamespace.open(path)
        if try namespace.inside({ interfaceExists(interface) }) {
            throw MachineError(.inUse, interface, "exists in the container already", "choose another name")
        }
        var request = request
        let earlier = try namespace.inside { try RouteNetlink().defaultRoutes() }
        request.hasDefaultRoute = isRouted && !earlier.contains { $0.family == .ipv4 && $0.metric == 0 }
        // The pair of an earlier start lives until the kernel has cleared that namespace.
        veth.remove()
        // The interface comes before the port, so that the port never looks left over.
        try RouteNetlink().addBoundVeth(veth.name, peer: interface, in: namespace)
        do {
            let settings =
                try await request.uuid == nil ? node.connect(veth.name, request) : node.connectPod(veth.name, request)
            if settings.addresses.isEmpty {
                throw MachineError(.invalid, settings.port, "has no address", "give the port one")
            }
            try RouteNetlink().setMTU(veth.name, settings.mtu)
            let networks = settings.hasWayOut || settings.gateways.isEmpty ? [] : await node.networks(behind: veth.name)
            return (settings, try namespace.inside { try configure(settings, isRouted, networks) })
        } catch {
            try? await remove()
            throw error
        }
    }

    private func configure(_ settings: GuestSettings, _ isRouted: Bool, _ networks: [Prefix]) throws -> [DHCPRoute] {
        let links = try RouteNetlink()
        try links.setMAC(interface, settings.mac)
        try links.setMTU(interface, settings.mtu)
        // Security groups would drop packets from addresses that the container makes itself.
        setSysctl("net/ipv6/conf/\(interface)/accept_ra", "0")
        setSysctl("net/ipv6/conf/\(interface)/disable_ipv6", "0")
        setSysctl("net/ipv4/conf/\(interface)/arp_notify", "1")
        for address in settings.addresses { try links.addAddress(address, to: interface) }
        for name in ["lo", interface] { try links.setUp(name) }
        let routes = try settings.routes.filter { route in
            do { try links.addRoute(to: route.destination, via: route.gateway) } catch let error as SystemError
                where error.code == EEXIST
            { return false }
            return true
        }
        return try routes
            + (isRouted ? settings.gateways : []).map { try addDefaultRoute(via: $0, settings, networks, links) }
    }

    /// Each network has a default route, so that the container keeps one when it leaves another. Routes of other plugins that
    /// have the usual metric come first, then networks with host egress, then the others, each in order of age. A gateway that
    /// leads only to some `networks` also comes after podman's own bridge (metric 100), and gets routes for these.
    private func addDefaultRoute(
        via gateway: IPAddress, _ settings: GuestSettings, _ networks: [Prefix], _ links: RouteNetlink
    ) throws
        -> DHCPRoute
    {
        let first: UInt32 =
            (gateway.family == .ipv4 ? 0 : 1024) + (settings.hasWayOut ? 1 : networks.isEmpty ? 50 : 200)
        let taken = Set(try links.defaultRoutes().filter { $0.family == gateway.family }.map(\.metric))
        var metric = taken.filter((first..<first + 49).contains).max() ?? first
        while taken.contains(metric) { metric += 1 }
        try links.addRoute(to: .all(gateway.family), via: gateway, metric: metric)
        for network in networks
        where network.family == gateway.family
            && !settings.addresses.contains(where: {
                $0.network.contains(network.address) && $0.length <= network.length
            })
        {
            try links.setRoute(to: network, via: gateway, on: interface, table: RoutingRule.mainTable, metric: metric)
        }
        return DHCPRoute(.all(gateway.family), via: gateway)
    }

    func remove() async throws {
        veth.remove()
        try await node.release(veth.name)
    }

    /// Checks that port, interface, addresses and routes are still there.
    func check(in path: String, routes: [DHCPRoute]) async throws {
        func lost(_ what: String) -> MachineError {
            MachineError(.notFound, interface, "has lost \(what)", "restart the container")
        }
        guard let settings = try await node.interfaces().first(where: { $0.interface == veth.name }) else {
            throw lost("its port")
        }
        let missing = try NetworkNamespace.open(path).inside { () -> String? in
            let links = try RouteNetlink()
            guard let link = try links.links().first(where: { $0.name == interface }), link.flags & UInt32(IFF_UP) != 0
            else { return "its link" }
            let own = try links.addresses().filter { $0.link == interface }.map(\.own)
            if let address = settings.addresses.first(where: { !own.contains($0.address) }) {
                return "the address \(address)"
            }
            let present = try RouteMonitor(interface: link.index).all().map(\.prefix)
            return routes.first { route in
                settings.addresses.contains { $0.network.contains(route.gateway) }
                    && !present.contains(route.destination)
            }
            .map { "the route \($0)" }
        }
        if let missing { throw lost(missing) }
    }
}
