// SPDX-License-Identifier: Apache-2.0
import Wire

/// A manifest's values for settings that commands also change: `bind`, `unbind` and `migrate` change a port's binding,
/// `member` a server's state.
///
/// An omitted setting is kept. A configured setting takes effect only if it differs from the last `apply`, so the same
/// manifest can be applied again after a machine has moved.
package struct RunningState: Sendable, Equatable {
    /// The interface of a port. Indirect, so that it takes eight bytes of each port.
    package indirect enum Binding: Sendable, Hashable {
        /// `interface: none`.
        case unbound
        /// `host` and `interface`.
        case bound(host: String, interface: String)
    }

    /// Bindings that the manifest names.
    package var bindings: [PortPath: Binding] = [:]
    /// States of servers that the manifest names, by pool and ``PoolMember/name``.
    package var memberStates: [DevicePath: [String: PoolMember.State]] = [:]

    package init() {}
}

extension RunningState {
    /// Extracts the configured settings from a parsed object, and returns the object without these records.
    package mutating func take(from object: TopologyObject) -> TopologyObject {
        if let port = object.as(Port.self) { bindings[port.path] = port.appliedBinding }
        if let pool = object.as(Pool.self), !pool.appliedStates.isEmpty { memberStates[pool.path] = pool.appliedStates }
        return object.withoutRecords
    }

    /// Merges the running state of an object into the one that a manifest draws.
    ///
    /// - Parameters:
    ///   - current: the object in force.
    ///   - topology: the topology in force.
    func merge(_ current: TopologyObject?, in topology: Topology, into object: inout TopologyObject) {
        if var port = object.as(Port.self) {
            let old = current?.as(Port.self)
            let applied = bindings[port.path]
            if let old, applied == nil || applied == old.appliedBinding {
                switch (port.attachment, old.attachment) {
                case (.peer, _), (_, .peer): break
                default: port.attachment = old.attachment
                }
            }
            if let old { port.keepBindingSettings(of: old) }
            port.appliedBinding = applied
            object.content = port
        } else if var pool = object.as(Pool.self) {
            let old = current?.as(Pool.self)
            let states = Dictionary((old?.members ?? []).map { ($0.name, $0.state) }, uniquingKeysWith: { a, _ in a })
            let applied = memberStates[pool.path] ?? [:]
            for index in pool.members.indices {
                let name = pool.members[index].name
                guard let state = states[name], applied[name] == nil || applied[name] == old?.appliedStates[name]
                else { continue }
                pool.members[index].state = state
            }
            // `selvage member` takes a selected server out of service by an entry for its port.
            let names = Set(pool.members.map(\.name))
            for entry in old?.members ?? []
            where entry.state != .up && !names.contains(entry.name) && old?.appliedStates[entry.name] == nil {
                let port = entry.workload.flatMap { PortPath("\(pool.path.tenant)/\($0)") }
                if topology.entry(of: pool, selecting: port, servicePort: entry.port) != nil {
                    pool.members.append(entry)
                }
            }
            pool.appliedStates = applied
            object.content = pool
        }
    }
}

extension TopologyObject {
    /// The first format of commands with which a cluster can store learned MACs and what the last `apply` configured.
    package static let recordFormat: UInt8 = 3

    /// Takes over what a client doesn't send back when it replaces an object: what the last `apply` configured, and a learned
    /// MAC, which stays as long as the port has the same interface.
    ///
    /// - Parameter isMoving: whether the machine moves to another interface together with its port.
    package mutating func keepRecords(of current: TopologyObject?, isMoving: Bool = false) {
        if var port = self.as(Port.self), let old = current?.as(Port.self) {
            if port.appliedBinding != old.appliedBinding { port.appliedBinding = old.appliedBinding }
            if port.originalName == nil, old.originalName != nil { port.originalName = old.originalName }
            if port.guest == nil, old.guest != nil { port.guest = old.guest }
            if old.rare != nil || port.rare != nil {
                port.workloadName = old.workloadName
                port.undeclared = old.undeclared
            }
            // A client that changes something else sends the learned MAC back.
            if old.learnedAt != nil, port.mac == old.mac { port.mac = Port.derivedMAC(for: port.path) }
            port.keepMAC(of: old, isMoving: isMoving)
            // The log assigns the same key. This saves each node a copy of the port.
            port.tunnelKey = old.tunnelKey
            self = TopologyObject(port)
        } else if var pool = self.as(Pool.self), let old = current?.as(Pool.self) {
            pool.appliedStates = old.appliedStates
            content = pool
        }
        // Older clients drop the fields that they don't know.
        if let old = current?.content.ownership, old.owner != nil, content.ownership.origin == nil,
            [nil, old.owner].contains(content.ownership.owner)
        {
            content.ownership = old
        }
        if content.ownership.owner == "none" { content.ownership = Ownership() }
    }

    /// The object without its bookkeeping fields. Objects with equal results forward alike.
    var withoutRecords: TopologyObject {
        if let port = self.as(Port.self) { return TopologyObject(port.withoutRecords) }
        guard var pool = self.as(Pool.self) else { return self }
        pool.appliedStates = [:]
        return TopologyObject(pool)
    }
}

extension Port {
    var withoutRecords: Port {
        var port = self
        if appliedBinding != nil { port.appliedBinding = nil }
        if learnedAt != nil { port.learnedAt = 0 }
        return port
    }

    /// Keeps the MAC that was learned at the same interface, where none is configured.
    package mutating func keepMAC(of old: Port, isMoving: Bool = false) {
        guard let learnedAt = old.learnedAt, kind == old.kind, mac == Port.derivedMAC(for: path) else { return }
        if attachment != old.attachment, !isMoving { return }
        (mac, self.learnedAt) = (old.mac, attachment == old.attachment ? learnedAt : 0)
    }
}
