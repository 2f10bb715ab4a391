// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// The ports of a ``TrackingNetwork`` where packets come in and leave. No event changes their names or addresses.
struct TrackingPorts {
    /// The workloads, and each tenant's first uplink.
    let machines: [PortPath]
    private let topology: Topology
    private let byName: [String: PortPath]

    init(_ topology: Topology) {
        self.topology = topology
        let bound = topology.ports.values.filter { $0.interface != nil }.map(\.path).sorted()
        machines = bound.filter { $0.name == "uplink" || !$0.isUplink }
        let outside = TrackingNetwork.tenants.flatMap { Self.outsidePorts(of: $0, in: topology) }
        byName = Dictionary(uniqueKeysWithValues: (bound + outside).map { ("\($0)", $0) })
    }

    subscript(_ name: String) -> PortPath? { byName[name] }

    func machine(_ name: String, of tenant: String) -> PortPath {
        guard let found = machines.first(where: { $0.name == name && $0.device.tenant == tenant }) else {
            preconditionFailure("tenant \(tenant) has no workload \(name)")
        }
        return found
    }

    /// The workload that the router knows by an address.
    func machine(at address: IPAddress, of tenant: String) -> PortPath? {
        machines.first {
            $0.device.tenant == tenant && $0.name != "decoy" && self.address(of: $0, address.family) == address
        }
    }

    func uplinks(of tenant: String) -> [PortPath] {
        TrackingNetwork.uplinks.keys.sorted().compactMap { byName["\(tenant)/front/\($0)"] }
    }

    /// The ports by which the hosts' own networks reach a tenant.
    func outsidePorts(of tenant: String) -> [PortPath] { Self.outsidePorts(of: tenant, in: topology) }

    private static func outsidePorts(of tenant: String, in topology: Topology) -> [PortPath] {
        topology.hosts.keys.sorted().map { PortPath(outsideOf: DevicePath(tenant: tenant, name: "r"), on: $0) }
    }

    /// A workload's address, or that of a client behind the port.
    func address(of machine: PortPath, _ family: AddressFamily) -> IPAddress {
        if machine.name == "uplink" { return TrackingNetwork.address(TrackingNetwork.uplink, 99, family) }
        return topology.ports[machine]?.addresses.first { $0.address.family == family }?.address
            ?? (family == .ipv4 ? IPAddress(IPv4Address(bits: 0x6440_0001)) : TrackingNetwork.address(99, 1, family))
    }
}

extension PortPath {
    var isUplink: Bool { TrackingNetwork.uplinks[name] != nil }
    /// Whether a security group protects the workload.
    var isGuarded: Bool { name.hasPrefix("m") }
}
