// SPDX-License-Identifier: Apache-2.0
import Consensus
import Controllers
import KubernetesController
import KubernetesLifecycle
import Log
import Store
import Topology

/// Translates the tenants' Kubernetes clusters on the leader. A leader that can't reach an API server hands over to a voter that can.
struct KubernetesService: NodeService {
    private static let unreachable = Trigger("Kubernetes unreachable")

    private let replica: Replica
    private let rpc: PeerClient
    private let clients: KubernetesClients
    private let reconciler: KubernetesReconciler

    init(replica: Replica, runtime: ControllerRuntime, rpc: PeerClient, vips: VIPService, pod: ChartPod?) {
        (self.replica, self.rpc) = (replica, rpc)
        clients = KubernetesClients(replica: replica, inCluster: pod.map { ($0.client, ChartPod.tenant) })
        reconciler = KubernetesReconciler(
            replica: replica, runtime: runtime, clients: clients, announcers: { vips.announcers(of: $0, byBGP: $1) },
            onFailure: { runtime.fire(Self.unreachable) })
    }

    var controllers: [Controller] {
        [
            reconciler.controller(topologyChanged: .topologyChanged),
            Controller("kubernetes-leader", on: [Self.unreachable]) { [self] _ in try await handOver() }
                .with(cooldown: .fixed(.seconds(3))),
        ]
    }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.kubernetesTenants) { [clients] _, _ in await clients.reachableTenants() }
    }

    /// The successor must reach more than this node, so that leadership can't circle.
    private func handOver() async throws {
        guard replica.agreement.leader == replica.id else { return }
        let (own, status) = (await clients.reachableTenants(), try await replica.status())
        let all = replica.withState { $0.topology.kubernetesClusters }.count { !$0.settings.isRetired }
        for voter in own.count < all ? status.successors(in: replica.state) : [] {
            guard let theirs = try? await rpc.call(voter, PeerCalls.kubernetesTenants, ()),
                theirs.isStrictSuperset(of: own)
            else { continue }
            let name = replica.state.nodes[voter]?.name ?? "\(voter)"
            Log.kubernetes.warning("handing leadership over to \(name), which reaches the Kubernetes API server")
            try? await replica.transfer(to: voter)
            return
        }
    }
}
