// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// A Service that needs forwarding.
package struct ServiceSpec: Sendable, Equatable {
    struct Port: Sendable, Equatable {
        var port: NamedPort
        var nodePort: UInt16?
    }

    struct LoadBalancer: Sendable, Equatable {
        /// False if `loadBalancerClass` names another implementation.
        var isOurs: Bool
        /// From `loadBalancerIP`.
        var requested: IPAddress?
        var annotations: LoadBalancerAnnotations
        /// Those of its status, except proxies'.
        var addresses: [IPAddress]
        /// `nil` if one of the ranges can't be read.
        var sourceRanges: [Prefix]?
        var healthPort: UInt16?
    }

    package let uid: String
    let created: String
    let clusterIPs: [IPAddress]
    let externalIPs: [IPAddress]
    let ports: [Port]
    let affinitySeconds: UInt32?
    let isInternalLocal: Bool
    let isExternalLocal: Bool
    let prefersSameNode: Bool
    let loadBalancer: LoadBalancer?
    let selector: [String: String]
    /// Whether it has the label of the cluster's DNS Services.
    let isDNS: Bool

    /// Tells proxies to ignore a Service or an EndpointSlice. A Service with a cluster IP can have it, too.
    fileprivate static let headlessLabel = "service.kubernetes.io/headless"

    var families: [AddressFamily] { clusterIPs.map(\.family) }

    /// `nil` for headless and ExternalName Services, and for those of another proxy.
    package init?(_ value: Value) {
        let labels = value.labels
        guard let spec = value["spec"], labels["service.kubernetes.io/service-proxy-name"] == nil,
            labels[Self.headlessLabel] == nil
        else { return nil }
        clusterIPs = ((spec["clusterIPs"] ?? spec["clusterIP"])?.items ?? []).compactMap(\.address)
        if clusterIPs.isEmpty { return nil }
        (uid, created, isDNS) = (value.uid, value.created, labels["k8s-app"] == "kube-dns")
        externalIPs = spec.list("externalIPs").compactMap(\.address)
        ports = spec.list("ports").compactMap { item in
            NamedPort(item).map { Port(port: $0, nodePort: item["nodePort"]?.port) }
        }
        let timeout = spec["sessionAffinityConfig"]?["clientIP"]?["timeoutSeconds"]?.text.flatMap { UInt32($0) }
        affinitySeconds =
            spec["sessionAffinity"] == "ClientIP" ? min(max(timeout ?? 10_800, 1), Pool.longestPersistence) : nil
        isInternalLocal = spec["internalTrafficPolicy"] == "Local"
        isExternalLocal = spec["externalTrafficPolicy"] == "Local"
        prefersSameNode = spec["trafficDistribution"] == "PreferSameNode"
        loadBalancer = spec["type"] == "LoadBalancer" ? LoadBalancer(spec, of: value) : nil
        selector = Dictionary((spec["selector"]?.members ?? []).map { ($0.key, $0.value.text ?? "") }) { $1 }
    }
}

extension ServiceSpec.LoadBalancer {
    fileprivate init(_ spec: Value, of service: Value) {
        let status = service["status"] ?? .null
        annotations = LoadBalancerAnnotations(service)
        isOurs = [nil, "selvage"].contains(spec["loadBalancerClass"]?.text)
        requested = spec["loadBalancerIP"]?.address
        addresses = (status["loadBalancer"]?.list("ingress") ?? []).filter { $0["ipMode"] != "Proxy" }.compactMap {
            $0["ip"]?.address
        }
        let ranges = spec.list("loadBalancerSourceRanges").map(\.network)
        sourceRanges = ranges.contains(nil) ? nil : ranges.compactMap(\.self)
        healthPort = spec["healthCheckNodePort"]?.port
    }
}

/// Some endpoints of a Service.
package struct EndpointSlice: Sendable, Equatable {
    /// In order of preference.
    enum Readiness: Comparable { case ready, terminating, unready }

    struct Endpoint: Sendable, Equatable {
        var address: IPAddress
        var readiness: Readiness
        var host: String?
        var hints: EndpointHints
    }

    let service: String
    let ports: [NamedPort]
    let endpoints: [Endpoint]

    /// `nil` for slices of headless Services, and for those without a Service.
    package init?(_ value: Value) {
        let labels = value.labels
        guard let service = labels["kubernetes.io/service-name"], labels[ServiceSpec.headlessLabel] == nil else {
            return nil
        }
        self.service = service
        ports = value.list("ports").compactMap { NamedPort($0) }
        endpoints = value.list("endpoints").compactMap { item in
            guard let address = item.list("addresses").first?.address else { return nil }
            let conditions = item["conditions"] ?? .null
            let isDraining = conditions["serving"] != false && conditions["terminating"] == true
            return Endpoint(
                address: address,
                readiness: conditions["ready"] != false ? .ready : isDraining ? .terminating : .unready,
                host: item["nodeName"]?.text.map(ObjectNames.host), hints: EndpointHints(item["hints"] ?? .null))
        }
    }
}
