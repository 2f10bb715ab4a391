// SPDX-License-Identifier: Apache-2.0

/// What stopping a host does to the quorum. Drained hosts count as stopped, because they were called safe to stop.
package struct QuorumForecast {
    package let losesQuorum: Bool
    /// The other voters that still run, but are drained.
    package let drainedVoters: [String]
    /// Fewer than three voters never have one to spare, so the quorum doesn't make their hosts unsafe to stop.
    package let isSafe: Bool

    package init(stopping host: String, in cluster: ClusterAnswer) {
        let voters = cluster.nodes.filter { $0.role == "voter" }
        // The failure tolerance has counted the others already.
        let working = voters.filter { $0.status != "down" && $0.shortfall == nil }
        drainedVoters = working.filter { $0.isDrained == true && $0.name != host }.map(\.name)
        losesQuorum = voters.contains { $0.name == host } && cluster.failureTolerance <= drainedVoters.count
        isSafe = !losesQuorum || voters.count < 3
    }
}
