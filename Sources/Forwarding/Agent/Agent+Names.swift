// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowState
import FlowTables
import Synchronization
import Topology
import Wire

/// The names that workloads have resolved, for reports. Every host has those of all ports.
extension Agent {
    /// Whether rules or routes need ``Host/otherAddresses``.
    package var needsHostAddresses: Bool { control.withLock { $0.fabric }.needsHostAddresses }

    /// Returns a lookup of the names for which a port has resolved an address. Names that rules match come first.
    package func nameLookup() -> (_ address: IPAddress, _ port: PortPath) -> [String] {
        let fabric = control.withLock { $0.fabric }
        return { [state] address, path in
            guard let port = fabric.port(path) else { return [] }
            let tenant = fabric.ports[Int(port.value)].tenant
            return state.names(of: .address(address), at: fabric.trackingID(of: port))
                .map { (rank: fabric.pattern(matching: $0, of: tenant) == nil ? 1 : 0, name: $0) }
                .sorted { $0 < $1 }.map(\.name)
        }
    }

    /// The addresses that a port has resolved for a name, the most recently used first.
    package func addresses(of name: String, resolvedAt path: PortPath) -> [IPAddress] {
        let fabric = control.withLock { $0.fabric }
        return fabric.port(path).map { state.addresses(of: name, at: fabric.trackingID(of: $0)) } ?? []
    }
}
