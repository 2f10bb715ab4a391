// SPDX-License-Identifier: Apache-2.0
import Consensus
import HashTreeCollections
import Topology

extension ClusterState {
    /// The state with which the same cluster continues after a recovery.
    ///
    /// - Parameter removal: removes the lost nodes.
    func recovered(by removal: Transaction, at info: SnapshotInfo) throws -> ClusterState {
        var state = self
        state.applied.index = info.position.index - 1
        let entry = Entry(term: info.position.term, index: info.position.index, content: .command([]))
        if case .failed(_, let problems)? = try state.apply(entry, decoded: removal).outcome, let first = problems.first
        {
            throw StoreRefusal.refused("\(first.object): \(first.reason)", first.remedy)
        }
        state.members = info.members
        // Other survivors may have later revisions, and revisions must not go back.
        state.topology.revision = info.position.index
        return state
    }

    /// Converts this state into that of a new cluster with a single node. The topology and API keys stay. The other nodes,
    /// and all tokens, authorities, flow state keys and leases are dropped. So are the records of clients'
    /// certificates, which end with their authority.
    ///
    /// - Parameters:
    ///   - keyHash: the SHA-256 of the node's public key.
    ///   - host: the node's host with its current addresses.
    ///   - position: the start of the new cluster's log; not before this state's position.
    package func refounded(
        as record: ClusterRecord, node: NodeRecord, keyHash: String = "", authority: AuthorityRecord, host: Host,
        at position: LogPosition
    ) -> ClusterState {
        var state = ClusterState()
        state.applied = position
        state.members = Members(voters: [node.id])
        state.cluster = record
        state.format = format
        state.topology = topology
        state.versions = versions
        state.tenants = tenants
        if state.topology.hosts[host.name] != host {
            state.topology.hosts[host.name] = host
            state.topology.revision = position.index
            let key = ObjectKey.host(host.name)
            let version = Version(
                created: versions[key]?.version.created ?? position.index, modified: position.index)
            let row = ClusterState.row(TopologyObject(host), version)
            state.versions[key] = Stamp(
                version: version, hash: StateDigest(of: row, named: .object(key)), size: row.count)
        }
        state.nextTunnelKey = nextTunnelKey
        state.takenTunnelKeys = takenTunnelKeys
        state.keys = keys
        state.changeLog = changeLog
        state.trials = trials
        state.nodes = [node.id: node]
        state.authorities = [authority.fingerprint: authority]
        if format >= ClusterSettings.format {
            state.authorities[authority.fingerprint]?.requiresRecords = true
            state.nodeKeys = [node.id: [keyHash]]
        }
        state.removed = removed
        state.knownSecrets = knownSecrets
        for other in nodes.values where other.id != node.id {
            state.removed[other.id] = RemovedNode(id: other.id, name: other.name, at: node.joined)
        }
        for key in state.rowKeys where key.isInSum {
            if let row = state.row(key) { state.sum.add(StateDigest(of: row, named: key)) }
        }
        return state
    }
}

extension StateStore {
    /// Durably replaces the stored state. Only for a node that isn't running.
    package func overwrite(with state: ClusterState) throws(StoreError) { try replace(with: state) }
}
