// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// New connections go to the best members that a pool has.
enum MemberAvailability: Comparable {
    case ready
    /// Its host is drained.
    case drained
    /// Its port is down, its host doesn't answer, or its node is stopped.
    case lost
}

/// What ties a packet to a pool member. The stronger the tie, the more evidence it takes to leave that member.
enum MemberTie {
    /// A new connection avoids a host at the first suspicion.
    case none
    /// A client with session affinity stays until the host's failure is confirmed, or its node has been stopped as long.
    case affinity
    /// An open UDP session also outlasts a migration, a restart and maintenance.
    case session
}

/// The hosts of pool members. Hosts learn within a fraction of a second that another one is lost, health checks take
/// seconds, and not every pool has them.
extension Simulator {
    /// Maximum number of routers between a virtual address and a member whose host is looked for.
    private static let routersToMember = 4

    /// - Parameter port: any port of the router that has the VIP.
    mutating func availability(of member: MemberRecord, from port: Int32, tie: MemberTie) -> MemberAvailability {
        let index = exit(to: member.address, from: port)
        guard index >= 0 else { return .ready }
        let exit = portRecords[Int(index)]
        let isPlanned = tie != .session && choices == nil
        if isPlanned {
            depend(on: exit.tag)
            depend(on: .service(at: exit.tag))
            if fabric.isDown(PortIndex(index), state) { return .lost }
        }
        guard exit.host >= 0 else { return .ready }
        let host = fabric.hosts[Int(exit.host)]
        if exit.attachment == .remote {
            depend(on: .path(host: host.tag))
            if isLost(host.tag, for: tie) { return .lost }
        }
        guard isPlanned else { return .ready }
        depend(on: host.tag)
        return host.isDrained ? .drained : .ready
    }

    private func isLost(_ host: Tag, for tie: MemberTie) -> Bool {
        switch tie {
        case .none: !state.canReach(host) || state.isStopped(host)
        case .affinity: state.hasFailed(host) || state.isStoppedForLong(host)
        case .session: state.hasFailed(host)
        }
    }

    /// The only bound port by which a router's packets to an address leave; -1: it isn't known, or there are several.
    mutating func exit(to address: IPAddress, from port: Int32) -> Int32 {
        var entry = port
        for _ in 0..<Self.routersToMember {
            let router = routerRecords[Int(portRecords[Int(entry)].device)]
            let match = fabric.routing.lookup(address, root: address.family == .ipv6 ? router.root6 : router.root4)
            let routes = fabric.routing.indices(of: match)
            guard routes.count == 1 else { return -1 }
            let route = fabric.routing.routes[routes.lowerBound]
            guard route.action == .forward, route.port >= 0 else { return -1 }
            let isDirect = route.gateway.isUnspecified
            let index = owner(of: isDirect ? address : route.gateway, behind: route.port)
            guard index >= 0 else { return -1 }
            let owner = portRecords[Int(index)]
            // Learned routes may lead around a gateway, and another port of a segment takes over.
            if owner.attachment != .peer { return isDirect && !owner.isInSegment ? index : -1 }
            guard owner.isRouter else { return -1 }
            entry = index
        }
        return -1
    }

    /// The port that has a neighbor of a router's port, or that it was learned at; -1: unknown.
    private mutating func owner(of address: IPAddress, behind index: Int32) -> Int32 {
        let own = portRecords[Int(index)]
        guard own.attachment == .peer else { return index }
        let near = portRecords[Int(own.peer)]
        if near.isRouter { return own.peer }
        if let declared = declaredNeighbor(bridge: near.device, vlan: near.vlan, address: address), !declared.isShared {
            return declared.owner
        }
        return whereabouts(address, own, near)
    }
}

extension Fabric {
    /// Whether a port is disabled or unbound, or its host has found its interface missing or without a carrier.
    package func isDown(_ index: PortIndex, _ state: any FlowStateView) -> Bool {
        let port = ports[Int(index.value)]
        return !port.isEnabled || port.attachment == .none
            || state.health(of: Tag.serviceMember, pool: port.tag)?.isUp == false
    }

    package func host(ofMember address: IPAddress, behind router: DevicePath, _ state: any FlowStateView) -> String? {
        port(ofMember: address, behind: router, state).flatMap { topology.ports[path($0)]?.host }
    }

    /// A pool member's port, as a router reaches it; `nil` if no single port is known.
    package func port(ofMember address: IPAddress, behind router: DevicePath, _ state: any FlowStateView) -> PortIndex?
    {
        guard let any = topology.ports.ports(of: router).first(where: \.isEnabled), let start = port(any.path) else {
            return nil
        }
        var simulator = Simulator(fabric: self, state: state)
        let index = simulator.exit(to: address, from: start.value)
        return index < 0 ? nil : PortIndex(index)
    }
}
