// SPDX-License-Identifier: Apache-2.0
import Machines
import Store
import Synchronization
import Topology

/// This node's clients for the Kubernetes clusters of all tenants. Each falls back to its cluster's other API servers, which the
/// topology has as the endpoints of the Service `default/kubernetes`.
package final class KubernetesClients: Sendable {
    private static let probeSeconds: Int64 = 2

    private let replica: Replica
    private let inCluster: KubernetesClient?
    private let byTenant = Mutex<[String: (kubeconfig: String, client: KubernetesClient)]>([:])

    /// - Parameter inCluster: the client of the cluster in which this node is a pod, with its tenant.
    package init(replica: Replica, inCluster: (client: KubernetesClient, tenant: String)?) {
        (self.replica, self.inCluster) = (replica, inCluster?.client)
        if let inCluster { addFallbacks(to: inCluster.client, of: inCluster.tenant) }
    }

    func client(of cluster: KubernetesCluster) async throws -> KubernetesClient {
        guard let kubeconfig = cluster.settings.kubeconfig else {
            if let inCluster { return inCluster }
            throw MachineError(.invalid, "the leader", "isn't a pod in the cluster", "make this node a learner")
        }
        let tenant = cluster.path.tenant
        if let known = byTenant.withLock({ $0[tenant] }), known.kubeconfig == kubeconfig { return known.client }
        let client = try await KubernetesClient(kubeconfig: kubeconfig)
        addFallbacks(to: client, of: tenant)
        byTenant.withLock { $0[tenant] = (kubeconfig, client) }
        return client
    }

    /// The tenants whose API server answers this node now.
    package func reachableTenants() async -> Set<String> {
        await withTaskGroup(of: String?.self) { group in
            for cluster in replica.withState({ $0.topology.kubernetesClusters }) where !cluster.settings.isRetired {
                group.addTask { [self] in
                    do { _ = try await client(of: cluster).probe(timeoutSeconds: Self.probeSeconds) } catch {
                        return nil
                    }
                    return cluster.path.tenant
                }
            }
            return await group.reduce(into: []) { if let tenant = $1 { $0.insert(tenant) } }
        }
    }

    private func addFallbacks(to client: KubernetesClient, of tenant: String) {
        client.fallBack { [replica] in
            let pool = replica.withState {
                $0.topology.pools[DevicePath(tenant: tenant, name: "kubernetes.default_tcp-443")]
            }
            return (pool?.members ?? []).map { KubernetesClient.Server(address: $0.address, port: Int($0.port ?? 443)) }
        }
    }
}
