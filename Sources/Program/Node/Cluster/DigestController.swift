// SPDX-License-Identifier: Apache-2.0
import Consensus
import Controllers
import Store

/// Compares the state digests of all nodes: the same log entries must lead to the same state.
struct DigestController: NodeService {
    typealias Entry = (index: UInt64, digest: String)

    let name: String
    let replica: Replica
    let rpc: PeerClient
    let ownDigests: @Sendable () async throws -> [Entry]

    var controllers: [Controller] {
        [Controller("digests", every: .seconds(10), scope: .leader(clearing: .digest), compare)]
    }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.digests) { _, _ in try await ownDigests() }
    }

    private func compare(_: inout Pass) async throws {
        let own = Dictionary(try await ownDigests()) { first, _ in first }
        if own.isEmpty { return }
        let nodes = replica.state.nodes
        let replies = await rpc.callAll(nodes.keys, PeerCalls.digests, ())
        let differing = nodes.values.compactMap { node in
            replies[node.id]?.first { own[$0.index, default: $0.digest] != $0.digest }.map {
                "\(node.name) (entry \($0.index))"
            }
        }
        let alarm = Alarm(
            .digest, "CORRUPT: the state of \(differing.sorted().joined(separator: ", ")) differs from that of \(name)",
            remedy: "remove the node that is wrong, wipe its directory, and let it join again")
        replica.alarms.set(.digest, differing.isEmpty ? nil : alarm)
    }
}
