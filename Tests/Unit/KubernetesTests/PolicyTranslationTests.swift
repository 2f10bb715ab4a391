// SPDX-License-Identifier: Apache-2.0
import Fabric
import Kubernetes
import Manifest
import Simulation
import TestSupport
import Testing
import Topology
import Wire

@Suite struct PolicyTranslationTests {
    /// Whether a SYN passes, for each pair of pods and two ports.
    private func verdicts(_ stored: Topology) -> [String: Bool] {
        var topology = stored
        let pods = topology.ports.values.filter { $0.uuid != nil }
        for (number, pod) in pods.enumerated() {
            topology.ports[pod.path]?.attachment = .exterior(host: "n1", interface: "pod\(number)")
        }
        let fabric = Fabric(topology, localHost: "n1")
        var simulator = Simulator(fabric: fabric, state: EmptyFlowState())
        var found: [String: Bool] = [:]
        for from in pods {
            for (to, port) in pods.flatMap({ [($0, UInt16(80)), ($0, UInt16(81))] }) where to.path != from.path {
                let frame = Frame.tcp(
                    etherSource: from.mac, etherDestination: to.mac, source: from.addresses[0].address,
                    destination: to.addresses[0].address, sourcePort: 40_000, destinationPort: port, flags: 0x02)
                var layout = PacketLayout()
                let key = frame.withUnsafeBytes { FlowKey(parsing: $0.bytes, layout: &layout) }
                guard let ingress = fabric.port(from.path) else { continue }
                simulator.simulate(SimulatedPacket(key: key, layout: layout, bytes: RawSpan(), length: 0), at: ingress)
                found["\(from.path.name) \(to.path.name) \(port)"] = !simulator.verdict.outputs.isEmpty
            }
        }
        return found
    }

    private func change(_ cluster: inout TranslatedCluster, _ random: inout SeededRandom) throws {
        func pick<T>(_ items: T...) -> T { items[.random(in: items.indices, using: &random)] }
        func selector(_ key: String) -> String {
            pick(
                "{}", "{ matchLabels: { \(key): \(pick("a", "b")) } }",
                "{ matchExpressions: [{ key: \(key), operator: NotIn, values: [a] }] }")
        }
        let (namespace, name, isDeleted) = (pick("a", "b"), pick("x", "y"), pick(true, false, false, false))
        switch pick(0, 0, 1, 1, 2, 3) {
        case 0:
            // A pod's ports never change.
            let port = pick(80, 81)
            let spec = "spec: { nodeName: n1, containers: [{ ports: [{ name: web, containerPort: \(port) }] }] }"
            try cluster.set(
                .pod, "\(namespace)/\(name)\(port)",
                isDeleted ? nil : "metadata: { labels: { app: \(pick("a", "b")) } }, \(spec)")
        case 1:
            let peer = pick(
                "podSelector: \(selector("app"))", "namespaceSelector: \(selector("team"))",
                "ipBlock: { cidr: 10.244.0.0/16, except: [10.244.64.0/18] }")
            let rule = "[{ \(peer) }], ports: [\(pick("", "{ port: 80 }", "{ port: web }"))]"
            let types = pick("Ingress", "Egress", "Ingress, Egress")
            let spec =
                "spec: { podSelector: \(selector("app")), policyTypes: [\(types)], ingress: [{ from: \(rule) }], egress: [{ to: \(rule) }] }"
            try cluster.set(.policy, "\(namespace)/\(name)", isDeleted ? nil : spec)
        case 2:
            func pods() -> String {
                "pods: { namespaceSelector: \(selector("team")), podSelector: \(selector("app")) }"
            }
            let (list, peers) = pick(("ingress", "from"), ("egress", "to"))
            let protocols = pick("", ", protocols: [{ tcp: { destinationPort: { number: 80 } } }]")
            let rule = "action: \(pick("Accept", "Deny", "Pass")), \(peers): [{ \(pods()) }]\(protocols)"
            let place = "tier: \(pick("Admin", "Baseline")), priority: \(pick(1, 2))"
            let spec = "spec: { \(place), subject: { \(pods()) }, \(list): [{ \(rule) }] }"
            try cluster.set(.clusterPolicy, namespace + name, isDeleted ? nil : spec)
        default: try cluster.set(.namespace, namespace, "metadata: { labels: { team: \(pick("a", "b")) } }")
        }
    }

