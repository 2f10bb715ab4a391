// SPDX-License-Identifier: Apache-2.0
import Topology

/// The far side of a bound port: a machine, or a network outside, which may be that of the hosts.
///
/// Tenants change most fields of their ports. So ``machine`` and ``outside`` follow only from fields that operators
/// set.
package enum PortSide: UInt8, Sendable, Comparable {
    /// A machine, as its runtime or the name of its interface shows. Also ports that aren't bound.
    case machine
    /// A port with addresses or security groups. It counts as a machine's, but its tenant could have dressed up a
    /// cable.
    case declared
    /// A machine or a cable.
    case unknown
    /// A cable, an uplink, VXLAN end points or the host itself.
    case outside

    /// Beginnings of the names that hypervisors give their machines' interfaces, and that the manual uses for
    /// containers.
    private static let machineNames = ["tap", "vnet", "vif", "macvtap", "sv-"]
    /// Beginnings of the names of network cards and of interfaces made of cards.
    private static let cardNames = ["eth", "en", "em", "ib", "wl", "bond", "team", "vlan"]

    package init(_ port: Port) {
        guard let interface = port.interface else {
            self = .machine
            return
        }
        switch port.role {
        case .link, .monitor: self = .machine
        case .segment, .vxlan, .sharedNIC, .hostAttachment, .uplink: self = .outside
        case .workload, .daemon, .hostEgress, .routerInterface: self.init(port, boundTo: interface)
        }
    }

    /// The side of a port whose role doesn't tell what its interface leads to.
    private init(_ port: Port, boundTo interface: String) {
        if port.owner != nil || port.uuid != nil || Self.machineNames.contains(where: interface.hasPrefix)
            || interface.utf8.dropLast(4).last == UInt8(ascii: "-") && interface == port.path.labInterface
        {
            self = .machine
        } else if port.kind == .router || Self.cardNames.contains(where: interface.hasPrefix) {
            self = .outside
        } else {
            self = port.addresses.isEmpty && port.security.isEmpty ? .unknown : .declared
        }
    }

    @inline(__always)
    package static func < (a: PortSide, b: PortSide) -> Bool { a.rawValue < b.rawValue }
}
