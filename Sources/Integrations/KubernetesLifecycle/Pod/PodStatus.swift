// SPDX-License-Identifier: Apache-2.0
import Answers
import Consensus
import Controllers
import Fields
import Founding
import Glibc
import KubernetesController
import Linux
import Log
import Store
import Synchronization
import Topology

/// Reports the state of a node to its pod and its Node, and leaves a cluster that has dropped it.
package final class PodStatus: Sendable {
    /// Longer than an election, or a restart of the only voter.
    private static let leaderTimeout = Duration.seconds(15)
    private static let changed = Trigger("pod readiness")

    private let pod: ChartPod
    private let replica: Replica
    private let runtime: ControllerRuntime
    private let cluster: String
    private let replacedClusters = ChartPod.directory.replacedClusters
    private let fileThread: SerialThread
    private let catchUp: @Sendable () async -> Bool
    private let isAttached: @Sendable () -> Bool
    private let recover: @Sendable (String) async throws -> Void
    /// An update must not go on if its new pod can't reach the leader. After a boot, the stored topology will do.
    private let needsLeader = getenv(ChartPod.takeOverVariable) != nil
    private let lastContact = Mutex(ContinuousClock.now)
    private let hasStarted = Atomic(false)
    /// `nil` while the node starts.
    private let isAvailable = Mutex<Bool?>(nil)

    /// - Parameters:
    ///   - catchUp: waits a short time for the datapath and the host's rules to have the replica's topology.
    ///   - isAttached: whether the host has its attachment to the pod network.
    ///   - recover: continues the cluster without the named voter.
    package init(
        pod: ChartPod, replica: Replica, runtime: ControllerRuntime, cluster: String,
        catchUp: @escaping @Sendable () async -> Bool, isAttached: @escaping @Sendable () -> Bool,
        recover: @escaping @Sendable (String) async throws -> Void
    ) throws {
        (self.pod, self.replica, self.runtime, self.cluster) = (pod, replica, runtime, cluster)
        (self.catchUp, self.isAttached, self.recover) = (catchUp, isAttached, recover)
        fileThread = try SerialThread("sel-pod")
    }

    package var isReady: Bool { hasStarted.load(ordering: .relaxed) && isAttached() }

    package var controllers: [Controller] {
        [
            Controller("pod-heartbeat", every: .seconds(4)) { [replica] _ in
                _ = try? await replica.status()
                PodSupervisor.sendHeartbeat()
            },
            Controller("pod-readiness", every: .seconds(4), updateReadiness),
            Controller("kubernetes-node", on: [Self.changed], every: .seconds(30), updateNode),
        ]
    }

    private func updateReadiness(_ pass: inout Pass) async throws {
        // Only a request tells: a learner holds no elections, so it remembers a leader that is gone.
        let hasContact = (try? await replica.barrier()) != nil
        try Task.checkCancellation()
        if hasContact { lastContact.withLock { $0 = .now } }
        let isCutOff = lastContact.withLock { $0 } + Self.leaderTimeout < .now
        if !hasStarted.load(ordering: .relaxed) {
            if !isCutOff { pass.period = .milliseconds(250) }
            if hasContact || isCutOff && !needsLeader, await catchUp(), isAttached() {
                try await fileThread.run { try CNIFiles.install() }
                hasStarted.store(true, ordering: .relaxed)
            } else if !isCutOff {
                if hasContact, !isAttached() { ChartPod.setReady(false) }
                return
            }
        }
        // The pod stays ready without a leader: a rolling update would replace all unready pods at once.
        if hasStarted.load(ordering: .relaxed) { ChartPod.setReady(isReady) }
        guard isAvailable.withLock({ exchange(&$0, with: !isCutOff) }) != !isCutOff else { return }
        runtime.fire(Self.changed)
    }

    private func otherOfTwoVoters() async throws -> NodeRecord? {
        let (status, nodes) = (try await replica.status(), replica.state.nodes)
        let voters = Set(status.members.voters).union(nodes.values.filter { $0.role == .voter }.map(\.id))
        guard voters.count == 2, voters.contains(replica.id) else { return nil }
        return voters.first { $0 != replica.id }.flatMap { nodes[$0] }
    }

    private func updateNode(_ pass: inout Pass) async throws {
        let isReady = isAvailable.withLock { $0 }
        if isReady != true { pass.period = .seconds(4) }
        do {
            if try await pod.isDropped(replica.id, from: cluster, replacedClusters: replacedClusters) {
                try await fileThread.run { try ChartPod.directory.setPodPhase(.leaving) }
                kill(getpid(), SIGTERM)
                return
            }
            if isReady == false, let other = try await otherOfTwoVoters(),
                try await pod.claimRecovery(by: replica.id, of: cluster, without: other)
            {
                Log.kubernetes.warning(
                    "Node \(other.name) was deleted, and was one of two voters: recovering without it")
                return try await recover(other.name)
            }
            guard let isReady, let node = try await pod.node(pod.nodeName),
                node.cluster != cluster || node.isNetworkUnavailable != !isReady
            else { return }
            let now = Value.string(rfc3339(wallSeconds()))
            try await pod.patchNode(
                cluster: .string(cluster),
                condition: [
                    "status": isReady ? "False" : "True", "reason": isReady ? "SelvageIsUp" : "SelvageHasNoLeader",
                    "message": isReady
                        ? "Selvage is running on this node" : "New pods can't start here: see selvage cluster status",
                    "lastHeartbeatTime": now, "lastTransitionTime": now,
                ])
        } catch let error as KubernetesError where error.status == 0 || error.status >= 500 {
            // The leader raises one alarm for an absent API server.
            pass.period = .seconds(4)
        }
    }
}
