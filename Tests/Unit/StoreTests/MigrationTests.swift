// SPDX-License-Identifier: Apache-2.0
import Consensus
import TestSupport
import Testing
import Wire

@testable import Store

/// The rules of the migration from old formats. `FormatMigrationControllerTests` carries it out.
@Suite struct MigrationTests {
    /// A cluster in format 9 whose nodes are n1, n2 and so on.
    private func state(_ versions: [String], learner: UInt64 = 0) -> ClusterState {
        var state = ClusterState()
        state.format = 9
        for (number, version) in zip(UInt64(1)..., versions) {
            state.nodes[NodeID(number)] = NodeRecord(
                id: NodeID(number), name: "n\(number)", role: number == learner ? .learner : .voter, peerAddress: "",
                apiAddress: "", version: version, format: Transaction.format(ofVersion: version) ?? 9)
        }
        return state
    }

    private func proposers(_ state: ClusterState, leader: UInt64) -> [UInt64] {
        state.nodes.values.filter { $0.version == "0.8.0" && Migration.isDue(on: $0.id, leader: NodeID(leader), state) }
            .map(\.id.value).sorted()
    }

    @Test func `the leader proposes the migration, or else the voters that can`() {
        #expect(proposers(state(["0.8.0", "0.8.0", "0.7.0"]), leader: 2) == [2])
        #expect(proposers(state(["0.8.0", "0.8.0", "0.7.0"], learner: 2), leader: 3) == [1])
    }

    @Test func `nobody proposes it while a record is old, or once it is done`() {
        #expect(proposers(state(["0.8.0", "0.8.0", "0.4.0"], learner: 3), leader: 1) == [])
        var done = state(["0.8.0", "0.8.0"])
        done.format = Migration.format
        #expect(proposers(done, leader: 1) == [])
    }

    @Test func `the alarm names the nodes that block the migration`() {
        let one = Migration.alarm(state(["0.8.0", "0.7.0", "0.4.0"]), on: NodeID(1), own: "0.8.0")
        #expect(one.cause.hasSuffix("because n3 runs version 0.4.0") && one.remedy.hasSuffix("cluster remove n3"))
        let two = Migration.alarm(state(["0.4.0", "0.6.0", "0.4.0"]), on: NodeID(1), own: "0.8.0")
        #expect(two.cause.hasSuffix("because n2 runs version 0.6.0, n3 runs version 0.4.0"))
        #expect(two.remedy.hasPrefix("install version 0.8.0 on n2, n3"))
        #expect(
            Migration.alarm(state(["0.8.0", "0.7.0"]), on: NodeID(1), own: "0.8.0").remedy.hasSuffix(
                "selvage cluster upgrade"))
    }

    @Test func `a peer that is too old is told the remedy, and one of the previous release takes part`() async throws {
        let cluster = try await TestCluster.of(3)
        await cluster.stop(3)
        try await cluster.start(3, version: "0.6.0")
        try await cluster.wait("n3 hears why it is refused") {
            cluster.log.lines.contains {
                $0.contains("warning n3:")
                    && $0.contains("version 0.6.0 is too old to work with version 0.8.0: install")
            }
        }
        try await cluster.wait("n1 reports the refusal") {
            try await cluster[1].status().refusals.contains { $0.hasPrefix("refused n3") && $0.contains("too old") }
        }
        await cluster.stop(3)
        try await cluster.start(3, version: "0.7.0")
        #expect(wasDone(try await cluster[3].submit([bridge("b")])))
        await cluster.stopAll()
    }

    @Test func `the hello of the first release decodes, so that it gets that remedy too`() throws {
        var out = ByteWriter()
        out.raw([1, 1])
        out.text("cluster")
        for node in [1, 2] as [UInt64] { out.number(node) }
        out.count(1)
        out.number(UInt64(7))
        out.number(PeerFrame.Lane.urgent.rawValue)
        for text in ["0.2.0", "192.0.2.1:7420"] { out.text(text) }
        let program: String? =
            if case .hello(let hello) = try PeerFrame(decoding: out.bytes) { hello.program } else { nil }
        #expect(program == "0.2.0")
    }
}
