// SPDX-License-Identifier: Apache-2.0
import Fabric
import Simulation
import Topology
import Wire

/// A tunnel whose route has a smaller MTU than its zone.
package struct NarrowRoute: Sendable, Equatable {
    package var host: String
    /// The zone, with its configured MTU.
    package var zone: TunnelZone
    /// The route's MTU.
    package var underlayMTU: Int
    /// What that leaves for workloads' packets.
    var overlayMTU: Int32

    /// The smallest path MTU that Linux reports to an IPv4 sender.
    private static let minimumOverlayMTU = 576

    /// `nil` if the zone's packets fit the route.
    package init?(to host: String, in zone: TunnelZone, family: AddressFamily, routeMTU: Int) {
        var narrowed = zone
        narrowed.underlayMTU = routeMTU
        let room = narrowed.overlayMTU(underlay: family)
        guard room < zone.overlayMTU(underlay: family) else { return nil }
        (self.host, self.zone, underlayMTU) = (host, zone, routeMTU)
        overlayMTU = Int32(max(room, Self.minimumOverlayMTU))
    }
}

/// The effective MTU of every way in which packets leave this host.
///
/// Only a packet's ingress host can fragment it or send an error. So each host also reports to the others those of its interfaces
/// and routes that are narrower than the topology says.
struct MTUTable {
    struct Interface {
        var mtu: EgressMTU
        var isOfWorkload: Bool
    }

    /// A host's limits, by the tags of its ports and of the hosts that send to it.
    struct Report: Equatable {
        var ports: [Tag: Int32] = [:]
        var tunnels: [Tag: Int32] = [:]
    }

    /// By the tags of this host's bound ports.
    var interfaces: [Tag: Interface] = [:]
    var narrowRoutes: [NarrowRoute] = []
    /// What the other hosts have reported. Its tunnels are those to the reporting hosts.
    var received = Report()
    /// What the simulation gets, by the tags of ports and of hosts.
    private(set) var effective: [Tag: EgressMTU] = [:]

    /// Recomputes ``effective``, and returns the tags whose MTU has changed.
    mutating func update() -> Set<Tag> {
        let remote = received.ports.merging(received.tunnels, uniquingKeysWith: min)
        var new = remote.merging(tunnelLimits, uniquingKeysWith: min).mapValues { EgressMTU($0) }
        for (port, interface) in interfaces { new[port] = interface.mtu }
        let old = exchange(&effective, with: new)
        return Set(new.keys.filter { old[$0] != new[$0] }).union(old.keys.filter { new[$0] == nil })
    }

    /// The limits that other hosts need to know. If there are too many, NICs come before workloads, whose own TCP
    /// announces their MTU.
    ///
    /// - Parameter overlayMTU: the largest packet that a tunnel brings to this host.
    func report(overlayMTU: Int) -> Report {
        let narrow = interfaces.filter { $0.value.mtu.bridged < overlayMTU }
            .sorted { ($0.value.isOfWorkload ? 1 : 0, $0.key.bits) < ($1.value.isOfWorkload ? 1 : 0, $1.key.bits) }
        let ports = narrow.prefix(AgentLimits.reportedMTUs).map { ($0.key, $0.value.mtu.bridged) }
        return Report(ports: Dictionary(uniqueKeysWithValues: ports), tunnels: tunnelLimits)
    }

    /// A packet may take any of the tunnels to a host, so the smallest MTU counts.
    private var tunnelLimits: [Tag: Int32] {
        Dictionary(narrowRoutes.map { (Tag.host($0.host), $0.overlayMTU) }, uniquingKeysWith: min)
    }
}
