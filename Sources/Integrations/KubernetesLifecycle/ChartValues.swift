// SPDX-License-Identifier: Apache-2.0
import Fields
import Founding
import Machines
import Manifest
import Topology
import Wire

/// The chart's cluster-wide values. They are in a ConfigMap, so old and new pods agree on them during a rolling update.
struct ChartValues: Sendable, Equatable {
    static let name = "selvage-config"
    private static let router = DevicePath(tenant: ChartPod.tenant, name: "gw")
    private let values: Value

    init(_ configMap: Value) {
        values = (try? Value(json: Array((configMap["data"]?["values.json"]?.text ?? "").utf8))) ?? .null
    }

    /// `nil`: unchanged.
    var encrypts: Bool? { values["encrypt"]?.text.flatMap { Bool($0) } }
    private var tunnelPort: UInt16? { values["tunnelPort"]?.text.flatMap { UInt16($0) } }
    var serviceNetworks: [String] { values["serviceNetworks"]?.items.compactMap(\.text) ?? [] }
    /// `nil`: never.
    var finishUpgradeSeconds: Int64? {
        milliseconds(in: values["finishUpgradeAfter"]?.text ?? "").map { Int64($0 / 1000) }
    }

    /// Creates the tenant's objects, and updates the fields that follow from the values. Operators own the other fields.
    ///
    /// - Parameter underlayMTU: that of the leader's NIC. It counts only for a new cluster.
    /// - Returns: the values that can't take effect.
    func apply(
        to edit: inout TopologyEdit, serviceNetworks: [String], underlayMTU: Int? = nil
    ) throws -> [Problem] {
        let (tenant, current) = (ChartPod.tenant, edit.base)
        let wanted = try objects(serviceNetworks: serviceNetworks)
        guard var cluster = wanted.kubernetesCluster(of: tenant), let bridge = wanted.bridges[cluster.bridge],
            let wantedRouter = wanted.routers[Self.router]
        else { return [] }
        var problems: [Problem] = []
        cluster.settings.kubeconfig = nil
        cluster.ownership.owner = KubernetesCluster.owner
        edit.put(cluster)

        if current.settings[tenant] == nil {
            var settings = TenantSettings(name: tenant)
            for limit in TenantSettings.Limit.allCases where limit.standard == nil {
                settings.limits[limit] = TenantSettings.largestLimit
            }
            edit.put(settings)
        }
        if var zone = current.zones["default"] {
            zone.encrypts = encrypts ?? zone.encrypts
            let detected =
                current.kubernetesCluster(of: tenant) == nil ? underlayMTU.map { min(max($0, 1280), 65_535) } : nil
            zone.underlayMTU = values["mtu"]?.text.flatMap { Int($0) } ?? detected ?? zone.underlayMTU
            zone.encapsulation = values["tunnel"]?.text.flatMap { .init(rawValue: $0) } ?? zone.encapsulation
            zone.port = tunnelPort ?? zone.port
            edit.put(zone)
        }

        if current.bridges[bridge.path] == nil { edit.put(bridge) }
        if let subnets = current.bridges[bridge.path]?.subnets, Set(subnets) != Set(bridge.subnets) {
            problems.append(
                Problem(
                    "podNetworks",
                    "differs from the networks in use, \(subnets.map(\.description).joined(separator: ", "))",
                    remedy: "restore the value; other networks need a cleanup and a new installation"))
        } else if !current.ports.linked(of: bridge.path).contains(where: { $0.peer?.device == wantedRouter.path }) {
            for case let port? in wanted.keys(of: Port.kind).map({ wanted[$0] }) { edit.put(port.content) }
        }

        var router = current.routers[wantedRouter.path] ?? wantedRouter
        (router.outside, router.hostBGP) = (.hosts, wantedRouter.hostBGP)
        router.reach = wantedRouter.reach
        func routes(_ cluster: KubernetesCluster?) -> [Route] {
            (cluster?.settings.serviceNetworks ?? []).map { Route(destination: $0, nextHop: .reject) }
        }
        let obsolete = Set(routes(current.kubernetesCluster(of: tenant))).subtracting(routes(cluster))
        router.routes =
            router.routes.filter { !obsolete.contains($0) } + routes(cluster).filter { !router.routes.contains($0) }
        edit.put(router)
        return problems
    }

    /// Reads the values as a manifest, so that they have its syntax and its validation.
    private func objects(serviceNetworks: [String]) throws -> Topology {
        let balancer = values["loadBalancer"] ?? .null
        var router: Value = ["links": [["bridge": "pods"]], "outside": "hosts", "reach": values["reach"] ?? []]
        if var bgp = balancer["bgp"], let peers = bgp["peers"]?.items, !peers.isEmpty {
            // BIRD ends with its pod, and BFD would make many routers drop the routes at each update.
            bgp["peers"] = .array(peers.map((["bfd": false] as Value).merging))
            router["hostBgp"] = bgp
        }
        let tenant: Value = [
            "kubernetes": [
                // Manifests must name a file.
                "kubeconfig": "/", "serviceNetworks": .array(serviceNetworks.map(Value.string)),
                "hostPorts": ["1-65535"],
                "dedicatedHosts": true, "restrictLearners": .boolean(values["restrictWorkers"] == true),
                "routedNetworks": values["routedNetworks"] ?? [], "dnsServers": values["dnsServers"] ?? [],
                "externalAddresses": values["externalIPs"] == false ? [] : ["0.0.0.0/0", "::/0"],
                "loadBalancerAddresses": balancer["addresses"] ?? [],
            ],
            "bridges": ["pods": ["subnet": values["podNetworks"] ?? []]], "routers": ["gw": router],
        ]
        do {
            return try ManifestReader.read(
                "", file: "", assumesCluster: true, parsed: ["tenants": [ChartPod.tenant: tenant]]
            ).topology
        } catch {
            throw NodeError(
                error.items.prefix(3).map { "\($0.object): \($0.reason)" }.joined(separator: "; "),
                error.items.first?.remedy ?? "")
        }
    }
}
