// SPDX-License-Identifier: Apache-2.0
import Answers
import Client
import Fields
import Glibc
import Kubernetes

/// An Event that `kubectl describe` shows for a resource.
package struct KubernetesEvent: Sendable {
    private let origin: Origin
    private let uid: String
    private let type: String
    private let reason: String
    private let message: String

    package init(about origin: Origin, uid: String, isWarning: Bool = true, reason: String, _ message: String) {
        (self.origin, self.uid, self.reason, self.message) = (origin, uid, reason, message)
        type = isWarning ? "Warning" : "Normal"
    }

    package func send(by client: KubernetesClient) async throws {
        let now = Value.string(rfc3339(Int64(time(nil))))
        let kind =
            switch origin.kind {
            case .namespace: "Namespace"
            case .node: "Node"
            case .pod: "Pod"
            case .policy: "NetworkPolicy"
            case .clusterPolicy, .tier: "ClusterNetworkPolicy"
            case .service: "Service"
            }
        let version: Value =
            switch origin.kind {
            case .policy: "networking.k8s.io/v1"
            case .clusterPolicy, .tier: "policy.networking.k8s.io/v1alpha2"
            default: "v1"
            }
        let object: Value = [
            "apiVersion": version, "kind": .string(kind),
            "namespace": .string(origin.name.namespace), "name": .string(origin.name.name), "uid": .string(uid),
        ]
        let namespace = origin.name.namespace.isEmpty ? "default" : origin.name.namespace
        try await client.send(
            "POST", "/api/v1/namespaces/\(percentEncoded(namespace))/events",
            body: [
                "metadata": ["generateName": "selvage-"], "involvedObject": object, "type": .string(type),
                "reason": .string(reason), "message": .text(message.prefix(1000)), "source": ["component": "selvage"],
                "firstTimestamp": now, "lastTimestamp": now, "count": .integer(1),
            ])
    }
}
