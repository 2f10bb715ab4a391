// SPDX-License-Identifier: Apache-2.0
import Answers
import Consensus
import Endpoints
import Fields
import KubernetesController
import Store
import Synchronization
import Topology
import Wire

/// Checks joins whose secret is the service account token of one of the chart's pods.
package final class PodAdmission: Sendable {
    /// The token ID of such joins. Those of ordinary join tokens are hexadecimal.
    package static let tokenID = "kubernetes"
    private static let audience: Value = "selvage"
    /// Anybody can request a join, and must not flood the API server that way.
    private static let mostReviews = 8

    package let pod: ChartPod
    private let reviews = Atomic(0)

    package init(_ pod: ChartPod) { self.pod = pod }

    /// Throws unless the token's pod runs on the Node that has the requested name and addresses.
    package func check(_ request: JoinRequest, token: [UInt8]) async throws {
        defer { reviews.subtract(1, ordering: .relaxed) }
        guard reviews.add(1, ordering: .relaxed).newValue <= Self.mostReviews else { throw StoreRefusal.busy }
        do {
            let review = try await pod.client.send(
                "POST", "/apis/authentication.k8s.io/v1/tokenreviews",
                body: [
                    "spec": ["token": .string(String(decoding: token, as: UTF8.self)), "audiences": [Self.audience]]
                ])
            let bound = try Self.boundNode(in: review, namespace: pod.namespace)
            try Self.check(request, from: await pod.node(bound.name), uid: bound.uid)
        } catch let error as KubernetesError {
            throw APIError(502, "unreachable", "Kubernetes can't review the token", error.description)
        }
    }

    static func boundNode(in review: Value, namespace: String) throws -> (name: String, uid: String) {
        guard let status = review["status"], status["authenticated"] == true,
            status["audiences"]?.items.contains(audience) == true,
            let user = status["user"], user["username"]?.text == "system:serviceaccount:\(namespace):selvage"
        else { throw refusal("isn't a valid token of the chart's service account for the audience selvage") }
        guard let name = user["extra"]?["authentication.kubernetes.io/node-name"]?.text,
            let uid = user["extra"]?["authentication.kubernetes.io/node-uid"]?.text
        else { throw refusal("isn't bound to a Node") }
        return (name, uid)
    }

    static func check(_ request: JoinRequest, from node: KubernetesNode?, uid: String) throws {
        guard let node, node.uid == uid else { throw refusal("is bound to a deleted Node") }
        guard node.host == request.name else { throw refusal("is bound to Node \(node.name)") }
        let addresses = [
            splitAddress(request.peerAddress)?.host, splitAddress(request.apiAddress)?.host, request.tunnelAddress,
        ]
        // A cloud controller may need the pod network before it can set the Node's addresses.
        guard
            node.addresses.isEmpty || addresses.allSatisfy({ IPAddress($0 ?? "").map(node.addresses.contains) == true })
        else {
            throw refusal("is valid only for the addresses of Node \(node.name)")
        }
    }

    private static func refusal(_ reason: String) -> APIError {
        APIError(.refused, [Problem("service account token", reason, remedy: "join from a new pod of the Helm chart")])
    }
}
