// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Marks ports of a bridge, on any hosts, that lead to the same external network. Only one forwards at a time, which
/// prevents loops ("single-active", RFC 7432 section 14.1.1).
package struct EthernetSegment: Sendable, Hashable {
    /// Scoped to the bridge.
    package var name: String
    /// 0 to 65535. The working port with the highest preference forwards; the first name wins a tie.
    package var preference: UInt16

    package init(name: String, preference: UInt16 = 100) { (self.name, self.preference) = (name, preference) }
}

extension Topology {
    /// All ports of a port's segment, sorted by name; empty without a segment.
    package func members(ofSegmentAt path: PortPath) -> [Port] {
        guard let segment = ports[path]?.segment else { return [] }
        return ports(of: path.device).filter { $0.segment?.name == segment.name }
    }

    /// Hosts' own cards are mostly in one LAN, which a loop would flood.
    func checkSharedCards(beside port: Port, _ found: inout [Problem]) {
        let other = ports(of: port.path.device).first {
            $0.card != nil && $0.path != port.path && ($0.segment == nil || port.segment == nil)
        }
        guard let other else { return }
        found.add(
            port.path, "uses a shared NIC, as does \(other.path), which may cause a loop",
            remedy: "give both the same segment, or different ones if they are in different LANs")
    }

    func checkSegment(of port: Port, _ found: inout [Problem]) {
        guard let segment = port.segment else { return }
        func problem(_ text: String, _ remedy: String) { found.add(port.path, text, remedy: remedy) }
        guard port.kind == .bridge else {
            return problem("is a router's port in segment \(segment.name)", "move it to a bridge, or remove segment")
        }
        if !isValidName(segment.name) {
            problem("segment \"\(segment.name)\" isn't a valid name", "use letters, digits, - and _")
        }
        if case .peer = port.attachment {
            problem(
                "is a link in segment \(segment.name)",
                "set segment only on ports that are bound to an interface")
        }
        if !port.addresses.isEmpty {
            problem(
                "is in segment \(segment.name) and has addresses", "remove the addresses: L2 gateway ports have none")
        }
        if ports.served.isService(port.path) || !port.services.isEmpty {
            problem(
                "is in segment \(segment.name) and is part of a service chain",
                "use workload ports for service chaining")
        }
        // Report the conflict once, at the later port.
        if let other = members(ofSegmentAt: port.path).first(where: {
            $0.path < port.path && $0.vlan != port.vlan
        }) {
            problem(
                "is in segment \(segment.name) with \(other.path), which has different VLANs",
                "give both the same vlan or trunk: they connect to the same network")
        }
    }
}