    @Test func `each transaction keeps the verdicts that a change doesn't concern, and history leaves no trace`() throws
    {
        var random = SeededRandom(seed: SeededRandom.seed)
        var cluster = try TranslatedCluster()
        var seen: Set<Bool> = []
        for round in 0..<1000 where round < scaled(120) || seen.count < 2 {
            let (before, note): ([String: Bool], Comment) = (
                verdicts(cluster.topology), "SELVAGE_SEED=\(SeededRandom.seed), round \(round)"
            )
            try change(&cluster, &random)
            var steps = try cluster.settle(transactions: .random(in: 0...3, using: &random)).steps
            if round % 4 == 0 { cluster.changeLeader() }
            steps += try cluster.settle().steps
            let after = verdicts(cluster.topology)
            for step in steps.dropLast() {
                try #require(verdicts(step).filter { $1 != before[$0] && $1 != after[$0] } == [:], note)
            }
            seen.formUnion(after.values)

            var fresh = cluster
            fresh.changeLeader()
            try #require(try fresh.settle().steps.count == 0, note)
            fresh.topology = try draw(TranslatedCluster.manifest)
            fresh.changeLeader()
            try fresh.settle()
            try #require(
                Set(fresh.topology.keys) == Set(cluster.topology.keys) && verdicts(fresh.topology) == after, note)
        }
        #expect(seen.count == 2 && cluster.warnings == [])
    }

    private func threePods() throws -> TranslatedCluster {
        var cluster = try TranslatedCluster()
        for name in ["a/x", "a/y", "b/x"] {
            try cluster.set(.pod, name, "metadata: { labels: { app: \(name.suffix(1)) } }, spec: { nodeName: n1 }")
        }
        try cluster.settle()
        return cluster
    }

    private static let guardX = """
        spec: { tier: Admin, priority: 1,
          subject: { pods: { namespaceSelector: {}, podSelector: { matchLabels: { app: x } } } },
          ingress: [{ action: Deny, from: [{ namespaces: {} }] }],
          egress: [{ action: Accept, to: [{ domainNames: [a.test] }] }] }
        """

    @Test func `a leader that may not read the cluster policies leaves them in force`() throws {
        var cluster = try threePods()
        let before = cluster.topology
        try cluster.set(.clusterPolicy, "guard", Self.guardX)
        try cluster.settle()
        #expect(closedPods(cluster) == ["x.a", "x.b"] && cluster[pod: "x.a"]?.dnsProxy.isEmpty == false)
        cluster.changeLeader(readsClusterPolicies: false)
        try #expect(cluster.settle().steps.count == 0)
        // The policy has been deleted by the time that access returns.
        cluster.translator.knowsClusterPolicies = true
        try cluster.settle()
        #expect(cluster.topology == before)
    }

    @Test func `no quota stops cluster policies`() throws {
        var cluster = try threePods()
        try cluster.set(.clusterPolicy, "guard", Self.guardX)
        cluster.refuses = { $0.kind == PortGroup.kind || $0.ownName.hasPrefix("kubernetes_") }
        try cluster.settle()
        #expect(closedPods(cluster) == ["x.a", "x.b"])
    }

    private func closedPods(_ cluster: TranslatedCluster) -> Set<Substring> {
        Set(verdicts(cluster.topology).filter { !$1 }.keys.map { $0.split(separator: " ")[1] })
    }

    @Test(arguments: [
        ("podSelector: { matchLabels: { app: x } }, ingress: [{}, { from: [{ serviceAccounts: [a] }] }]", ["x.a"]),
        ("podSelector: { matchExpressions: [{ key: app, operator: Gt }] }, ingress: [{}]", ["x.a", "y.a"]),
    ])
    func `a policy that can't be translated isolates, and gets one Event`(_ spec: String, _ closed: [Substring]) throws
    {
        var cluster = try threePods()
        try cluster.set(.policy, "a/odd", "spec: { \(spec) }")
        for _ in 0..<2 {
            cluster.translator.retry()
            try cluster.settle()
        }
        #expect(closedPods(cluster) == Set(closed))
        #expect(cluster.warnings.count == 1 && cluster.warnings.allSatisfy { $0.hasPrefix("networkpolicy:a/odd") })
    }

    @Test(arguments: [Chain.kind, PortGroup.kind])
    func `a quota closes the namespace until it is raised`(_ kind: ObjectKind) throws {
        var cluster = try threePods()
        cluster.refuses = { $0.kind == kind }
        try cluster.set(.policy, "a/open", "spec: { podSelector: { matchLabels: { app: x } }, ingress: [{}] }")
        try cluster.set(.pod, "b/y", "spec: { nodeName: n1 }")
        try cluster.settle()
        #expect(closedPods(cluster) == ["x.a", "y.a"] && cluster[pod: "y.b"] != nil && cluster.warnings.count == 1)
        cluster.refuses = { _ in false }
        cluster.translator.retry()
        try cluster.settle()
        #expect(closedPods(cluster) == [] && cluster.translator.alarms == [])
    }

    @Test func `a deleted policy is done with, although a Service keeps changing`() throws {
        var cluster = try threePods()
        try cluster.set(.policy, "a/p", "spec: { podSelector: { matchLabels: { app: x } } }")
        try cluster.settle()
        try cluster.set(.policy, "a/p", nil)
        for port in 1...20 {
            try cluster.set(.service, "a/s", "spec: { clusterIP: 10.96.0.1, ports: [{ port: \(port) }] }")
            try cluster.settle(transactions: 1)
        }
        #expect(!cluster.translator.isAmidStages)
    }

    @Test func `names that Kubernetes can't have are ignored`() throws {
        var cluster = try threePods()
        try cluster.set(.pod, "without-namespace", "spec: { nodeName: n1 }")
        try cluster.set(.policy, "a b/p", "spec: {}")
        #expect(try cluster.settle().steps.count == 0)
    }

    @Test func `a new pod waits for its namespace, and while a watch is down`() throws {
        var cluster = try TranslatedCluster()
        try cluster.set(.pod, "c/x", "spec: { nodeName: n1 }")
        try cluster.settle()
        cluster.translator.isCurrent = false
        try cluster.set(.namespace, "c", "")
        try cluster.settle()
        #expect(cluster[pod: "x.c"] == nil)
        cluster.translator.isCurrent = true
        try cluster.settle()
        #expect(cluster[pod: "x.c"] != nil)
    }

    @Test func `a deleted pod's sandbox is cut off, and only the same pod gets its binding back`() throws {
        var cluster = try threePods()
        cluster[pod: "x.a"]?.attachment = .exterior(host: "n1", interface: "sv1")
        for (metadata, isEnabled, host) in [(nil, false, "n1"), ("{}", true, "n1"), ("{ uid: other }", true, nil)] {
            try cluster.set(.pod, "a/x", metadata.map { "metadata: \($0), spec: { nodeName: n1 }" })
            try cluster.settle()
            #expect(cluster[pod: "x.a"]?.isEnabled == isEnabled && cluster[pod: "x.a"]?.host == host)
        }
    }

    @Test func `manifests leave the objects alone, and retiring deletes them`() throws {
        var cluster = try threePods()
        try cluster.set(.policy, "a/p", "spec: { podSelector: { matchLabels: { app: x } }, ingress: [{}] }")
        try cluster.set(.service, "a/s", "spec: { clusterIP: 10.96.0.1, ports: [{ port: 80 }] }")
        try cluster.settle()
        let (bare, export) = (try draw(TranslatedCluster.manifest), ManifestWriter.write(cluster.topology))
        #expect(export == ManifestWriter.write(bare))
        let read = try ManifestReader.read(export, file: "export", known: cluster.topology, deletes: true)
        #expect(
            Plan(from: cluster.topology, to: read.topology, tenants: ["k"], others: []).items.filter(\.isVisible).map(
                \.key) == [])

        var settings = try #require(cluster.topology.kubernetesCluster(of: "k"))
        settings.settings.isRetired = true
        cluster.topology[settings.key] = TopologyObject(settings)
        cluster.translator = Translator(tenant: "k")
        try cluster.settle()
        #expect(Set(cluster.topology.keys) == Set(bare.keys))
    }
}
