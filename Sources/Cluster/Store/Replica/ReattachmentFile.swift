// SPDX-License-Identifier: Apache-2.0
import Linux
import Log
import Machines
import Synchronization
import Topology

/// A host's ``Reattachments``. They are kept in a file until they are committed, since workloads outlive the node.
package final class ReattachmentFile: Sendable {
    private struct State {
        var current: Reattachments
        var generation: UInt64 = 0
        /// The result of applying them to a stored revision.
        var applied: (revision: UInt64, topology: Topology)?
    }

    private let path: String
    private let state: Mutex<State>
    /// The ports that the majority had moved or deleted, by the interface that has lost them.
    package let lost = Mutex<[String: PortPath]>([:])
    /// Edits and commits take turns.
    package let turns = Turns()

    init(directory: String, host: String) {
        let path = directory + "/reattachments"
        let saved = DroppedErrors.attempt("workloads that started without quorum may need a restart") {
            try Files.read(path).map { try Reattachments(host: host, bytes: $0) }
        }
        self.path = path
        state = Mutex(State(current: saved.flatMap(\.self) ?? Reattachments(host: host)))
    }

    package var current: Reattachments { state.withLock { $0.current } }
    /// Increases with each change.
    package var generation: UInt64 { state.withLock { $0.generation } }

    func applied(to stored: Topology) -> Topology {
        state.withLock { state in
            if state.current.isEmpty { return stored }
            if let applied = state.applied, applied.revision == stored.revision { return applied.topology }
            let topology = state.current.applied(to: stored)
            state.applied = (stored.revision, topology)
            return topology
        }
    }

    fileprivate func store(_ new: Reattachments) async throws {
        let thread = try SerialThread("sel-reattach")
        defer { thread.finish() }
        try await thread.run { [path] in
            if new.isEmpty { Files.remove(path) } else { try Files.replace(path, new.bytes) }
        }
        state.withLock { $0 = State(current: new, generation: $0.generation + 1) }
    }
}

extension Replica {
    /// ``state`` with this host's reattachments: what it forwards by.
    package var localState: ClusterState {
        var state = state
        state.topology = reattachments.applied(to: state.topology)
        return state
    }

    /// Call this only in a turn of ``ReattachmentFile/turns``.
    package func store(_ new: Reattachments) async throws {
        if new == reattachments.current { return }
        try await reattachments.store(new)
        notify(StateChanges(topology: true, leases: false, cluster: false))
    }
}
