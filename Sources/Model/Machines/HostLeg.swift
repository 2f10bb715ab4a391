// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// A host's own connection to a bridge: a veth pair with one end bound to a port, and the host's addresses on the other.
package struct HostLeg: Sendable {
    package static let owner = Port.attachmentOwner
    package static let prefix = "sel-leg"
    package let boundInterface: String
    package let interface: String

    package init(_ bridge: DevicePath) {
        boundInterface = Self.prefix + shortHash(bridge.description, 8)
        // Names of sysctls have no dots.
        let name = "\(String(bridge.name.filter { $0 != "." }.prefix(8)))-\(shortHash(bridge.description, 6))"
        // Rules know the node's other interfaces by this beginning.
        interface = name.hasPrefix("sel-") ? "sel_" + name.dropFirst(4) : name
    }

    /// `nil` if the port isn't a leg.
    package init?(_ port: Port) {
        guard port.owner == Self.owner else { return nil }
        self.init(port.path.device)
        if port.interface != boundInterface { return nil }
    }
}

extension Port {
    /// Whether the port needs something in its host's own network.
    package var concernsHost: Bool { owner == HostLeg.owner || !published.isEmpty || card != nil }
}
