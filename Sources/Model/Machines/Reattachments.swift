// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// The workloads that a host has restarted without quorum. Pure.
///
/// Such a workload keeps its port, addresses and groups; only what ties the port to its interface changes. The host forwards
/// by these changes at once, and commits them later. Each applies only while the cluster has the port where the host found it.
package struct Reattachments: Sendable, Equatable {
    private struct Entry: Sendable, Equatable {
        /// The interfaces at which the cluster may have the port: the one that it was found at, and that of an attempted commit.
        var origins: [String]
        /// With the tunnel key of the stored port, which identifies that.
        var port: Port
        var isRenamed: Bool
    }

    package let host: String
    private var entries: [Entry] = []

    /// Docker doesn't tell which container it starts. Its ports are identified by their addresses, and names follow containers.
    package static let anonymousOwner = "docker"

    package init(host: String) { self.host = host }

    package var isEmpty: Bool { entries.isEmpty }
    /// The bound ports, as this host has them.
    package var ports: [Port] { entries.map(\.port).filter { $0.host != nil } }

    /// The topology that the host forwards by.
    package func applied(to stored: Topology) -> Topology {
        changes(to: stored).isEmpty ? stored : Self.apply(validChanges(to: stored), to: stored)
    }

    /// Adds the changes that still apply to a transaction.
    ///
    /// - Parameter isRefused: whether the cluster has refused them, so that only the former interfaces are given up.
    package func commit(in edit: inout TopologyEdit, isRefused: Bool = false) {
        let changes = isRefused ? changes(to: edit.base).map(Self.fallback) : validChanges(to: edit.base)
        for change in changes { edit.delete(change.old.key) }
        for change in changes { edit.put(change.new) }
    }

    /// Call this before a commit, whose outcome may stay unknown.
    package mutating func noteAttempt() {
        for index in entries.indices {
            entries[index].origins =
                entries[index].origins.prefix(1) + [entries[index].port.interface].compactMap(\.self)
        }
    }

    /// Takes over an edit of ``applied(to:)``. Returns `nil` if it needs quorum.
    ///
    /// The deletion of a port whose interface is gone is left to the ``PortCollector``, so the workload can start again.
    package func adding(_ edit: TopologyEdit, stored: Topology, isPresent: (String) -> Bool) -> Reattachments? {
        var result = self
        var continued: Set<PortPath> = []
        let keys = edit.changed
        guard keys.allSatisfy({ $0.kind == Port.kind }) else { return nil }
        // An unchanged port is recorded too, in case the majority has taken it.
        for port in Set(keys.map(\.portPath) + edit.connected).sorted().compactMap({ edit.topology.ports[$0] }) {
            guard let old = predecessor(of: port, in: edit.base), result.replace(old, by: port, stored: stored) else {
                return nil
            }
            continued.insert(old.path)
        }
        for old in keys.compactMap({ edit.base[$0]?.as(Port.self) }) where !continued.contains(old.path) {
            guard old.host == host, old.keep != nil, !isPresent(old.interface ?? "") else { return nil }
        }
        return Self.isValid(result.changes(to: stored), in: stored) ? result : nil
    }

    private func predecessor(of port: Port, in topology: Topology) -> Port? {
        let groups = port.withoutDeclarations.security
        func isSame(_ old: Port) -> Bool {
            old.path.device == port.path.device && Set(old.addresses) == Set(port.addresses) && old.owner == port.owner
                && old.uuid == port.uuid && old.guest?.id == port.guest?.id
                && (groups.isEmpty || groups == old.withoutDeclarations.security)
        }
        guard port.isOfWorkload, port.host ?? host == host else { return nil }
        if port.owner == Self.anonymousOwner { return topology.ports(on: host, where: isSame).first }
        return topology.ports[port.path].flatMap { isSame($0) && port.next == $0.next ? $0 : nil }
    }

    private mutating func replace(_ old: Port, by new: Port, stored: Topology) -> Bool {
        let known = entries.first { $0.port.tunnelKey == old.tunnelKey }
        guard let origins = known?.origins ?? (old.host == host ? old.interface.map { [$0] } : nil) else {
            return false
        }
        var entry = Entry(origins: origins, port: new, isRenamed: known?.isRenamed == true || new.path != old.path)
        entry.port.tunnelKey = old.tunnelKey
        guard storedPort(of: entry, in: stored) != nil else { return false }
        entries.removeAll { $0.port.tunnelKey == old.tunnelKey }
        entries.append(entry)
        return true
    }

    // MARK: - Merging

    private typealias Change = (old: Port, new: Port)

    private func storedPort(of entry: Entry, in stored: Topology) -> Port? {
        entry.origins.lazy.compactMap { stored.port(at: HostInterface(host: host, interface: $0)) }
            .first { $0.host == host && $0.tunnelKey == entry.port.tunnelKey }
    }

    /// All other fields are the cluster's, which may have changed them.
    private func changes(to stored: Topology) -> [Change] {
        entries.compactMap { entry in
            guard let old = storedPort(of: entry, in: stored) else { return nil }
            var (port, own) = (old.withoutDeclarations, entry.port.withoutDeclarations)
            port.workloadName = own.workloadName
            if entry.isRenamed { port.path = PortPath(device: old.path.device, name: own.path.name) }
            (port.attachment, port.keep, port.container) = (own.attachment, own.keep, own.container)
            (port.published, port.guest, port.aliases) = (own.published, own.guest, own.aliases)
            if own.host == nil, port.next != nil {
                port.advance()
            } else if own.awaitsMAC, old.learnedAt != nil {
                // Learning a MAC again needs quorum.
                port.learnedAt = own.host == nil ? old.learnedAt : 0
            } else {
                (port.mac, port.learnedAt) = (own.mac, own.learnedAt)
            }
            port = port.following(stored.bridges[port.path.device])
            return port == old ? nil : (old, port)
        }
    }

    /// The majority may have given a MAC or a name to another port.
    private func validChanges(to stored: Topology) -> [Change] {
        let all = changes(to: stored)
        if Self.isValid(all, in: stored) { return all }
        var valid = all.map(Self.fallback)
        for (index, change) in all.enumerated() {
            var tried = valid
            tried[index] = change
            if Self.isValid(tried, in: stored) { valid = tried }
        }
        return valid
    }

    /// A guest that can't have its new interface must not keep the old one, which may be another guest's by now.
    private static func fallback(for change: Change) -> Change {
        var port = change.old
        if port.interface != change.new.interface, !PortCollector.isContainerName(port.interface ?? "") {
            port.advance()
        }
        return (change.old, port)
    }

    private static func apply(_ changes: [Change], to stored: Topology) -> Topology {
        var topology = stored
        for change in changes { topology.ports[change.old.path] = nil }
        for change in changes { topology.ports[change.new.path] = change.new }
        return topology
    }

    private static func isValid(_ changes: [Change], in stored: Topology) -> Bool {
        let topology = apply(changes, to: stored)
        return topology.ports.count == stored.ports.count
            && topology.problems(after: TopologyDifference(from: stored, to: topology)).isEmpty
    }
}

extension Reattachments {
    /// A count, and for each entry its origins, whether it is renamed, and its port as the log stores it.
    package var bytes: [UInt8] {
        var out = ByteWriter()
        out.list(entries) { out, entry in
            out.list(entry.origins) { $0.text($1) }
            out.number(UInt8(entry.isRenamed ? 1 : 0))
            TopologyObject(entry.port).encode(&out)
        }
        return out.bytes
    }

    package init(host: String, bytes: [UInt8]) throws(MalformedBytes) {
        self.host = host
        var reader = ByteReader(bytes)
        entries = try reader.list { reader throws(MalformedBytes) in
            let origins = try reader.list { reader throws(MalformedBytes) in try reader.text() }
            let isRenamed = try reader.number() as UInt8 != 0
            guard let port = try TopologyObject(from: &reader).as(Port.self) else { throw MalformedBytes("not a port") }
            return Entry(origins: origins, port: port, isRenamed: isRenamed)
        }
    }
}
