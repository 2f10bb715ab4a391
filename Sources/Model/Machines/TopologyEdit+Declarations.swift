// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Keeps the ports of containers and guests and their bridges' declarations in agreement.
extension TopologyEdit {
    /// Stores a port that a runtime or hypervisor has changed. Changes must start from ``Port/withoutDeclarations``.
    @discardableResult
    package mutating func putWorkload(_ port: Port) -> Port {
        let declared = port.following(topology.bridges[port.path.device])
        put(declared)
        return declared
    }

    /// Turns a user's change of a port into a declaration, which outlives the port.
    package mutating func declare(changesFrom old: Port, to new: Port) {
        guard var bridge = topology.bridges[new.path.device] else { return }
        let before = bridge
        let port = bridge.declare(changesFrom: old, to: new, as: topology.declarationName(for: new))
        if bridge != before { put(bridge) }
        putWorkload(port)
    }

    /// Applies a bridge's changed declarations to its ports. Returns notes for the user.
    package mutating func applyDeclarations(of path: DevicePath, since old: Bridge?) -> [String] {
        guard let bridge = topology.bridges[path] else { return [] }
        let before = old ?? Bridge(path: path)
        var changed = Bridge(path: path)
        for declaration in bridge.workloads + before.workloads
        where bridge.declaration(named: declaration.name) != before.declaration(named: declaration.name) {
            changed.setDeclaration(declaration)
        }
        var notes: [String] = []
        for var port in topology.ports(of: path) where port.takesDeclarations {
            let news = changed.declarations(for: port)
            if news.isEmpty { continue }
            if news.contains(where: { $0.addresses != nil }) {
                let declared = topology.freeDeclaredAddresses(of: port)
                if port.guest != nil {
                    port.take(declared)
                } else if !declared.allSatisfy(port.addresses.contains) {
                    // The runtime has configured the container's interface, and wouldn't notice.
                    let step = port.owner == Reattachments.anonymousOwner ? "is started with --ip" : "restarts"
                    notes.append("warning: \(port.path) keeps its address until it \(step)")
                }
            }
            putWorkload(port)
        }
        return notes
    }
}

extension Topology {
    /// The addresses that one workload has, although they are declared for another.
    ///
    /// - Parameter old: an earlier topology. An address that a port already had there counts only if its declaration is new.
    package func declarationConflicts(on path: DevicePath, since old: Topology) -> [Problem] {
        guard let bridge = bridges[path] else { return [] }
        let declared = Dictionary(
            bridge.workloads.flatMap { entry in (entry.addresses ?? []).map { ($0.address, entry.name) } }
        ) { first, _ in first }
        if declared.isEmpty { return [] }
        return ports(of: path).flatMap { near -> [Problem] in
            let port = near.peer.flatMap { ports[$0] } ?? near
            return port.addresses.compactMap { own in
                guard let name = declared[own.address], port.guest?.deletedAt == nil,
                    !port.takesDeclarations || !bridge.declarations(for: port).contains(where: { $0.name == name })
                else { return nil }
                let wasDeclared = old.bridges[path]?.declaration(named: name)?.addresses?.contains(own) == true
                if wasDeclared, old.ports[port.path]?.addresses.contains(own) == true { return nil }
                return Problem(
                    own.address, "belongs to \(port.path), and is declared for workload \(name)",
                    remedy: "give one of them another address")
            }
        }
    }
}
