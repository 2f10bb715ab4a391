// SPDX-License-Identifier: Apache-2.0
import Fields
import Kubernetes
import Testing
import Topology
import Wire

/// The test cluster has the load balancer addresses 192.0.2.100 and 192.0.2.101.
struct AnnotationTests {
    private func balancer(_ annotations: String, port: Int, has address: String? = nil) -> String {
        let status = address.map { ", status: { loadBalancer: { ingress: [{ ip: \($0) }] } }" } ?? ""
        return "metadata: { annotations: { \(annotations) } }, "
            + "spec: { type: LoadBalancer, clusterIP: 10.96.0.\(port), ports: [{ port: \(port) }] }" + status
    }

    /// The last byte of each Service's address, in the order of their names.
    private func addresses(in cluster: inout TranslatedCluster) throws -> [String] {
        try cluster.settle()
        return cluster.topology.vips.announced.values.sorted { $0.path.name < $1.path.name }
            .map { String($0.addresses[0].description.suffix(3)) }
    }

    @Test(arguments: [
        "metallb.io/loadBalancerIPs", "metallb.universe.tf/loadBalancerIPs", "lbipam.cilium.io/ips",
        "io.cilium/lb-ipam-ips", "kube-vip.io/loadbalancerIPs",
    ])
    func `an annotation pins an address, but only a granted one`(key: String) throws {
        var cluster = try TranslatedCluster()
        try cluster.set(.service, "a/s1", balancer("\(key): 192.0.2.101", port: 1))
        try cluster.set(.service, "a/s2", balancer("\(key): 192.0.2.9", port: 2))
        #expect(try addresses(in: &cluster) == ["101"])
        #expect(cluster.warnings.count == 1 && cluster.warnings[0].contains("can't have the address 192.0.2.9"))
    }

    @Test(arguments: [
        ("metallb.io/allow-shared-ip: k", "b", ["100", "100"]),
        ("lbipam.cilium.io/sharing-key: k", "a", ["100", "100"]),
        ("lbipam.cilium.io/sharing-key: k", "b", ["100", "101"]),
        ("lbipam.cilium.io/sharing-key: k, lbipam.cilium.io/sharing-cross-namespace: '*'", "b", ["100", "100"]),
        ("kube-vip.io/loadbalancerIPs: 192.0.2.101", "b", ["101", "101"]),
        ("metallb.io/loadBalancerIPs: 192.0.2.101", "b", ["101"]),
    ])
    func `an address is shared only by consent`(annotations: String, namespace: String, expected: [String]) throws {
        var cluster = try TranslatedCluster()
        try cluster.set(.service, "a/s1", balancer(annotations, port: 1))
        try cluster.set(.service, "\(namespace)/s2", balancer(annotations, port: 2))
        #expect(try addresses(in: &cluster) == expected)
    }

    @Test func `an address isn't shared by Services with one port`() throws {
        var cluster = try TranslatedCluster()
        let service = balancer("metallb.io/allow-shared-ip: k", port: 1)
        try cluster.set(.service, "a/s1", service)
        try cluster.set(.service, "a/s2", service.replacing("10.96.0.1", with: "10.96.0.2"))
        #expect(try addresses(in: &cluster) == ["100", "101"])
    }

    @Test func `a Service with another address moves only when its annotation changes`() throws {
        var cluster = try TranslatedCluster()
        let pinned = balancer("metallb.io/loadBalancerIPs: 192.0.2.101", port: 1, has: "192.0.2.100")
        try cluster.set(.service, "a/s", pinned)
        #expect(try addresses(in: &cluster) == ["100"])
        #expect(cluster.warnings.contains { $0.contains("it keeps its address") })
        try cluster.set(.service, "a/s", balancer("", port: 1, has: "192.0.2.100"))
        try cluster.settle()
        try cluster.set(.service, "a/s", pinned)
        #expect(try addresses(in: &cluster) == ["101"])
    }

    @Test(
        arguments: [
            ("10M", 10_000), ("1.5G", 1_500_000), ("1000Ki", 1024), ("2e6", 2000), ("fast", nil), ("-1M", nil),
            ("0", nil),
        ] as [(String, UInt32?)])
    func `a bandwidth annotation limits the pod, or warns`(text: String, kilobits: UInt32?) throws {
        var cluster = try TranslatedCluster()
        try cluster.set(
            .pod, "a/p",
            "metadata: { annotations: { kubernetes.io/egress-bandwidth: '\(text)' } }, spec: { nodeName: n1 }")
        try cluster.settle()
        #expect(try #require(cluster[pod: "p.a"]).quality.egress?.kilobits == kilobits)
        #expect(cluster.warnings.isEmpty == (kilobits != nil))
    }
}
