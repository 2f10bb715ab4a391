// SPDX-License-Identifier: Apache-2.0
import Consensus
import NIOCore
import Store
import Testing

struct LinkFailureTests {
    @Test func `a stopped peer is reported as not listening`() async throws {
        let cluster = try await TestCluster.of(2)
        await cluster.stop(2)
        try await cluster.wait("a refused connection") {
            do {
                _ = try await cluster[1].request(NodeID(2), method: 200, [], timeout: .seconds(60))
                return false
            } catch StoreRefusal.unreachable(_, let failure) { return failure.kind == .notListening }
        }
        await cluster.stopAll()
    }
}
