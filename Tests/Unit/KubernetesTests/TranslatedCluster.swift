// SPDX-License-Identifier: Apache-2.0
import Fields
import Kubernetes
import Machines
import Manifest
import TestSupport
import Testing
import Topology
import Wire

/// A translator, the resources that it was given, and a topology that is validated as the log does.
struct TranslatedCluster {
    enum Kind { case pod, namespace, policy, clusterPolicy, node, service, slice }

    static let manifest = """
        hosts: { n1: { address: 192.0.2.1 }, n2: { address: 192.0.2.2 } }
        tenants:
          k:
            kubernetes:
              kubeconfig: /k.conf
              serviceNetworks: 10.96.0.0/16
              hostPorts: 30000-30999
              externalAddresses: 203.0.113.0/24
              loadBalancerAddresses: 192.0.2.100-192.0.2.101
            bridges: { pods: { subnet: 10.244.0.0/16 } }
            routers: { gw: { links: [{ bridge: pods }], outside: hosts } }
        """

    var topology: Topology
    var translator = Translator(tenant: "k")
    var feedback: [Feedback] = []
    /// Stands for a quota.
    var refuses: (ObjectKey) -> Bool = { _ in false }
    private var resources: [Kind: [ResourceName: Value]] = [:]

    init() throws {
        topology = try draw(Self.manifest)
        for name in ["a", "b"] { try set(.namespace, name, "metadata: { labels: { team: \(name) } }") }
    }

    /// - Parameter yaml: `nil` deletes the resource.
    mutating func set(_ kind: Kind, _ path: String, _ yaml: String?) throws {
        let parts = path.split(separator: "/").map(String.init)
        let name = ResourceName(parts.count > 1 ? parts[0] : "", parts[parts.count - 1])
        let metadata: Value = [
            "metadata": ["namespace": .string(name.namespace), "name": .string(name.name), "uid": .string(path)]
        ]
        resources[kind, default: [:]][name] = try yaml.map {
            metadata.merging(Self.typed(try YAMLReader.parse("{ \($0) }", file: path)))
        }
        deliver(kind, name)
    }

    private static func typed(_ value: Value) -> Value {
        if value.isObject { return Value(.object(value.members.map { .init($0.key, typed($0.value)) })) }
        return value.isArray
            ? .array(value.items.map(typed)) : value.text.flatMap { Bool($0) }.map(Value.boolean) ?? value
    }

    private mutating func deliver(_ kind: Kind, _ name: ResourceName) {
        let value = resources[kind]?[name]
        switch kind {
        case .pod: translator.update(pod: name, value.flatMap(Pod.init))
        case .namespace: translator.update(namespace: name.name, value.map(Namespace.init))
        case .policy: translator.update(policy: name, value.map(NetworkPolicy.init))
        case .clusterPolicy: translator.update(clusterPolicy: name.name, value.map(ClusterPolicy.init))
        case .node: translator.update(node: name.name, value.map(NodeAddresses.init))
        case .service: translator.update(service: name, value.flatMap(ServiceSpec.init))
        case .slice: translator.update(slice: name, value.flatMap(EndpointSlice.init))
        }
    }

    mutating func changeLeader(readsClusterPolicies: Bool = true) {
        translator = Translator(tenant: "k")
        translator.knowsClusterPolicies = readsClusterPolicies
        for (kind, all) in resources where kind != .clusterPolicy || readsClusterPolicies {
            for name in all.keys { deliver(kind, name) }
        }
    }

    /// Returns the topology after each transaction, and the number of objects that were translated.
    @discardableResult
    mutating func settle(transactions limit: Int = .max) throws -> (steps: [Topology], work: Int) {
        var (steps, work, rounds): ([Topology], Int, Int) = ([], 0, 0)
        translator.observe(topology)
        while translator.hasWork, steps.count < limit {
            rounds += 1
            try #require(rounds < 500, "the translator doesn't come to rest")
            let batch = translator.plan(in: topology)
            var next = batch.edit.topology
            TunnelKeys.assign(&next)
            try #require(next.problems(after: TopologyDifference(from: topology, to: next)) == [])
            let isRefused = batch.countsAgainstQuotas && batch.edit.changed.contains(where: refuses)
            if !isRefused, next != topology {
                topology = next
                steps.append(next)
            }
            work += batch.edit.touchedCount
            translator.finish(batch, refusal: isRefused ? "over quota" : nil)
            translator.observe(topology)
        }
        feedback += translator.takeFeedback()
        return (steps, work)
    }

    var warnings: [String] {
        feedback.compactMap { if case .warning(let origin, _, let text) = $0 { "\(origin) \(text)" } else { nil } }
    }

    subscript(pod name: String) -> Port? {
        get { PortPath("k/pods/\(name)").flatMap { topology.ports[$0] } }
        set { if let newValue { topology.ports[newValue.path] = newValue } }
    }

    func members(_ pool: String) -> [String] {
        topology.pools[DevicePath(tenant: "k", name: pool)]?.members.map(\.description) ?? []
    }
}
