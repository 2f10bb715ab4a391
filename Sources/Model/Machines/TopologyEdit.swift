// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// A change in the making. Planners edit a copy of the topology; the objects that differ become one transaction.
package struct TopologyEdit: Sendable {
    package let base: Topology
    package private(set) var topology: Topology
    private var touched: Set<ObjectKey> = []

    /// Whether the host lacks quorum, so that only ``Reattachments`` are possible.
    package let isLocal: Bool
    /// The ports whose workloads have started, even if nothing had to change.
    package internal(set) var connected: [PortPath] = []

    package init(_ topology: Topology, isLocal: Bool = false) {
        (base, self.topology, self.isLocal) = (topology, topology, isLocal)
    }

    /// The keys of the objects that differ from ``base``, in order.
    package var changed: [ObjectKey] { touched.filter { base[$0] != topology[$0] }.sorted() }

    /// The number of objects that were written, changed or not.
    package var touchedCount: Int { touched.count }

    package mutating func put(_ object: any ObjectType) {
        var object = TopologyObject(object)
        object.assignedKey = base[object.key]?.assignedKey ?? 0
        topology[object.key] = object
        touched.insert(object.key)
    }

    /// Gives an owner to all objects that were written, except ports, which follow their devices.
    package mutating func claim(for owner: String) {
        for key in touched where key.kind != Port.kind { topology[key]?.content.ownership.owner = owner }
    }

    package mutating func delete(_ key: ObjectKey) {
        topology[key] = nil
        touched.insert(key)
    }
}

/// The reason why a machine can't be connected.
package struct MachineError: ExplainedError {
    /// The raw values are problem types of the API.
    package enum Kind: String, Sendable {
        case invalid
        case notFound = "not-found"
        case conflict
        case inUse = "in-use"
        case noFreeAddress = "no-free-address"
    }

    package let kind: Kind
    package let problem: Problem
    package var explanation: Explanation { problem.explanation }
    package var description: String { explanation.line }

    package init(_ kind: Kind, _ object: some CustomStringConvertible, _ reason: String, _ remedy: String) {
        (self.kind, problem) = (kind, Problem(object, reason, remedy: remedy))
    }
}
