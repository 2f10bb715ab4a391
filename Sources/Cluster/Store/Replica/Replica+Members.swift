// SPDX-License-Identifier: Apache-2.0
import Consensus
import Log
import NIOCore
import Topology

/// Makes the members of the consensus follow the node records. Records change like any other state, and each leader adjusts the
/// members to them. So a leader that fails halfway leaves nothing unfinished.
extension Replica {
    /// The members that the node records call for.
    static func target(_ members: Members, _ state: ClusterState) -> [Members.Member] {
        state.nodes.values.sorted { $0.id < $1.id }.map { node in
            switch (node.role, members.role(of: node.id)) {
            case (.learner, _): .init(node.id, .learner)
            case (.voter, .voter?): .init(node.id, .voter)
            case (.voter, _): .init(node.id, .joining)
            }
        }
    }

    /// Adjusts the members to the node records, if this node leads. The founder of a cluster first creates the records.
    func reconcileMembers() {
        guard raft.status.role == .leader, raft.canChange else { return }
        // An older state could add a removed node again. Besides, nobody locks the state when there is nothing to apply.
        guard stateApplier.applied >= raft.commit else { return }
        let state = stateApplier.state
        guard state.cluster != nil else { return bootstrap() }
        let target = Replica.target(raft.members, state)
        guard !target.isEmpty, Members(target) != Members(raft.members.list) else { return }
        let number = nextNumber
        nextNumber += 1
        let members = target.map { "\(transport.name(of: $0.id)):\($0.role)" }.joined(separator: ",")
        log.debug("changing the membership", metadata: ["members": "\(members)"])
        step(.change(target, number: number))
    }

    private func bootstrap() {
        guard !isBootstrapping, !configuration.bootstrap.isEmpty else { return }
        isBootstrapping = true
        let promise = loop.makePromise(of: Void.self)
        promise.completeWithTask { [self] in
            let outcome = try await submit(configuration.bootstrap)
            if case .failed(_, let problems) = outcome {
                log.error("cluster bootstrap failed: \(problems.map(\.reason).joined(separator: "; "))")
            }
        }
        promise.futureResult.whenComplete { [self] _ in isBootstrapping = false }
    }

    /// Transfers leadership to another voter. Only the leader can do this.
    package func transfer(to id: NodeID) async throws {
        try await loop.flatSubmit { [self] in
            let promise = loop.makePromise(of: Void.self)
            let number = nextNumber
            nextNumber += 1
            transfers[number] = promise
            step(.transfer(to: id, number: number))
            if stopReason != nil { transfers.removeValue(forKey: number)?.fail(StoreRefusal.stopped("it stopped")) }
            return promise.futureResult
        }
        .get()
    }
}
