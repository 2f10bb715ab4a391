// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Makes a tenant the network of a Kubernetes cluster.
package struct KubernetesCluster: Sendable, Equatable {
    /// How to reach the cluster, and what an operator grants it beyond its tenant.
    package struct Settings: Sendable, Equatable {
        /// `nil`: the nodes are pods of that cluster, and use their service account.
        package var kubeconfig: String?
        package var bridge = "pods"
        /// Empty: all hosts.
        package var hosts: Set<String> = []
        package var serviceNetworks: [Prefix] = []
        package var hostPorts: Set<PortRange> = []
        package var externalAddresses: [Prefix] = []
        package var loadBalancerAddresses: [DHCPRange] = []
        package var isRetired = false
        package var hasDedicatedHosts = false
        package var routedNetworks: [Prefix] = []
        package var restrictsLearners = false
        /// Empty: NodeLocal DNSCache and the cluster's DNS Services.
        package var dnsServers: [IPAddress] = []
    }

    package var path: DevicePath
    package var ownership = Ownership()
    package var settings = Settings()

    package static let owner = "kubernetes"
    /// The first command format with dedicated hosts, standby hosts of VIPs, and the nodes of pods' ports.
    package static let dedicatedHostsFormat: UInt8 = 15

    package init(path: DevicePath) { self.path = path }

    package init(of tenant: String) { self.init(path: DevicePath(tenant: tenant, name: "default")) }

    package var bridge: DevicePath { DevicePath(tenant: path.tenant, name: settings.bridge) }
}

extension KubernetesCluster: TenantObject, OwnableObject {
    package static let kind = ObjectKind(Self.self, code: 18, "kubernetes-cluster", layout: .tenantField, since: 14)
    package static let fields: [Field] =
        [
            Field("kubernetes", \.settings, .record(), "Kubernetes cluster whose pods and Services use this tenant")
                .always().usually("none").changed(by: .operatorsEnforce)
        ] + ownershipFields

    package func reservedChange(from old: Self?) -> String? { old?.settings == settings ? nil : "kubernetes" }

    package func check(in topology: Topology, _ found: inout [Problem]) {
        if path != Self(of: path.tenant).path { found.add(key, "would have no effect", remedy: "name it default") }
        if settings.kubeconfig == nil, ownership.owner == nil {
            found.add(key, "has no kubeconfig", remedy: "specify a file that exists on all voters")
        }
    }
}

extension KubernetesCluster.Settings: Record {
    package static let blank = Self()
    package static let fields: [Field] = [
        Field(
            "kubeconfig", \.kubeconfig, .optional(.checked("an absolute path") { $0.hasPrefix("/") }),
            "Path of the kubeconfig file on each voter"),
        Field("bridge", \.bridge, .name, "Bridge of the pods. Its router needs `outside: hosts`").mentioning(
            .name(kinds: ["bridge"])),
        Field("hosts", \.hosts, .set(.name).nonEmpty, "Hosts that are Kubernetes nodes").usually("all"),
        Field(
            "serviceNetworks", \.serviceNetworks, Port.hostRouteList,
            "Service CIDRs (cluster IPs), which the Kubernetes nodes route to the tenant"
        ).required(),
        Field("hostPorts", \.hostPorts, .set(.hostPorts), "Host ports that NodePorts and hostPorts may use"),
        Field(
            "externalAddresses", \.externalAddresses, .list(.addressOrNetwork),
            "Addresses that Services may have as external IPs"),
        Field(
            "loadBalancerAddresses", \.loadBalancerAddresses, .list(range),
            "Address ranges to assign to LoadBalancer Services"),
        Field(
            "retired", \.isRetired, .flag,
            "Deletes everything created for the Kubernetes cluster, including the ports of running pods"),
        Field(
            "dedicatedHosts", \.hasDedicatedHosts, .flag,
            "Pods reach their node without NAT, and all that it reaches except tunnels and metadata services"
        ).since(KubernetesCluster.dedicatedHostsFormat),
        Field(
            "routedNetworks", \.routedNetworks, Port.hostRouteList,
            "External networks that reach pods and cluster IPs through the nodes, without NAT; 16 at most"
        ).needs("dedicatedHosts").since(KubernetesCluster.dedicatedHostsFormat),
        Field(
            "restrictLearners", \.restrictsLearners, .flag,
            "Same as the top-level `restrictWorkers`, and so affects the whole Selvage cluster"
        ).superseded().needs("dedicatedHosts").since(KubernetesCluster.dedicatedHostsFormat),
        Field(
            "dnsServers", \.dnsServers, Port.dnsProxyList,
            "DNS servers whose replies count for the `domainNames` of ClusterNetworkPolicies; 8 at most"
        ).usually("169.254.20.10, and the cluster IPs of the `kube-dns` Services").since(DomainPattern.format),
    ]

    private static let range = Form<DHCPRange>.described("192.0.2.100-192.0.2.110, or a network") { text in
        if let range = DHCPRange(text) {
            return range.first.family == range.last.family && range.count > 0 ? range : nil
        }
        let network = try Form<Prefix>.parseNetwork(text)
        return DHCPRange(
            network.address, network.address.advanced(by: 1 << min(network.family.width - network.length, 24) - 1))
    }
}

extension Topology {
    package func kubernetesCluster(of tenant: String) -> KubernetesCluster? {
        self[KubernetesCluster(of: tenant).key]?.as()
    }

    /// In order.
    package var kubernetesClusters: [KubernetesCluster] {
        keys(of: KubernetesCluster.kind).sorted().compactMap { self[$0]?.as() }
    }
}
