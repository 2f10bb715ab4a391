// SPDX-License-Identifier: Apache-2.0

/// The cluster's status as seen by one node.
package struct ClusterAnswer: Codable, Sendable {
    package var cluster: String
    package var name: String
    /// Name of the responding node.
    package var node: String
    package var leader: String?
    /// The Raft term.
    package var term: UInt64
    /// Index of the last entry in this node's log.
    package var lastIndex: UInt64
    /// Index of the first entry that this node's log still holds.
    package var firstIndex: UInt64
    /// Entries up to this index are committed.
    package var commitIndex: UInt64
    /// Index of the last entry applied to this node's state.
    package var appliedIndex: UInt64
    /// Topology revision.
    package var revision: UInt64
    /// Digest of this node's state. Equal on all nodes with the same `appliedIndex`.
    package var digest: String
    /// Whether a change of voters is in progress.
    package var isChanging: Bool
    /// Number of further voters that can fail before the cluster loses its quorum.
    package var failureTolerance: Int
    /// Median duration of recent log writes.
    package var writeMedianMilliseconds: Double?
    /// 99th percentile of recent log writes.
    package var writeP99Milliseconds: Double?
    /// Seconds without a leader. `nil` if there is one.
    package var leaderlessSeconds: Double?
    /// Frames to other nodes that were dropped because a queue was full.
    package var droppedFrames: UInt64
    /// Connections from other nodes that were rejected.
    package var refusedConnections: UInt64
    /// Reasons of recent rejections.
    package var refusals: [String]
    /// Problems that need an operator's attention.
    package var alarms: [String]
    /// Sorted by name.
    package var nodes: [NodeAnswer]
    /// The newest command format that the cluster logs. Hidden from tenants.
    package var format: Int?
    /// Remaining steps of an upgrade. `nil` if it is finished.
    package var upgrade: String?
    /// Whether learners are workers. Hidden from tenants.
    package var restrictsWorkers: Bool?

    package init(
        cluster: String, name: String, node: String, leader: String? = nil, term: UInt64, lastIndex: UInt64,
        firstIndex: UInt64, commitIndex: UInt64, appliedIndex: UInt64, revision: UInt64, digest: String,
        isChanging: Bool, failureTolerance: Int, writeMedianMilliseconds: Double? = nil,
        writeP99Milliseconds: Double? = nil, leaderlessSeconds: Double? = nil, droppedFrames: UInt64,
        refusedConnections: UInt64, refusals: [String], alarms: [String], nodes: [NodeAnswer], format: Int? = nil,
        upgrade: String? = nil
    ) {
        self.cluster = cluster
        self.name = name
        self.node = node
        self.leader = leader
        self.term = term
        self.lastIndex = lastIndex
        self.firstIndex = firstIndex
        self.commitIndex = commitIndex
        self.appliedIndex = appliedIndex
        self.revision = revision
        self.digest = digest
        self.isChanging = isChanging
        self.failureTolerance = failureTolerance
        self.writeMedianMilliseconds = writeMedianMilliseconds
        self.writeP99Milliseconds = writeP99Milliseconds
        self.leaderlessSeconds = leaderlessSeconds
        self.droppedFrames = droppedFrames
        self.refusedConnections = refusedConnections
        self.refusals = refusals
        self.alarms = alarms
        self.nodes = nodes
        self.format = format
        self.upgrade = upgrade
    }
}

/// Status of a cluster node.
package struct NodeAnswer: Codable, Sendable {
    package var name: String
    package var id: String
    /// Current Raft role: `voter`, `learner`, `joining`, `leaving`, or `none` if the node isn't a member yet.
    package var role: String
    /// Configured role: `voter` or `learner`.
    package var wanted: String
    package var isLeader: Bool
    /// `up`, `down`, or `unknown` if the responding node can't tell.
    package var status: String
    /// Address for other nodes, as `address:port`.
    package var peerAddress: String
    /// Address of the HTTP API, as `address:port`.
    package var apiAddress: String
    /// Version of the node's program.
    package var version: String
    /// Last log index at which the node's log matches the leader's. `nil` if the leader doesn't answer.
    package var matchIndex: UInt64?
    /// Seconds since the leader last received a message from the node. `nil` if the leader doesn't answer.
    package var lastContactSeconds: Double?
    /// State of log replication to the node. `nil` if the leader doesn't answer.
    package var replication: String?
    /// The reason why the responding node can't reach this one.
    package var problem: String?
    /// The reason why the cluster can't rely on the node although it is up. Such a voter doesn't count as a reserve.
    package var shortfall: String?
    /// RFC 3339.
    package var certificateExpires: String
    /// Membership state at the responding node: `alive`, `suspect`, `dead` or `left`. `nil` for the responding node itself.
    package var gossip: String?
    /// Seconds since the last change of `gossip`.
    package var gossipSeconds: Double?
    /// Set if the node's host is drained.
    package var isDrained: Bool?

    package init(
        name: String, id: String, role: String, wanted: String, isLeader: Bool, status: String, peerAddress: String,
        apiAddress: String, version: String, matchIndex: UInt64? = nil, lastContactSeconds: Double? = nil,
        replication: String? = nil, problem: String? = nil, shortfall: String? = nil, certificateExpires: String,
        gossip: String? = nil, gossipSeconds: Double? = nil
    ) {
        self.name = name
        self.id = id
        self.role = role
        self.wanted = wanted
        self.isLeader = isLeader
        self.status = status
        self.peerAddress = peerAddress
        self.apiAddress = apiAddress
        self.version = version
        self.matchIndex = matchIndex
        self.lastContactSeconds = lastContactSeconds
        self.replication = replication
        self.problem = problem
        self.shortfall = shortfall
        self.certificateExpires = certificateExpires
        self.gossip = gossip
        self.gossipSeconds = gossipSeconds
    }
}
