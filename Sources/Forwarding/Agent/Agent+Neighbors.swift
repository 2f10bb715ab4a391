// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import Simulation
import Topology
import Wire

/// Announcements for containers and adopted guests. One that replaces another may have its address with a new MAC, and neighbors would send to the
/// old MAC for half a minute. Runtimes announce nothing, so each host tells its own ports.
extension Agent {
    /// The frames for each of this host's ports after a change.
    func containerAnnouncements(_ difference: TopologyDifference, _ topology: Topology, bound: [PortPath: PortNumber])
        -> [ContainerAnnouncement]
    {
        let started = difference.portChanges.lazy.compactMap { change -> Port? in
            guard let port = change.after, port.owner != nil, port.keep != nil || port.guest != nil,
                port.macOrigin == .configured,
                change.before?.mac != port.mac || change.before?.addresses != port.addresses
            else { return nil }
            return port
        }
        let announced = Array(started.prefix(AgentLimits.announcedMachines))
        if announced.isEmpty { return [] }
        // Not by ports that stand by: a switch would learn the wrong location.
        let standby = topology.ports.shared.subtracting(carryingPorts().keys)
        return Dictionary(grouping: announced) { $0.path.device }.flatMap { bridge, containers in
            let neighbors = bound.keys.compactMap { path -> (tag: Tag, vlan: VLANMode)? in
                guard path.device == bridge, !standby.contains(path), let port = topology.ports[path], port.isEnabled
                else { return nil }
                return (.port(path), port.vlan)
            }
            return containers.map { port in
                let (own, vlan) = (Tag.port(port.path), port.vlan)
                return ContainerAnnouncement(
                    frames: port.addresses.compactMap {
                        Frame.announcement(of: $0.address, mac: port.mac, isRouter: false)
                    },
                    ports: neighbors.compactMap { $0.tag != own && $0.vlan == vlan ? $0.tag : nil }[...])
            }
        }
    }
}

/// A new container's gratuitous ARP and neighbor advertisements, and the local ports that have yet to get them.
package struct ContainerAnnouncement: Sendable {
    var frames: [[UInt8]]
    var ports: ArraySlice<Tag>
}
