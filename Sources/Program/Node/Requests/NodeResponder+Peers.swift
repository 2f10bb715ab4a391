// SPDX-License-Identifier: Apache-2.0
import API
import Answers
import Consensus
import Store

/// The calls by which other nodes serve their API clients.
extension NodeResponder: NodeService {
    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.awaitRevision) { request, _ in
            await waitHere(for: request.revision, seconds: Double(request.milliseconds) / 1000)
        }
        router.handle(PeerCalls.replicationStatus) { _, _ in try await PeerKnowledge.all(replica.status()) }
        router.handle(PeerCalls.logStanding) { _, _ in try await logStanding() }
        router.handle(PeerCalls.transferLeadership) { target, _ in try await replica.transfer(to: target) }
        router.handle(PeerCalls.report) { request, node in
            try await Questions.answer(forwarded: request, by: replica.role(of: node), on: reports)
        }
        router.handle(PeerCalls.logLevel) { level, _ in try await logLevel(of: name, settingTo: level) }
    }

    /// The leader's view of the other nodes; `nil` if no leader answers.
    func leaderKnowledge() async -> [String: PeerKnowledge]? {
        guard let leader = replica.agreement.leader else { return nil }
        if leader == replica.id { return try? await PeerKnowledge.all(replica.status()) }
        return try? await rpc.call(leader, PeerCalls.replicationStatus, ())
    }
}
