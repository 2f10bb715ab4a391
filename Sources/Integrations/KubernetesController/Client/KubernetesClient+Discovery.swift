// SPDX-License-Identifier: Apache-2.0
import Fields

extension KubernetesClient {
    /// The versions of ClusterNetworkPolicy, the newest first.
    private static let clusterPolicyVersions = ["v1", "v1beta1", "v1alpha2"]

    /// The collection of ClusterNetworkPolicies; `nil` without the CRD. Every client may read the discovery documents, so a
    /// cluster without the CRD needs no further permission.
    func clusterPolicyPath() async throws -> String? {
        let group = "/apis/policy.networking.k8s.io"
        let served = (try await find(group)?["versions"]?.items ?? []).compactMap { $0["version"]?.text }
        for version in Self.clusterPolicyVersions where served.contains(version) {
            let resources = try await find("\(group)/\(version)")?["resources"]?.items ?? []
            if resources.contains(where: { $0["name"] == "clusternetworkpolicies" }) {
                return "\(group)/\(version)/clusternetworkpolicies"
            }
        }
        return nil
    }
}
