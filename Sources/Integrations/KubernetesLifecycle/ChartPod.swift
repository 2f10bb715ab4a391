// SPDX-License-Identifier: Apache-2.0
import Answers
import Client
import Fields
import Founding
import Glibc
import KubernetesController

/// The pod of the Helm chart that this process runs in. Names and paths match `Packaging/helm/selvage`.
package struct ChartPod: Sendable {
    package let client: KubernetesClient
    let nodeName: String
    let namespace: String
    /// What the data directory was for when this process started.
    let enrollment = Self.directory.enrollment

    package static let tenant = "kubernetes"
    package static let directory = NodeDirectory(NodeDirectory.standard)
    /// A directory of the host, which all pods of the chart on that host share.
    static let runDirectory = "/run/selvage"
    package static let socket = runDirectory + "/selvage.sock"
    /// The readiness probe tests for this file. A request to the node would be answered by the previous pod, too.
    private static let readyFile = "/run/ready"
    static let joinTokenFile = "/var/run/secrets/selvage/token"

    package init(apiServer: String) throws {
        guard let node = getenv("NODE_NAME"), let namespace = getenv("POD_NAMESPACE") else {
            throw NodeError("NODE_NAME or POD_NAMESPACE isn't set", "run this in a pod of the Helm chart")
        }
        client = try KubernetesClient(inCluster: apiServer)
        (nodeName, self.namespace) = (String(cString: node), String(cString: namespace))
    }

    var configMaps: String { "/api/v1/namespaces/\(namespace)/configmaps" }

    /// Set for a node whose pod has taken the host over from a running pod.
    static let takeOverVariable = "SELVAGE_TOOK_OVER"

    static var isReady: Bool { access(readyFile, F_OK) == 0 }

    static func setReady(_ isReady: Bool) {
        if isReady { close(open(readyFile, O_CREAT | O_CLOEXEC, 0o600)) } else { unlink(readyFile) }
    }

    func clusterInfo() async throws -> ClusterInfo? {
        try await client.find("\(configMaps)/\(ClusterInfo.name)").map(ClusterInfo.init)
    }

    /// Creates the ConfigMap, or replaces the version that was read. Fails with status 409 if another writer was faster.
    func write(_ info: ClusterInfo) async throws {
        let isNew = info.resourceVersion == nil
        try await client.send(
            isNew ? "POST" : "PUT", configMaps + (isNew ? "" : "/\(ClusterInfo.name)"), body: info.configMap)
    }

    /// The UID of the namespace `kube-system`, which lasts as long as its cluster. Listing it needs no further RBAC rule.
    func kubernetesID() async throws -> String {
        let list = try await client.send("GET", "/api/v1/namespaces?fieldSelector=metadata.name%3Dkube-system")
        guard let uid = list["items"]?.items.first?["metadata"]?["uid"]?.text else {
            throw KubernetesError("the namespace kube-system is missing")
        }
        return uid
    }

    func node(_ name: String) async throws -> KubernetesNode? {
        try await client.find("/api/v1/nodes/\(name)").map(KubernetesNode.init)
    }

    func nodes() async throws -> [KubernetesNode] {
        var nodes: [KubernetesNode] = []
        var next = ""
        repeat {
            let page = try await client.send("GET", "/api/v1/nodes?limit=50&continue=" + percentEncoded(next))
            nodes += (page["items"]?.items ?? []).map(KubernetesNode.init)
            next = page["metadata"]?["continue"]?.text ?? ""
        } while !next.isEmpty
        return nodes
    }

    /// Sets the annotation and the `NetworkUnavailable` condition of this pod's Node.
    func patchNode(cluster: Value, condition: Value) async throws {
        try await client.send(
            "PATCH", "/api/v1/nodes/\(nodeName)/status",
            body: [
                "metadata": ["annotations": [KubernetesNode.annotation: cluster]],
                "status": ["conditions": [condition.merging(["type": "NetworkUnavailable"])]],
            ], type: "application/strategic-merge-patch+json")
    }
}
