// SPDX-License-Identifier: Apache-2.0
import Consensus
import Store

/// One of two voters has no quorum by itself. Once an operator has deleted the other's Node, the API server breaks the tie.
extension ChartPod {
    /// Whether this node alone may recover the cluster. It has every committed entry, since each needed both voters.
    ///
    /// The survivor lists the other voter as removed, by compare-and-swap. So they can't both win, and the loser joins again.
    func claimRecovery(by own: NodeID, of cluster: String, without other: NodeRecord) async throws -> Bool {
        guard var info = try await clusterInfo(), info.cluster == cluster, !info.removed.contains(own.description)
        else { return false }
        if info.removed.contains(other.id.description) { return true }
        guard info.hosts.contains(other.name), case let hosts = try await nodes().map(\.host),
            !hosts.contains(other.name), try await node(nodeName) != nil
        else { return false }
        info.removed.append(other.id.description)
        try await write(info)
        return true
    }
}
