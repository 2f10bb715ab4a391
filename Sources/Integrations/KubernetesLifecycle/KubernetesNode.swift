// SPDX-License-Identifier: Apache-2.0
import Fields
import Kubernetes
import Wire

/// The fields of a Node that membership depends on.
struct KubernetesNode: Sendable, Equatable {
    /// Holds the cluster ID. While any Node has it, nobody bootstraps a second cluster.
    static let annotation = "selvage/cluster"
    private static let controlPlaneLabels = [
        "node-role.kubernetes.io/control-plane", "node.kubernetes.io/microk8s-controlplane",
    ]

    var name: String
    var uid: String
    var isControlPlane: Bool
    var isCordoned: Bool
    var cluster: String?
    /// Internal addresses first.
    var addresses: [IPAddress]
    /// kubelet's `--node-ip`, while the Node waits for a cloud provider to set its addresses.
    var providedAddresses: [IPAddress]
    var isNetworkUnavailable: Bool?

    init(_ node: Value) {
        let (metadata, status) = (node["metadata"] ?? .null, node["status"] ?? .null)
        (name, uid) = (metadata["name"]?.text ?? "", metadata["uid"]?.text ?? "")
        isControlPlane = Self.controlPlaneLabels.contains { metadata["labels"]?[$0] != nil }
        isCordoned = node["spec"]?["unschedulable"] == true
        cluster = metadata["annotations"]?[Self.annotation]?.text
        func items(_ list: String, _ type: String) -> [Value] {
            (status[list]?.items ?? []).filter { $0["type"]?.text == type }
        }
        addresses = (items("addresses", "InternalIP") + items("addresses", "ExternalIP")).compactMap {
            IPAddress($0["address"]?.text ?? "")
        }
        let provided = metadata["annotations"]?["alpha.kubernetes.io/provided-node-ip"]?.text ?? ""
        providedAddresses = provided.split(separator: ",").compactMap { IPAddress(String($0)) }
        isNetworkUnavailable = items("conditions", "NetworkUnavailable").first.map { $0["status"]?.text == "True" }
    }

    var host: String { ObjectNames.host(ofNode: name) }

    /// IPv4 comes first, because unencrypted tunnels need it.
    var tunnelAddress: IPAddress? {
        let known = addresses.isEmpty ? providedAddresses : addresses
        return known.first { $0.family == .ipv4 } ?? known.first
    }

    /// Why this Node must not bootstrap a cluster; `nil` if it may try.
    func bootstrapObstacle(among nodes: [KubernetesNode]) -> String? {
        if let member = nodes.first(where: { $0.cluster != nil }) {
            return "the ConfigMap \(ClusterInfo.name) is missing, but Node \(member.name) is a member of a cluster; "
                + "if all members have lost their data: kubectl annotate nodes --all \(Self.annotation)-"
        }
        return !isControlPlane && nodes.contains(where: \.isControlPlane)
            ? "no control-plane node has bootstrapped the cluster yet" : nil
    }
}
