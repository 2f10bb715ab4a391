// SPDX-License-Identifier: Apache-2.0
import Fields
import Kubernetes
import Testing
import Topology
import Wire

@Suite struct ServiceTranslationTests {
    private func slice(of service: String, _ endpoints: String) -> String {
        "metadata: { labels: { kubernetes.io/service-name: \(service) } }, ports: [{ port: 8080 }], endpoints: [\(endpoints)]"
    }

    @Test func `an endpoint change is the same work among 3 and 300 Services`() throws {
        let work = try [3, 300].map { count in
            var cluster = try TranslatedCluster()
            for number in 0..<count {
                try cluster.set(
                    .service, "a/s\(number)",
                    "spec: { clusterIP: 10.96.\(number / 200).\(number % 200 + 1), ports: [{ port: 80 }] }")
            }
            try cluster.settle()
            try cluster.set(.slice, "a/s1-x", slice(of: "s1", "{ addresses: [10.244.0.5] }"))
            defer { #expect(cluster.members("s1.a_tcp-80") == ["10.244.0.5 port 8080"]) }
            return try cluster.settle().work
        }
        #expect(work[0] == work[1])
    }

    @Test func `a Service isn't served while it has the headless label`() throws {
        var cluster = try TranslatedCluster()
        let served = try ["", "service.kubernetes.io/headless: ''", ""].map { label in
            try cluster.set(
                .service, "a/s",
                "metadata: { labels: { \(label) } }, spec: { clusterIP: 10.96.0.1, ports: [{ port: 80 }] }")
            try cluster.settle()
            return cluster.topology.vips.keys.map(\.name)
        }
        #expect(served == [["s.a_tcp-80"], [], ["s.a_tcp-80"]])
    }

    @Test func `terminating endpoints serve only where no ready one does`() throws {
        var cluster = try TranslatedCluster()
        try cluster.set(
            .service, "a/s",
            "spec: { clusterIP: 10.96.0.1, externalTrafficPolicy: Local, ports: [{ port: 80, nodePort: 30000 }] }")
        let ending = "conditions: { ready: false, terminating: true }"
        let endpoints =
            "{ addresses: [10.244.0.5], nodeName: n1 }, { addresses: [10.244.0.6], nodeName: n1, \(ending) }, { addresses: [10.244.0.7], nodeName: n2, \(ending) }"
        try cluster.set(.slice, "a/s-x", slice(of: "s", endpoints))
        try cluster.settle()
        #expect(cluster.members("s.a_tcp-80").map { $0.hasSuffix("down") } == [false, true, true])
        #expect(cluster.members("s.a_tcp-80_local").map { $0.hasSuffix("down") } == [false, true, false])
    }

    @Test func `a former endpoint keeps its connections until its pod ends`() throws {
        var cluster = try TranslatedCluster()
        try cluster.set(.pod, "a/x", "spec: { nodeName: n1 }")
        try cluster.set(.service, "a/s", "spec: { clusterIP: 10.96.0.1, ports: [{ port: 80 }] }")
        try cluster.settle()
        cluster[pod: "x.a"]?.attachment = .exterior(host: "n1", interface: "sv1")
        let address = try #require(cluster[pod: "x.a"]?.addresses.first?.address)
        for endpoints in ["{ addresses: [\(address)] }", ""] {
            try cluster.set(.slice, "a/s-x", slice(of: "s", endpoints))
            try cluster.settle()
        }
        #expect(cluster.members("s.a_tcp-80") == ["\(address) port 8080 down"])
        try cluster.set(.pod, "a/x", nil)
        try cluster.settle()
        #expect(cluster.members("s.a_tcp-80") == [])
    }

    @Test func `what isn't granted or is taken costs a Service only that part`() throws {
        var cluster = try TranslatedCluster()
        for (number, name) in ["b/first", "a/second"].enumerated() {
            let others = number == 0 ? "" : ", 203.0.113.2, 198.51.100.1, 10.96.0.1, 192.0.2.100"
            try cluster.set(
                .service, name,
                "spec: { clusterIP: 10.96.0.\(number + 1), externalIPs: [203.0.113.1\(others)], ports: [{ port: 80, nodePort: 3\(number)000 }] }"
            )
            try cluster.settle()
        }
        #expect(
            Set(cluster.topology.vips.keys.map(\.name)) == [
                "first.b_tcp-80", "first.b_tcp-80_node", "first.b_tcp-80_external", "second.a_tcp-80",
                "second.a_tcp-80_external",
            ])
        #expect(cluster.warnings.count == 1)
        try cluster.set(.service, "b/first", nil)
        try cluster.settle()
        #expect(
            cluster.topology.vips.published.values.flatMap(\.addresses).map(\.description) == [
                "203.0.113.1", "203.0.113.2",
            ])
    }

    @Test func `no Service takes the port of the API server`() throws {
        var cluster = try TranslatedCluster()
        try cluster.set(
            .service, "a/s",
            "spec: { clusterIP: 10.96.0.2, externalIPs: [203.0.113.1], ports: [{ port: 80 }, { port: 8080 }] }")
        try cluster.settle()
        try cluster.set(.slice, "default/kubernetes", slice(of: "kubernetes", "{ addresses: [203.0.113.1] }"))
        try cluster.settle()
        #expect(cluster.topology.vips.published.values.map(\.port) == [80] && cluster.warnings.count == 1)
    }

    @Test func `no Service takes an address that the API server's name resolves to`() throws {
        var cluster = try TranslatedCluster()
        cluster.translator.apiServer = .init(
            addresses: [try #require(IPAddress("203.0.113.1"))], port: 443, hasName: true)
        for (name, last) in [("thief", 1), ("web", 2)] {
            try cluster.set(
                .service, "a/\(name)",
                "spec: { clusterIP: 10.96.0.1\(last), externalIPs: [203.0.113.\(last)], ports: [{ port: 443 }] }")
        }
        try cluster.settle()
        #expect(cluster.topology.vips.published.values.flatMap(\.addresses).map(\.description) == ["203.0.113.2"])
        #expect(cluster.warnings.count == 1)
    }

    @Test func `at a quota, new source ranges close the load balancer, and endpoints are still replaced`() throws {
        var cluster = try TranslatedCluster()
        for (ranges, endpoint) in [("", "10.244.0.5"), ("10.0.0.0/8", "10.244.0.6")] {
            try cluster.set(
                .service, "a/s",
                "spec: { type: LoadBalancer, clusterIP: 10.96.0.2, loadBalancerSourceRanges: [\(ranges)], ports: [{ port: 80 }] }"
            )
            try cluster.set(.slice, "a/s-x", slice(of: "s", "{ addresses: [\(endpoint)] }"))
            try cluster.settle()
            #expect(
                cluster.topology.vips.published.isEmpty != ranges.isEmpty
                    && cluster.members("s.a_tcp-80") == ["\(endpoint) port 8080"])
            cluster.refuses = { _ in true }
        }
    }

    @Test func `at a quota, a Service that grows keeps its endpoints of both families`() throws {
        var cluster = try TranslatedCluster()
        try cluster.set(.service, "a/s", "spec: { clusterIPs: [10.96.0.2, 'fd00:96::2'], ports: [{ port: 80 }] }")
        for more in ["", ", { addresses: [10.244.0.4] }, { addresses: ['fd00::4'] }"] {
            try cluster.set(
                .slice, "a/s-x", slice(of: "s", "{ addresses: [10.244.0.5] }, { addresses: ['fd00::5'] }" + more))
            try cluster.settle()
            cluster.refuses = { _ in true }
        }
        #expect(cluster.members("s.a_tcp-80") == ["10.244.0.5 port 8080", "fd00::5 port 8080"])
    }

    @Test func `load balancers keep the address of their status, and wait for a free one`() throws {
        var cluster = try TranslatedCluster()
        func balancer(_ number: Int) -> String {
            "spec: { type: LoadBalancer, clusterIP: 10.96.0.\(number), ports: [{ port: 80 }] }"
        }
        func announced() -> [String] {
            cluster.topology.vips.announced.values.map { "\($0.path.name.prefix(2)) \($0.addresses[0])" }.sorted()
        }
        for number in 1...2 { try cluster.set(.service, "a/s\(number)", balancer(number)) }
        try cluster.set(
            .service, "a/s3", balancer(3) + ", status: { loadBalancer: { ingress: [{ ip: 192.0.2.100 }] } }")
        try cluster.settle()
        #expect(announced() == ["s1 192.0.2.101", "s3 192.0.2.100"] && cluster.warnings.count == 1)
        try cluster.set(.service, "a/s3", nil)
        try cluster.settle()
        #expect(announced() == ["s1 192.0.2.101", "s2 192.0.2.100"])
        #expect(
            cluster.feedback.last
                == .addresses(ResourceName("a", "s2"), uid: "a/s2", [IPAddress("192.0.2.100")].compactMap(\.self)))
    }

    @Test func `the longest names give valid, distinct objects`() {
        let names = ["a", "b"].map {
            ObjectNames.port(ofPod: ResourceName("default", String(repeating: "x", count: 252) + $0))
        }
        #expect(names.allSatisfy { isValidName($0) } && names[0] != names[1])
    }
}
