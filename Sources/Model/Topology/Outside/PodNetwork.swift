// SPDX-License-Identifier: Apache-2.0
import Wire

/// The network of a Kubernetes cluster, as one of its nodes sees it.
package struct PodNetwork: Sendable, Equatable {
    package var bridge: DevicePath
    package var podNetworks: [Prefix]
    package var settings: KubernetesCluster.Settings
    /// The addresses of the host's Node, in order. Empty unless the hosts are dedicated.
    package var nodeAddresses: [IPAddress] = []
    /// Routes for the replies to ``meshProbeSources``. Connections must return by the port that they came in by.
    var probeRoutes: [Route] = []

    /// The sources that Istio's ambient mode gives to kubelet's probes.
    package static let meshProbeSources = ["169.254.7.127", "fd16:9254:7127:1337:ffff:ffff:ffff:ffff"].compactMap {
        IPAddress($0)
    }
}

extension Topology {
    /// `nil` unless the router serves pods on that host.
    package func podNetwork(behind router: DevicePath, on host: String) -> PodNetwork? {
        guard let cluster = kubernetesCluster(of: router.tenant), !cluster.settings.isRetired,
            cluster.settings.hosts.isEmpty || cluster.settings.hosts.contains(host),
            outsideRouter(of: cluster.bridge)?.path == router, let bridge = bridges[cluster.bridge]
        else { return nil }
        var network = PodNetwork(bridge: bridge.path, podNetworks: bridge.networks, settings: cluster.settings)
        guard cluster.settings.hasDedicatedHosts else { return network }
        // The host's attachment may send from the Node's addresses, so it lists them.
        let attachments = ports.bound(to: host).values.joined().filter { $0.device == bridge.path }
            .compactMap { ports[$0] }.filter { $0.ownership.origin == "node:\(host)" }
        let listed = Set(attachments.flatMap(\.allowed).map(\.prefix.address)).subtracting(PodNetwork.meshProbeSources)
        network.nodeAddresses = (listed.isEmpty ? Set((hosts[host]?.tunnelAddresses ?? [:]).values) : listed).sorted()
        for own in attachments.flatMap(\.addresses).map(\.address) {
            network.probeRoutes += PodNetwork.meshProbeSources.filter { $0.family == own.family }.map {
                Route(destination: Prefix($0), nextHop: .gateway(own, port: nil))
            }
        }
        return network
    }
}
