// SPDX-License-Identifier: Apache-2.0
import Datapath
import Founding
import Linux
import Store
import Synchronization
import Topology

/// The parts of `node.json` that change while the node runs: pending addresses, and those that the host has had.
final class IdentityFile: Sendable {
    private let directory: NodeDirectory
    private struct State {
        var identity: NodeDirectory.Identity
        /// Whether the file is older than `identity`.
        var isUnsaved = false
        /// Whether tunnels use the pending addresses. That ends when a leader has decided on them.
        var forwardsAhead: Bool
    }
    private let state: Mutex<State>
    /// Writes the file. A disk that hangs holds up nothing else.
    private let writer: SerialThread
    private let isWriting = Atomic(false)

    init(_ identity: NodeDirectory.Identity, in directory: NodeDirectory) throws(SystemError) {
        self.directory = directory
        state = Mutex(State(identity: identity, forwardsAhead: identity.renumbering != nil))
        writer = try SerialThread("sel-identity")
    }

    var current: NodeDirectory.Identity { state.withLock { $0.identity } }
    var isSaved: Bool { state.withLock { !$0.isUnsaved } }

    /// Takes effect at once. The file follows.
    func edit(_ change: (inout NodeDirectory.Identity) -> Void) {
        state.withLock { state in
            let before = state.identity
            change(&state.identity)
            if state.identity != before { state.isUnsaved = true }
        }
        save()
    }

    /// Begins to write the file, if it is outdated. Call it again to repeat a write that failed.
    func save() {
        guard state.withLock({ $0.isUnsaved }), !isWriting.exchange(true, ordering: .acquiring) else { return }
        writer.add { [self] in
            defer { isWriting.store(false, ordering: .releasing) }
            let identity = current
            DroppedErrors.attempt("the node's addresses aren't saved") {
                try directory.write(identity)
                state.withLock { $0.isUnsaved = $0.identity != identity }
            }
        }
    }

    /// The topology to forward by. It has the pending tunnel addresses, so that hosts that got them reach each other
    /// without a majority. Its encryption is never older than the file's.
    func topology(of cluster: ClusterState) -> Topology {
        var topology = cluster.topology
        state.withLock { $0.identity.encryptedZones }?.enforce(in: &topology)
        guard let changes = state.withLock({ $0.forwardsAhead ? $0.identity.changes : nil }) else { return topology }
        let recorded = AddressBook(cluster)
        let book = recorded.changed(by: changes)
        guard changes.keys.allSatisfy({ book.collision(of: $0, since: recorded) == nil }) else { return topology }
        for host in book.changedHosts(of: topology) { topology.hosts[host.name] = host }
        return topology
    }

    /// Makes ``topology(of:)`` that of the cluster. Returns false if it was already.
    func endForwardingAhead() -> Bool { state.withLock { exchange(&$0.forwardsAhead, with: false) } }
}
