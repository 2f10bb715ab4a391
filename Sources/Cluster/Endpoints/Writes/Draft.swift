// SPDX-License-Identifier: Apache-2.0
import Reachability
import Store
import Topology

/// A change in the making: its operations, and the objects that it was planned from.
///
/// Every object that is read or written through a draft is pinned: the log applies the change only if the object still
/// has the revision that was seen. So a check holds at the moment when the change takes effect.
package struct Draft: Sendable {
    /// The state that the change is planned from.
    package let state: ClusterState
    /// Conditions of the client. Unlike pins, they aren't renewed when they fail.
    package var conditions: [Transaction.Precondition] = []
    /// Whether the change is only checked.
    package var isDryRun = false
    package private(set) var operations: [Transaction.Operation] = []
    /// The objects as the change leaves them; `nil` for deleted ones.
    package private(set) var changed: [ObjectKey: TopologyObject?] = [:]
    /// The ports of ``changed`` that are linked or belong to routers, by device. These are few.
    private var changedLinks: [DevicePath: Set<PortPath>] = [:]
    private var pinned: Set<ObjectKey> = []
    /// Addresses and rules that the checks of routers have looked at so far.
    var examined = 0
    /// Bounds that must hold after the change.
    var bounds: [Transaction.Precondition] = []
    /// Whether the planner has validated the result, as the reader of a whole manifest does.
    package var isValidated = false
    /// Whether it restores objects as they were, with their authors.
    var isUndo = false
    /// Whether it only changes names. Expectations then keep their meaning and their authors.
    package var isRename = false
    /// Whether `protected: true` refuses to disconnect workloads, as a strict protection does. Otherwise it only warns.
    package var honorsProtection = false
    var hasFollowedDeclarations = false
    /// Side effects and warnings for the user.
    package var notes: [String] = []
    /// Set by a review: the topology after the change, unless the log will refuse that.
    package internal(set) var outcome: Topology?
    /// The expectations that the change breaks, or makes undecidable.
    package internal(set) var breaches: [Breach] = []

    package init(_ state: ClusterState) { self.state = state }

    /// The topology before the change. Reading it pins nothing.
    package var topology: Topology { state.topology }

    package var preconditions: [Transaction.Precondition] {
        conditions + pinned.sorted().map { .revision($0, state.version(of: $0)?.modified ?? 0) } + bounds
    }

    // MARK: - Reading

    /// An object before the change.
    package mutating func old(_ key: ObjectKey) -> TopologyObject? {
        pinned.insert(key)
        return topology[key]
    }

    /// An object after the change, as far as it is planned.
    package mutating func new(_ key: ObjectKey) -> TopologyObject? { changed[key] ?? old(key) }

    /// The ports of a router, or the linked ports of a bridge, after the change and in order.
    mutating func links(of device: DevicePath) -> [Port] {
        var paths = changedLinks[device] ?? []
        if topology.routers[device] != nil {
            paths.formUnion(topology.ports.ports(of: device).map(\.path))
        } else {
            paths.formUnion(topology.ports.linked(of: device).map(\.path))
        }
        return paths.sorted().filter { !$0.isMonitor }.compactMap { new(.port($0))?.as(Port.self) }
    }

    /// A topology with the change applied.
    package func applied(to base: Topology) -> Topology {
        var result = base
        for (key, object) in changed { result[key] = object }
        return result
    }

    // MARK: - Writing

    package mutating func put(_ object: TopologyObject) {
        let key = object.key
        pinned.insert(key)
        changed[key] = object
        if let port = object.as(Port.self), port.kind == .router || port.peer != nil {
            changedLinks[key.path, default: []].insert(port.path)
        }
        operations.append(.put(object))
    }

    /// - Parameter cascade: whether the log also deletes the dependents that the object has by then. They aren't pinned.
    package mutating func delete(_ key: ObjectKey, cascade: Bool = false) {
        pinned.insert(key)
        changed[key] = .some(nil)
        operations.append(.delete(key, cascade: cascade))
    }

    /// Adds an operation on the cluster's own records, such as keys and leases.
    package mutating func add(_ operation: Transaction.Operation) { operations.append(operation) }
}
