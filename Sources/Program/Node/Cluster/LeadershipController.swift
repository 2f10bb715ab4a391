// SPDX-License-Identifier: Apache-2.0
import Consensus
import Controllers
import Store
import Topology

/// Makes a leader on a drained host transfer its leadership.
struct LeadershipController: NodeService {
    let name: String
    let replica: Replica

    var controllers: [Controller] {
        [
            Controller("drained-leader", on: [.topologyChanged]) { [self] pass in
                guard replica.withState({ $0.topology.isDrained(name) }) else { return }
                pass.period = .seconds(1)
                let status = try await replica.status()
                guard status.agreement.leader == replica.id, let successor = status.successors(in: replica.state).first
                else {
                    return
                }
                // A transfer that fails blocks changes until it times out.
                (pass.period, pass.cooldown) = (.seconds(5), .fixed(.seconds(5)))
                try? await replica.transfer(to: successor)
            }
        ]
    }
}

extension ReplicaStatus {
    /// The healthy voters, other than the leader, whose hosts aren't drained.
    func successors(in state: ClusterState) -> [NodeID] {
        members.voters.filter { voter in
            voter != agreement.leader && !state.topology.isDrained(state.nodes[voter]?.name)
                && !shortfalls.contains { $0.node == voter } && peers.contains { $0.id == voter && $0.isConnected }
        }
    }
}
