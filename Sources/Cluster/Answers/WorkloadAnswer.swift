// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// The port of a VM or container, with the addresses and security groups that are in effect.
package struct WorkloadAnswer: Codable, Sendable {
    package var port: String
    package var bridge: String
    package var host: String?
    package var interface: String?
    /// `up`, `down`, `unknown`, `unbound` or `disabled`.
    package var state: String
    /// `nil` unless the MAC is configured or learned.
    package var mac: String?
    /// Configured addresses, then DHCP leases.
    package var addresses: [String]
    /// The port's security groups, or else the default groups of its bridge.
    package var groups: [String]
    package var owner: String?
    package var origin: String?

    package init(_ port: Port, in topology: Topology, state: String, addresses: [String]) {
        self.port = "\(port.path)"
        self.state = state
        self.addresses = addresses
        bridge = "\(port.path.device)"
        (host, interface, owner) = (port.host, port.interface, port.owner)
        origin = port.ownership.origin
        mac = port.awaitsMAC ? nil : "\(port.mac)"
        groups = topology.security(of: port).sorted()
    }
}
