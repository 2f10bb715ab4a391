// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowState
import FlowTables
import Simulation
import Topology
import Wire

/// Chooses the ports of a host whose connections its datapath may track. Pure.
package struct TrackingPlan: Sendable {
    /// A bridge with such ports.
    struct Bridge: Sendable {
        var zone: TrackingZone
        var tenant: Tag
        /// The tags of these ports, by their addresses.
        var ports: [IPAddress: Tag] = [:]
    }

    private(set) var bridges: [Tag: Bridge] = [:]

    /// Conntrack zones from here on are used. Those of ways out are lower.
    private static let firstSlot: UInt16 = 0x8000

    package init() {}

    /// - Parameter sharedWith: the host's own networks, if the table has no zones; `nil` if it has.
    package init(_ topology: Topology, bound: some Sequence<PortPath>, sharedWith hostNetworks: [Prefix]? = nil) {
        if topology.securityGroups.isEmpty { return }
        let ports = bound.compactMap { topology.ports[$0] }.filter { port in
            !port.addresses.isEmpty && topology.settings[port.path.device.tenant]?.needsRows != true
                && !(hostNetworks ?? []).contains { port.addresses.map(\.address).contains(where: $0.contains) }
        }
        // A slot has one bridge: that of the oldest port, and of one in a group if there is any.
        func rank(_ port: Port) -> (Int, UInt32) { (port.security.isEmpty ? 1 : 0, port.tunnelKey) }
        var slots: [UInt16: UInt32] = [:]
        let ofBridge = Dictionary(grouping: ports) { $0.path.device }.map {
            (device: $0, ports: $1, rank: $1.map(rank).min(by: <) ?? (0, 0))
        }
        for (device, ports, _) in ofBridge.sorted(by: { $0.rank < $1.rank }) {
            guard let id = topology.bridges[device]?.floodKey, id != 0 else { continue }
            let slot = hostNetworks == nil ? Self.firstSlot | UInt16(truncatingIfNeeded: id) : 0
            guard slots[slot] ?? id == id else { continue }
            slots[slot] = id
            var bridge = Bridge(zone: TrackingZone(id: id, slot: slot), tenant: .tenant(device.tenant))
            for port in ports { for own in port.addresses { bridge.ports[own.address] = .port(port.path) } }
            bridges[.bridge(device)] = bridge
        }
    }

    /// The zones of the ports that aren't near a limit.
    package func zones(_ state: StateTable) -> [Tag: TrackingZone] {
        var zones: [Tag: TrackingZone] = [:]
        for bridge in bridges.values {
            for port in bridge.ports.values where !state.isCrowded(ConnectionOwner(port: port, tenant: bridge.tenant)) {
                zones[port] = bridge.zone
            }
        }
        return zones
    }
}

extension TenantSettings {
    /// Whether the tenant has lifetimes or low limits that only rows can enforce from the first packet on.
    fileprivate var needsRows: Bool {
        let standard = StateLimits.connectionBounds
        return [.tcpOpening, .tcpEstablished, .tcpClosing, .tcpClosed].contains { lifetimes[$0] != nil }
            || limits[.connections] ?? .max < standard.perTenant
            || limits[.connectionsPerPort] ?? .max < standard.perPort
    }
}
