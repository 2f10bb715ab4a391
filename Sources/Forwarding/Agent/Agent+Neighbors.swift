// SPDX-License-Identifier: Apache-2.0
import Fabric
import Simulation
import Topology
import Wire

/// Announcements for containers. One that replaces another may have its address with a new MAC, and neighbors would send to the
/// old MAC for half a minute. Runtimes announce nothing, so each host tells its own ports.
extension Agent {
    /// The frames for each of this host's ports after a change.
    func containerAnnouncements(_ difference: TopologyDifference, _ control: borrowing Control) -> [PortPath: [[UInt8]]]
    {
        let started = difference.portChanges.lazy.compactMap { change -> Port? in
            guard let port = change.after, port.owner != nil, port.keep != nil, port.macOrigin == .configured,
                change.before?.mac != port.mac || change.before?.addresses != port.addresses
            else { return nil }
            return port
        }
        var frames: [PortPath: [[UInt8]]] = [:]
        for port in started.prefix(AgentLimits.announcedMachines) {
            let own = port.addresses.compactMap { Frame.announcement(of: $0.address, mac: port.mac, isRouter: false) }
            for path in control.numbers.keys where path.device == port.path.device && path != port.path {
                guard let other = control.topology.ports[path], other.isEnabled, other.vlan == port.vlan else {
                    continue
                }
                frames[path, default: []] += own
            }
        }
        return frames
    }

    /// Sends them, except by ports that stand by: a switch would learn the wrong place.
    func announce(_ frames: [PortPath: [[UInt8]]]) {
        let standby = topology.ports.shared.subtracting(carryingPorts().keys)
        for (path, own) in frames where !standby.contains(path) { emit(own, by: .port(path)) }
    }
}
