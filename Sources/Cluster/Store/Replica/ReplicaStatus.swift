// SPDX-License-Identifier: Apache-2.0
import Consensus

/// The status of a replica.
package struct ReplicaStatus: Sendable {
    package var id: NodeID
    /// Its role, term and leader.
    package var agreement: Status
    /// The last entry of its log.
    package var last: LogPosition
    /// The last entry that it knows to be committed.
    package var commit: LogIndex
    /// The last entry applied to its state.
    package var applied: LogIndex
    /// The first entry that its log still contains.
    package var first: LogIndex
    /// The members in force.
    package var members: Members
    /// The voters as of the last finished change of members.
    package var settledVoters: [NodeID]
    /// The other members and nodes.
    package var peers: [Peer]
    /// Median and 99th percentile of the latest writes to the log, in milliseconds.
    package var writeLatency: (median: Double, p99: Double)?
    /// Seconds since there was a leader; `nil` while there is one.
    package var leaderlessSeconds: Double?
    package var counters: TransportCounters
    /// The latest refused connections, with reasons.
    package var refusals: [String]
    /// Texts of the alarms that concern the cluster.
    package var alarms: [String]
    /// Digests of the state at some entries. Nodes compare them in order to detect differences.
    package var digests: [(index: LogIndex, digest: StateDigest)]
    /// The reason why it left the consensus; `nil` while it takes part.
    package var stopped: String?
    /// Members that the cluster can't rely on.
    package var shortfalls: [Shortfall] = []

    /// A leader's view of another member, and this node's connection to it.
    package struct Peer: Sendable {
        package var id: NodeID
        /// The last entry up to which its log matches; `nil` unless this node leads.
        package var match: LogIndex?
        /// Seconds since it was heard; `nil` unless this node leads.
        package var silenceSeconds: Double?
        /// A description of the replication to it; `nil` unless this node leads.
        package var replication: String?
        package var isConnected: Bool
        package var failure: LinkFailure?
        /// The version of its program when it last connected.
        package var program: String?
    }
}
