// SPDX-License-Identifier: Apache-2.0
import Fabric
import Topology
import Wire

/// Names an end of connections, in all versions of a region.
enum TerminalID: Hashable {
    /// A class of ``Partition/ports``.
    case machines(Int)
    /// One port of a larger class, which a VIP object leads to.
    case server(PortPath)
    /// A router's port to the outside.
    case edge(PortPath)
    /// A router itself, which answers pings.
    case router(DevicePath)
}

/// A port of a model where connections begin or end.
struct Terminal {
    var id: TerminalID
    /// As it is configured.
    let port: Port
    let index: PortIndex
    /// The addresses of the machine.
    var declared: [IPAddress] { port.kind == .router ? [] : port.addresses.map(\.address) }
    /// Other addresses in its own network that it may answer for.
    var spare = Addresses()
    /// The addresses behind it, if routes lead there.
    var beyond = Addresses()
    /// The addresses that it sends to without a router.
    var onLink = Addresses()
    var gateways: [Port] = []
    /// Of a host's attachment: the only addresses that the host sends here.
    var routed: Addresses?
    /// Of a router's port to the hosts: its provider addresses.
    var granted = Addresses()
    /// Whether DHCP leased all of ``declared``.
    var isLeased = false

    var tenant: String { port.path.device.tenant }
    var leadsOutside: Bool { port.leadsOutside || !beyond.isEmpty }
    var addresses: Addresses { Addresses(addresses: declared).union(spare).union(beyond) }

    /// Whether packets for an address may come in here untranslated.
    func sends(to address: IPAddress) -> Bool { !port.path.isOutside || granted.contains(address.number) }
}

/// Bridges that are linked to each other, with their routers.
struct BroadcastDomain {
    private(set) var bridges: Set<DevicePath>
    private(set) var gateways: [Port] = []
    private(set) var networks: Set<Prefix> = []
    /// Routes that lead here; `nil` for a gateway that no port declares.
    private(set) var routes: [(destination: Prefix, gateway: IPAddress?)] = []

    init(around bridge: DevicePath, in model: Topology) {
        bridges = [bridge]
        var unseen = [bridge]
        var declared: Set<IPAddress> = []
        while let next = unseen.popLast() {
            networks.formUnion(model.bridges[next]?.subnets ?? [])
            for near in model.ports(of: next) {
                let port = near.peer.flatMap { model.ports[$0] } ?? near
                if port.kind == .router {
                    gateways.append(port)
                } else if bridges.insert(port.path.device).inserted {
                    unseen.append(port.path.device)
                }
                networks.formUnion(port.addresses.map(\.network))
                declared.formUnion(port.addresses.map(\.address))
            }
        }
        for port in gateways {
            routes += port.routes(in: model).map {
                ($0.destination, $0.gateway.flatMap { declared.contains($0) ? $0 : nil })
            }
        }
    }
}

extension Port {
    var displayName: String { ownership.origin ?? "\(path)" }

    /// The routes by a router's port.
    fileprivate func routes(in model: Topology) -> [(destination: Prefix, gateway: IPAddress?)] {
        (model.routers[path.device]?.routes ?? []).compactMap { route in
            switch route.nextHop {
            case .port(path): (route.destination, nil)
            case .gateway(let address, let port)
            where port == path || port == nil && addresses.contains { $0.network.contains(address) }:
                (route.destination, address)
            default: nil
            }
        }
    }
}

extension Terminal {
    /// - Parameter inside: the networks of the port's tenant. Nobody outside has their addresses, unless a route says so.
    init(edge port: Port, _ index: PortIndex, in model: Topology, inside: Addresses) {
        self.init(id: .edge(port.path), port: port, index: index)
        let routed = port.routes(in: model).map(\.destination).filter { $0.length > 0 } + port.addresses.map(\.network)
        beyond = Addresses.routed.subtracting(inside)
        // The host's own addresses toward the router are as good as any.
        guard port.path.isOutside else {
            beyond.formUnion(Addresses(networks: routed))
            return
        }
        granted = Addresses(networks: model.routers[port.path.device]?.providerRanges.map(\.network) ?? [])
        beyond.subtract(granted)
    }

    init(
        machine port: Port, _ index: PortIndex, class number: Int, in domain: BroadcastDomain, isLeased: Bool,
        inside: Addresses
    ) {
        self.init(id: .machines(number), port: port, index: index, gateways: domain.gateways, isLeased: isLeased)
        let networks = declared.isEmpty || isLeased ? Array(domain.networks) : port.addresses.map(\.network)
        onLink = networks.isEmpty ? .routed : Addresses(networks: networks)
        // Without routes of its own, an attachment may have any that an operator added by hand.
        if !port.hostRoutes.isEmpty { routed = onLink.union(Addresses(networks: port.hostRoutes)) }
        spare = Addresses(networks: port.allowed.map(\.prefix))
        if declared.isEmpty || isLeased { spare.formUnion(onLink) }
        spare.subtract(Addresses(addresses: networks.flatMap(\.unusable)))
        for route in domain.routes where route.gateway.map(declared.contains) ?? !spare.isEmpty {
            let all = Addresses(networks: [route.destination])
            beyond.formUnion(route.destination.length > 0 ? all : all.subtracting(inside))
        }
    }
}
