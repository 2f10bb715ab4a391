// SPDX-License-Identifier: Apache-2.0
import Answers
import Consensus
import Gossip
import Linux
import Store
import Topology

extension ClusterAnswer {
    /// - Parameter known: the leader's view of the nodes, by id; `nil` if no leader answers.
    package init(
        cluster: String, name: String, node: String, _ status: ReplicaStatus, _ state: ClusterState,
        known: [String: PeerKnowledge]?, membership: Membership, upgrade: String?
    ) {
        let leader = status.agreement.leader
        let nodes = state.nodes.values.sorted { $0.name < $1.name }.map { node in
            var answer = NodeAnswer(node, status, membership, known?[node.id.description], hasKnowledge: known != nil)
            if state.topology.isDrained(node.name) { answer.isDrained = true }
            return answer
        }
        var alive = Set(nodes.filter { $0.status != "down" }.map(\.id))
        alive.subtract(status.shortfalls.map(\.node.description))
        // The leader may not get entries to a node whose requests it doesn't answer.
        if known == nil { alive.remove(status.id.description) }
        let spare = { (voters: [NodeID]) in voters.count { alive.contains($0.description) } - (voters.count / 2 + 1) }
        let tolerance = min(spare(status.members.voters), spare(status.settledVoters))
        self.init(
            cluster: cluster, name: name, node: node,
            leader: leader.map { state.nodes[$0]?.name ?? "node \($0)" }, term: status.agreement.term,
            lastIndex: status.last.index, firstIndex: status.first, commitIndex: status.commit,
            appliedIndex: status.applied, revision: state.topology.revision, digest: state.digest.description,
            isChanging: status.members.voters != status.settledVoters,
            failureTolerance: leader == nil ? 0 : max(0, tolerance),
            writeMedianMilliseconds: status.writeLatency?.median, writeP99Milliseconds: status.writeLatency?.p99,
            leaderlessSeconds: status.leaderlessSeconds, droppedFrames: status.counters.dropped,
            refusedConnections: status.counters.refused + status.counters.turnedAway, refusals: status.refusals,
            alarms: status.alarms, nodes: nodes, format: Int(state.format), upgrade: upgrade)
        restrictsWorkers = state.topology.restrictsWorkers
    }
}

extension ClusterAnswer {
    /// The status without nodes, addresses, versions and alarms. All required fields stay, because clients decode them.
    var forTenants: ClusterAnswer {
        ClusterAnswer(
            cluster: cluster, name: name, node: "hidden", leader: leader == nil ? nil : "hidden", term: 0, lastIndex: 0,
            firstIndex: 0, commitIndex: 0, appliedIndex: 0, revision: revision, digest: "", isChanging: false,
            failureTolerance: 0, leaderlessSeconds: leaderlessSeconds, droppedFrames: 0, refusedConnections: 0,
            refusals: [], alarms: [], nodes: [])
    }
}

extension NodeAnswer {
    fileprivate init(
        _ node: NodeRecord, _ status: ReplicaStatus, _ membership: Membership, _ known: PeerKnowledge?,
        hasKnowledge: Bool
    ) {
        // A change shows when it is finished: operators stop machines as soon as they see it.
        let role =
            switch (status.members.role(of: node.id), status.settledVoters.contains(node.id)) {
            case (nil, true): "leaving"
            case (nil, false): "none"
            case (_, true): "voter"
            case (.learner?, false): "learner"
            case (_, false): "joining"
            }
        let peer = status.peers.first { $0.id == node.id }
        let isLeader = node.id == status.agreement.leader
        var health = "unknown"
        if node.id == status.id || isLeader {
            health = "up"
        } else if let silence = known?.silenceSeconds {
            health = silence < PeerKnowledge.downSeconds ? "up" : "down"
        } else if !hasKnowledge, let peer {
            health = peer.isConnected ? "up" : "down"
        }
        self.init(
            name: node.name, id: node.id.description, role: role, wanted: node.role.word, isLeader: isLeader,
            status: health, peerAddress: node.peerAddress, apiAddress: node.apiAddress, version: node.version,
            matchIndex: isLeader ? nil : known?.match, lastContactSeconds: isLeader ? nil : known?.silenceSeconds,
            replication: isLeader ? nil : known?.replication,
            problem: health == "up" ? nil : peer?.failure?.description,
            shortfall: status.shortfalls.first { $0.node == node.id && !$0.isDown }?.cause,
            certificateExpires: rfc3339(node.certificate.notAfter))
        if let heard = membership.state(of: PeerID(node.id.value)) {
            let now = monotonicNanoseconds()
            gossip = heard.state.word
            gossipSeconds = now > heard.since ? Double(now - heard.since) / 1e9 : 0
        }
    }
}

/// The leader's view of another node.
package struct PeerKnowledge: Codable, Sendable {
    /// Last log index that the node is known to have stored.
    package var match: UInt64?
    /// Seconds since the leader last received something from the node.
    package var silenceSeconds: Double?
    package var replication: String?

    /// Time without contact to the leader after which a node counts as down, seconds.
    package static let downSeconds = 2.0

    /// A node's view of the others, by id. Values are `nil` unless it leads.
    package static func all(_ status: ReplicaStatus) -> [String: PeerKnowledge] {
        status.peers.reduce(into: [:]) {
            $0[$1.id.description] = Self(
                match: $1.match, silenceSeconds: $1.silenceSeconds, replication: $1.replication)
        }
    }
}
