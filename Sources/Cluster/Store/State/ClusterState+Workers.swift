// SPDX-License-Identifier: Apache-2.0
import Consensus
import Machines
import Topology

/// With `restrictWorkers`, root on a learner's host can change only what concerns that host.
extension ClusterState {
    package func isWorker(_ node: NodeID) -> Bool { nodes[node]?.role != .voter && topology.restrictsWorkers }

    /// The problem of the first operation that a worker may not propose; `nil` if it may propose all.
    ///
    /// - Parameters:
    ///   - isNew: whether the command fails unless the object doesn't exist yet.
    ///   - isRunning: whether another host's node is up.
    package func problem(
        of operations: [Transaction.Operation], byWorker node: NodeID, isNew: (ObjectKey) -> Bool = { _ in false },
        isRunning: @escaping (String) -> Bool
    ) -> Problem? {
        guard let host = nodes[node]?.name else { return WorkerRights.reserved("the cluster") }
        var changes: [WorkerRights.Change] = []
        for operation in operations {
            switch operation {
            case .put(let object): changes.append((isNew(object.key) ? nil : topology[object.key], object))
            case .delete(let key, cascade: false) where !isNew(key) && topology[key] != nil:
                changes.append((topology[key], nil))
            case .delete(let key, _): return WorkerRights.reserved(key.label)
            case .putNode, .recordKeys, .lease, .release, .useKey:
                if operation.needsVote(of: node) || operation.renames(in: self) { fallthrough }
            default: return WorkerRights.reserved("the cluster")
            }
        }
        return WorkerRights(of: host, in: topology, isRunning: isRunning).problem(of: changes)
    }

    /// Why the leader doesn't log a worker's command; `nil` if it does.
    ///
    /// The log may hold entries that this state lacks. So the command must pin each object that it changes: then it takes effect
    /// only if the object is still the one that was checked.
    package func refusal(of transaction: Transaction, byWorker node: NodeID, isRunning: @escaping (String) -> Bool)
        -> Refusal?
    {
        // In another node's session, a command would pass for that node's next one, which would then be skipped.
        if !node.owns(session: transaction.session.client) { return .forbidden }
        var pins: [ObjectKey: UInt64] = [:]
        for case .revision(let key, let revision) in transaction.preconditions {
            // The worker has applied more of the log than this leader. It tries again.
            if revision > topology.revision { return .transferring }
            // The command will fail as a conflict, and the worker will plan again.
            if revision > 0, version(of: key)?.modified != revision { return nil }
            pins[key] = revision
        }
        for operation in transaction.operations {
            if case .put(let object) = operation, pins[object.key] == nil { return .forbidden }
            if case .delete(let key, _) = operation, pins[key] == nil { return .forbidden }
        }
        let problem = problem(
            of: transaction.operations, byWorker: node, isNew: { pins[$0] == 0 }, isRunning: isRunning)
        return problem == nil ? nil : .forbidden
    }
}

/// The upper 24 bits of a session's number are the lower ones of its node's ID.
extension NodeID {
    package var sessionPrefix: UInt64 { value << 40 }

    package func owns(session client: UInt64) -> Bool { client >> 40 == sessionPrefix >> 40 }
}
