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
import TLS
import Topology
import Wire

/// Reports the state of a node to its pod and its Node, and leaves a cluster that has dropped it.
package final class PodStatus: Sendable {
    /// Longer than an election, or a restart of the only voter.
    private static let leaderlessSeconds = 15.0
    private static let changed = Trigger("pod readiness")

    private let pod: ChartPod
    private let replica: Replica
    private let runtime: ControllerRuntime
    private let cluster: String
    private let replacedClusters = ChartPod.directory.replacedClusters
    private let fileThread: SerialThread
    private let catchUp: @Sendable () async -> Bool
    private let hasStarted = Atomic(false)
    /// `nil` while the node starts.
    private let isReady = Mutex<Bool?>(nil)

    /// - Parameter catchUp: waits a short time for the datapath to have the replica's topology.
    package init(
        pod: ChartPod, replica: Replica, runtime: ControllerRuntime, cluster: String,
        catchUp: @escaping @Sendable () async -> Bool
    ) throws {
        (self.pod, self.replica, self.runtime, self.cluster, self.catchUp) = (pod, replica, runtime, cluster, catchUp)
        fileThread = try SerialThread("sel-pod")
    }

    package var controllers: [Controller] {
        [
            Controller("pod-heartbeat", every: .seconds(4)) { [replica] _ in
                _ = try? await replica.status()
                PodSupervisor.sendHeartbeat()
            },
            Controller("pod-readiness", every: .seconds(2), updateReadiness),
            Controller("kubernetes-node", on: [Self.changed], every: .seconds(30), updateNode),
        ]
    }

    private func updateReadiness(_ pass: inout Pass) async throws {
        let status = try await replica.status()
        let isCutOff = status.stopped != nil || status.leaderlessSeconds ?? 0 >= Self.leaderlessSeconds
        if !isCutOff, !hasStarted.load(ordering: .relaxed) {
            pass.period = .milliseconds(250)
            guard status.agreement.leader != nil else { return }
            try await replica.barrier()
            guard replica.state.topology.kubernetesCluster(of: ChartPod.tenant) != nil, await catchUp() else { return }
            try await fileThread.run { try CNIFiles.install() }
            hasStarted.store(true, ordering: .relaxed)
        }
        guard isReady.withLock({ exchange(&$0, with: !isCutOff) }) != !isCutOff else { return }
        ChartPod.setReady(!isCutOff)
        runtime.fire(Self.changed)
    }

    private func updateNode(_ pass: inout Pass) async throws {
        let isReady = isReady.withLock { $0 }
        if isReady != true { pass.period = .seconds(4) }
        do {
            if let info = try await pod.clusterInfo(), await isDropped(by: info) {
                Log.kubernetes.warning(
                    "this node is no member of cluster \(info.cluster): setting its files aside to join again")
                try await fileThread.run { try ChartPod.directory.setPodPhase(.leaving) }
                kill(getpid(), SIGTERM)
                return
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

    private func isDropped(by info: ClusterInfo) async -> Bool {
        if info.cluster == cluster { return info.removed.contains(replica.id.description) }
        guard !replacedClusters.contains(info.cluster), let fingerprint = bytes(hexadecimal: info.authority) else {
            return false
        }
        // A restored etcd may name a cluster that no longer exists.
        for address in info.addresses.compactMap(splitAddress) {
            if let authority = try? await Founding.authority(pinnedBy: fingerprint, at: address) {
                return replica.state.authorities[hexadecimal(authority.fingerprint)] == nil
            }
        }
        return false
    }
}
