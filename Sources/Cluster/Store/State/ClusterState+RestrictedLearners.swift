// SPDX-License-Identifier: Apache-2.0
import Consensus
import Topology

/// With `restrictLearners`, root on a Kubernetes worker can change only what concerns that worker.
extension ClusterState {
    package func isRestricted(_ node: NodeID) -> Bool {
        nodes[node]?.role != .voter && topology.kubernetesClusters.contains(where: \.settings.restrictsLearners)
    }

    /// Why the leader doesn't log a restricted learner's command; `nil` if it does.
    func refusal(ofRestricted transaction: Transaction, by node: NodeID) -> Refusal? {
        guard let host = nodes[node]?.name else { return .forbidden }
        var pinned: Set<ObjectKey> = []
        for case .revision(let key, let revision) in transaction.preconditions where revision > 0 {
            // The learner has applied more of the log than this leader. It tries again.
            if revision > topology.revision { return .transferring }
            // The command will fail as a conflict, and the learner will plan again.
            if version(of: key)?.modified != revision { return nil }
            pinned.insert(key)
        }
        for operation in transaction.operations {
            switch operation {
            case .putNode, .lease, .release, .useKey: continue
            case .put(let object) where pinned.contains(object.key) && isOwnChange(object, of: host): continue
            default: return .forbidden
            }
        }
        return nil
    }

    private func isOwnChange(_ object: TopologyObject, of host: String) -> Bool {
        if let new = object.as(Host.self), var old = topology.hosts[host] {
            old.tunnelAddresses = new.tunnelAddresses
            return old == new
        }
        guard let new = object.as(Port.self), var old = topology.ports[new.path], old.scheduledOn == host,
            new.attachment == .none || new.host == host
        else { return false }
        (old.attachment, old.keep, old.tunnelKey) = (new.attachment, new.keep, new.tunnelKey)
        (old.published, old.container) = (new.published, new.container)
        return old == new
    }
}
