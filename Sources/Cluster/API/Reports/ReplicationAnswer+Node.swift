// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Consensus
import Endpoints
import FlowState
import Gossip
import Linux
import Store
import Wire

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
                        origins.map { (names[$0.key] ?? "a removed node", $0.value.count) },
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
