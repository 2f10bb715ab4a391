// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections

/// An index of the ports that use or provide services; usually small.
package struct ServedPorts: Sendable {
    private var roles = TreeDictionary<PortPath, Role>()

    /// A port's role: service user, service port, or both.
    private struct Role: Sendable {
        var hops: [ServiceHop] = []
        /// User counts by service tag.
        var uses: [UInt16: [Use: Int]] = [:]

        var isEmpty: Bool { hops.isEmpty && uses.isEmpty }

        mutating func count(_ use: Use, _ vlan: UInt16, _ step: Int) {
            var same = uses.removeValue(forKey: vlan) ?? [:]
            let count = (same[use] ?? 0) + step
            same[use] = count > 0 ? count : nil
            uses[vlan] = same.isEmpty ? nil : same
        }
    }

    /// The network of a service's users, and the return port.
    struct Use: Hashable, Sendable {
        /// The network: the bridge, and the VLAN there.
        var bridge: DevicePath
        /// See ``bridge``.
        var vlan: VLANMode
        /// The service's other port; the same where there is one only.
        var other: PortPath
    }

    /// Whether no port goes through a service.
    package var isEmpty: Bool { roles.isEmpty }

    /// Ports that go through services, unordered.
    package var keys: some Sequence<PortPath> { roles.lazy.filter { !$0.value.hops.isEmpty }.map(\.key) }

    /// The services of each port in ``keys``.
    package var values: some Sequence<[ServiceHop]> { roles.values.lazy.map(\.hops).filter { !$0.isEmpty } }

    /// A port's services, if any.
    package subscript(_ port: PortPath) -> [ServiceHop]? {
        guard let hops = roles[port]?.hops, !hops.isEmpty else { return nil }
        return hops
    }

    /// Whether other ports redirect traffic to this port.
    package func isService(_ port: PortPath) -> Bool { roles[port]?.uses.isEmpty == false }

    /// User counts for a service port and tag.
    func sharing(_ port: PortPath, _ vlan: UInt16) -> [Use: Int] { roles[port]?.uses[vlan] ?? [:] }

    /// Updates the index after a port's services or VLAN changed.
    mutating func replace(_ path: PortPath, _ old: Port?, _ new: Port?) {
        for (port, step) in [(old, -1), (new, 1)] {
            guard let port else { continue }
            for hop in port.services {
                for end in hop.ports {
                    let use = Use(
                        bridge: path.device, vlan: port.vlan, other: end == hop.near ? hop.far : hop.near)
                    change(end) { $0.count(use, hop.vlan, step) }
                }
            }
        }
        change(path) { $0.hops = new?.services ?? [] }
    }

    private mutating func change(_ port: PortPath, _ body: (inout Role) -> Void) {
        // Taken out, so that it changes in place.
        var role = roles.removeValue(forKey: port) ?? Role()
        body(&role)
        if !role.isEmpty { roles[port] = role }
    }
}
