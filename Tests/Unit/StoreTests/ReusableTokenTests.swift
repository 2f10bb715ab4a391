// SPDX-License-Identifier: Apache-2.0
import Consensus
import Testing
import Topology

@testable import Store

struct ReusableTokenTests {
    private var state = ClusterState()
    private let token = JoinToken(id: "t", secretHash: [1], expires: 100, role: .learner, uses: 3)

    init() throws {
        _ = try refusal(.setFormat(Transaction.reusableTokenFormat))
        _ = try refusal(.putToken(token))
    }

    /// Applies an operation through the log's encoding, and returns the reason if it is refused.
    private mutating func refusal(_ operation: Transaction.Operation, time: Int64 = 10) throws -> String? {
        let command = Transaction(time: time, operations: [operation]).encode()
        let entry = Entry(term: 1, index: state.applied.index + 1, content: .command(command))
        guard case .failed(_, let problems)? = try state.apply(entry).outcome else { return nil }
        return problems[0].reason
    }

    private func node(_ id: UInt64, _ name: String) -> NodeRecord {
        NodeRecord(
            id: NodeID(id), name: name, role: .learner, peerAddress: "x:\(id)1", apiAddress: "x:\(id)2", version: "1",
            format: Transaction.format)
    }

    private mutating func join(_ id: UInt64, _ name: String, time: Int64 = 10) throws -> String? {
        try refusal(.join(token: "t", secretHash: [1], node(id, name), nil), time: time)
    }

    @Test mutating func onlyNewNodesCountAsUses() throws {
        let results = try [
            join(1, "a"), join(2, "b"), join(1, "a"), join(3, "a"), join(3, "c"), join(4, "d"), join(2, "b"),
        ]
        #expect(results == [nil, nil, nil, "is already the name of node 1", nil, "was already used by 3 nodes", nil])
        #expect(try SnapshotFile.decode(SnapshotFile.backup(of: state)).state.tokens == state.tokens)
    }

    @Test mutating func theJoinOfAStartedNodeCannotBeReplayed() throws {
        var started = node(1, "a")
        started.epoch = 1
        let results = try [join(1, "a"), refusal(.putNode(started)), join(1, "a"), join(1, "b")]
        #expect(results == [nil, nil, "has the ID of node a", "has the ID of node a"])
    }

    @Test mutating func expiryAndRemovalEndTheRemainingUses() throws {
        let results = try [join(1, "a"), join(2, "b", time: 101), refusal(.removeNode(NodeID(1))), join(2, "a")]
        #expect(results == [nil, "expired 1 s ago", nil, "doesn't belong to this cluster"])
    }

    @Test func onlyAReusableTokenNeedsAFinishedUpgrade() {
        var single = token
        single.uses = 1
        #expect(Replica.refusal(of: Transaction(time: 0, operations: [.putToken(single)]), ClusterState()) == nil)
        #expect(Replica.refusal(of: Transaction(time: 0, operations: [.putToken(token)]), ClusterState()) != nil)
    }
}
