// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

extension Fabric {
    /// Whether a workload's port has an address, configured or leased.
    package func has(_ address: IPAddress, _ index: PortIndex, _ state: any FlowStateView) -> Bool {
        let port = ports[Int(index.value)]
        return !port.isRouter
            && (owns(port, address) || state.leasedAddress(at: port.tag, family: address.family) == address)
    }

    /// The flow state that ends when this fabric's topology becomes another. Connections were allowed for a machine, so
    /// the next one with its address must not inherit them.
    ///
    /// - Parameter state: has the addresses that ports have leased.
    package func endings(
        by difference: TopologyDifference, to next: Topology, _ state: some FlowStateView
    ) -> Set<Ending> {
        var endings: Set<Ending> = []
        for path in difference.bridges {
            guard let before = topology.bridges[path], next.bridges[path]?.floodKey != before.floodKey else { continue }
            endings.insert(Ending(zone: .bridge(path), address: nil))
        }
        for path in difference.routers where topology.routers[path] != nil && next.routers[path] == nil {
            endings.insert(Ending(zone: .router(path), address: nil))
        }
        let renamed = Dictionary(uniqueKeysWithValues: difference.renamedPorts.map { ($0.path, $1) })
        for change in difference.portChanges {
            guard let before = change.before, before.kind == .bridge, before.interface != nil else { continue }
            var lost = before.addresses.map(\.address)
            if let after = renamed[change.path] ?? change.after.flatMap({ $0.hasMachine(of: before) ? $0 : nil }) {
                lost.removeAll(where: after.mayUse)
            } else if PortSide(before) != .outside {
                let linkLocal = IPAddress(IPv6Address.linkLocal(for: before.mac))
                endings.insert(Ending(zone: .bridge(change.path.device), address: linkLocal))
                let port = Tag.port(change.path)
                lost += [AddressFamily.ipv4, .ipv6].compactMap { state.leasedAddress(at: port, family: $0) }
            }
            for address in lost {
                if let port = port(change.path) { endings.insert(Ending(zone: trackingID(of: port), address: address)) }
                for zone in zones(knowing: address, at: change.path) {
                    endings.insert(Ending(zone: zone, address: address))
                }
            }
        }
        return endings
    }
}

extension Port {
    /// Whether the port still leads to the machine of its earlier version. A machine that moves keeps its connections.
    fileprivate func hasMachine(of before: Port) -> Bool {
        // A port that was deleted and made again has another key.
        guard tunnelKey == before.tunnelKey, let host else { return false }
        if macOrigin == .configured, before.macOrigin == .configured, mac != before.mac { return false }
        return host != before.host || interface == before.interface
    }

    fileprivate func mayUse(_ address: IPAddress) -> Bool {
        addresses.contains { $0.address == address } || allowed.contains { $0.prefix.contains(address) }
    }
}
