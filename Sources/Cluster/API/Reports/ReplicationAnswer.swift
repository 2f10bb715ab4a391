// SPDX-License-Identifier: Apache-2.0
import Agent
import Consensus
import Endpoints
import FlowState
import Gossip
import Linux
import Store
import Wire

/// Replication status of a node's flow state.
package struct ReplicationAnswer: Codable, Sendable {
    /// Replication to and from another node. All counts cover the node's run time.
    package struct Peer: Codable, Sendable {
        package var name: String
        /// Seconds since the last datagram from the peer. `nil`: none yet.
        package var heardSeconds: Double?
        /// Changes that aren't sent to the peer yet.
        package var backlog: UInt64
        /// Datagrams that the peer hasn't acknowledged yet.
        package var unacknowledged: UInt64
        /// Datagrams from the peer that are missing now.
        package var missing: UInt64
        /// Datagrams with changes sent to the peer.
        package var sent: UInt64
        /// Datagrams with changes received from the peer.
        package var received: UInt64
        /// Datagrams retransmitted at the peer's request.
        package var resent: UInt64
        /// Requests to the peer to retransmit.
        package var asked: UInt64
        /// Table comparisons with the peer, needed after it was unreachable or datagrams were lost for good.
        package var compared: UInt64
    }
    /// Rows of one kind, which all nodes should have.
    package struct Kind: Codable, Sendable {
        /// Such as `connection`.
        package var kind: String
        /// Number of rows by the node that created them.
        package var origins: [String: Int]
        /// Checksums of the rows by hash bucket, in hexadecimal. Equal on nodes that have the same rows.
        package var sums: [String]
    }
    /// A key that encrypts flow state between nodes.
    package struct Secret: Codable, Sendable {
        package var number: UInt8
        /// `installed`, `active` or `retiring`.
        package var state: String
        /// SHA-256 of the key.
        package var fingerprint: String
        /// Whether the node has fetched the key.
        package var isHere: Bool
    }

    package var peers: [Peer]
    package var kinds: [Kind]
    package var secrets: [Secret]
    /// Names and values, in display order.
    package var counters: [[String]]
    /// The reason why the journal isn't written. `nil` if it is.
    package var journalProblem: String?
}

extension ReplicationAnswer {
    init(_ node: any ReportSource) {
        let counts = ReplicationCounts(node.flowState)
        let state = node.replica.state
        let now = monotonicNanoseconds()
        var names: [UInt16: String] = [:]
        self.init(peers: [], kinds: [], secrets: [], counters: counts.rows, journalProblem: counts.journal?.problem)
        for record in state.nodes.values.sorted(by: { $0.name < $1.name }) {
            let peer = PeerID(record.id.value)
            names[node.flowState.origin(of: peer)] = record.name
            guard let status = node.flowState.replication.status(of: peer) else { continue }
            peers.append(
                .init(
                    name: record.name, heardSeconds: status.heard.map { now > $0 ? Double(now - $0) / 1e9 : 0 },
                    backlog: status.backlog, unacknowledged: status.sent - status.acknowledged,
                    missing: status.missing, sent: status.sent, received: status.counts.received,
                    resent: status.counts.resent, asked: status.counts.asked, compared: status.counts.compared))
        }
        for kind in RowKind.allCases {
            let origins = node.agent.state.origins(kind)
            kinds.append(
                .init(
                    kind: "\(kind)",
                    origins: Dictionary(
                        origins.map { (names[$0.key] ?? "a node that is gone", $0.value.count) },
                        uniquingKeysWith: +),
                    sums: (node.agent.state.sums[kind] ?? []).map { String($0, radix: 16) }))
        }
        secrets = state.stateKeys.values.sorted { $0.number < $1.number }.map { record in
            .init(
                number: record.number, state: record.state.word, fingerprint: record.fingerprint,
                isHere: node.flowState.hasSecret(record.fingerprint))
        }
    }
}

/// The part of a node that replicates flow state, as far as reports read it.
package protocol ReplicationSource: Sendable {
    var replication: FlowReplication { get }
    var port: StatePort { get }
    var stream: StateStream { get }
    /// `nil` until the journal is loaded.
    var journalStatus: JournalStatus? { get }
    /// Number of complete comparisons and of those that found differences, and their durations.
    var comparisons: (compared: UInt64, differed: UInt64, took: DurationCounts) { get }

    func hasSecret(_ fingerprint: String) -> Bool
    /// Number of a node in the stamps of rows.
    func origin(of peer: PeerID) -> UInt16
}
