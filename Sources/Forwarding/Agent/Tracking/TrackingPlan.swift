// SPDX-License-Identifier: Apache-2.0
import Fabric
import Simulation
import Topology
import Wire

/// Chooses the ports of a host whose connections its datapath may track. Pure.
package struct TrackingPlan: Sendable {
    package private(set) var scope = TrackingScope()
    /// Local ports that got no zone, although the topology makes other hosts expect one. They are announced by gossip, so
    /// that other hosts don't rely on entries there. The host's own tag in this set means that none of its ports has a zone.
    package private(set) var portsWithoutZone: Set<Tag> = []

    /// Which conntrack zones a datapath offers: none, only zone 0, or one for each port.
    package enum Zones {
        case noTable(missingModules: [String])
        /// The kernel has only zone 0, which also holds the host's own connections. `hostNetworks` are the networks of the host's
        /// addresses.
        case shared(hostNetworks: [Prefix])
        case many
    }

    /// The lowest conntrack zone for ports. Egress links use lower zones.
    private static let firstZone: UInt16 = 0x8000

    /// The plan before the first topology, in which no port has a zone.
    package init() {}

    package init(
        _ fabric: Fabric, bound: some Sequence<PortPath>, _ zones: Zones = .many, hostsByOrigin: [UInt16: String] = [:]
    ) {
        let topology = fabric.topology
        scope.hasMirrors = !fabric.tables.mirrors.isEmpty
        // Whether anything in the topology may read connection state.
        let isNeeded =
            !topology.securityGroups.isEmpty || !topology.chains.isEmpty
            || fabric.routers.contains { $0.translation >= 0 || $0.hopPort == RouterRecord.manyHopPorts }
        guard isNeeded else { return }
        addEntryHosts(fabric)
        scope.hostsByOrigin = hostsByOrigin
        if case .shared = zones { scope.missingKernelFeatures = ["CONFIG_NF_CONNTRACK_ZONES"] }
        if case .noTable(let modules) = zones {
            scope.missingKernelFeatures = modules
            portsWithoutZone = [.host(fabric.localHost)]
            return
        }
        let ports = bound.compactMap(fabric.port).filter(fabric.isTrackable).map { fabric.ports[Int($0.value)] }
            .filter { $0.attachment == .local }
        // Zone numbers come from the low 15 bits of tunnel keys (or are all 0 in a kernel without zones), so ports can
        // compete for a zone. The first port gets it: prefer one in a security group, then the oldest (the lowest tunnel
        // key).
        for port in ports.sorted(by: {
            ($0.sentChain < 0 ? 1 : 0, $0.tunnelKey) < ($1.sentChain < 0 ? 1 : 0, $1.tunnelKey)
        }) {
            var zone: UInt16? = Self.firstZone | UInt16(truncatingIfNeeded: port.tunnelKey)
            if case .shared(let networks) = zones {
                let own = port.isRouter ? [] : fabric.addresses(of: port).map(\.address)
                zone = own.isEmpty || networks.contains { own.contains(where: $0.contains) } ? nil : 0
            }
            guard let zone, scope.ports[zone] == nil else {
                portsWithoutZone.insert(port.tag)
                continue
            }
            (scope.zones[port.tag], scope.ports[zone]) = (zone, port.tag)
        }
        // The loop above sees only bound ports, so add the other local edges, such as an uplink whose interface is gone.
        // Otherwise other hosts would still send replies on a detour through that edge, which has no entries for them.
        for edge in fabric.localPorts
        where scope.zones[fabric.tag(edge)] == nil && fabric.isNamedEdge(edge, hasNAT: false) {
            portsWithoutZone.insert(fabric.tag(edge))
        }
    }

    private mutating func addEntryHosts(_ fabric: Fabric) {
        for (name, addresses) in Transit.entries(hosts: fabric.topology.hosts.keys) {
            let host = TrackingScope.EntryHost(name: name, number: Transit.number(of: addresses[0]))
            if name == fabric.localHost { scope.ownEntryNumber = host.number }
            for address in fabric.topology.hosts[name]?.tunnelAddresses.values ?? [:].values {
                scope.entryHosts[IPAddress(address.innerTunnelAddress)] = host
            }
        }
    }
}

extension TrackingScope {
    /// The tags of the flows that must be simulated again when this scope replaces `old`, for example because a port has
    /// gained or lost its zone.
    package func changes(from old: TrackingScope) -> Set<Tag> {
        var tags: Set<Tag> = []
        if zones != old.zones {
            tags.formUnion(Set(zones.keys).union(old.zones.keys).filter { zones[$0] != old.zones[$0] })
        }
        if (hasMirrors, entryHosts, hostsByOrigin) != (old.hasMirrors, old.entryHosts, old.hostsByOrigin) {
            tags.insert(Self.tag)
        }
        return tags
    }
}
