// SPDX-License-Identifier: Apache-2.0
import Answers
import Consensus
import Controllers
import Endpoints
import Fields
import Founding
import Kubernetes
import KubernetesController
import Linux
import Machines
import Store
import Topology
import Wire

/// The operator's commands that ``LifecycleController`` runs, with their usual safety checks.
package protocol ClusterAdministration: ReplicatedNode {
    func setRole(of name: String, to role: NodeRecord.Role, force: Bool, by caller: Caller) async throws
    func remove(_ name: String, force: Bool, by caller: Caller) async throws
    func finishUpgrade(force: Bool, by caller: Caller) async throws -> UpgradeAnswer
    /// The MTU of the interface that this host's tunnels leave by.
    func underlayMTU() async throws -> Int?
    /// Whether another voter has the key of the CA.
    func isAuthorityKept(without name: String) async -> Bool
    /// Starts a CA rotation if a removed member knows the key.
    func replaceExposedAuthority(by caller: Caller) async throws
}

/// Does an operator's work on the leader of a cluster that the Helm chart has installed.
package struct LifecycleController: Reconciler {
    /// Not the translator's principal, whose share of the history is filled by pods.
    package static let caller = Caller(.other("the Helm chart"), role: .operator)
    private static let changed = Trigger("Kubernetes life cycle")
    /// Most failures end sooner, such as a conflict, or a change of voters that waits for the one before.
    private static let alarmDelay = Duration.seconds(10)

    /// An informer that stops with the leadership, when the runtime drops the reconciler's state.
    private final class Watch<Object: Sendable & Equatable>: Sendable {
        private let informer: Informer<Object>
        private let task: Task<Void, Never>

        init(_ owner: LifecycleController, _ path: String, _ decode: @escaping @Sendable (Value) -> Object?) {
            let informer = Informer(owner.pod.client, path: path, decode: decode) { [runtime = owner.runtime] in
                runtime.fire(changed)
            }
            (self.informer, task) = (informer, Task { await informer.run() })
        }

        deinit { task.cancel() }

        func current() throws -> [Object] {
            if let failure = informer.failure { throw KubernetesError(failure) }
            return Array(informer.objects.values)
        }
    }

    private let pod: ChartPod
    private let node: any ClusterAdministration
    private let runtime: ControllerRuntime
    private let replacedClusters: [String]
    private var watches: (nodes: Watch<KubernetesNode>, values: Watch<ChartValues>, info: Watch<ClusterInfo>)?
    private var serviceCIDRs: Watch<[String]>?
    private var leaderSince: ContinuousClock.Instant?
    private var failingSince: [String: ContinuousClock.Instant] = [:]
    private var replica: Replica { node.replica }

    package init(pod: ChartPod, node: any ClusterAdministration, runtime: ControllerRuntime) {
        (self.pod, self.node, self.runtime) = (pod, node, runtime)
        replacedClusters = ChartPod.directory.replacedClusters
    }

    package func controller(on triggers: [Trigger]) -> Controller {
        Controller(
            "kubernetes-lifecycle", on: triggers + [Self.changed], every: .seconds(4),
            scope: .leader(clearing: .kubernetesNode), reconciler: self
        ).with(cooldown: .fixed(.milliseconds(100)))
    }

    package mutating func reconcile(_ pass: inout Pass) async throws {
        let named = pod.configMaps + "?fieldSelector=metadata.name%3D"
        let watches =
            self.watches ?? (
                Watch(self, "/api/v1/nodes") { KubernetesNode($0) },
                Watch(self, named + ChartValues.name) { ChartValues($0) },
                Watch(self, named + ClusterInfo.name) { ClusterInfo($0) }
            )
        let since = leaderSince ?? pass.now
        (self.watches, leaderSince) = (watches, since)
        var alarms: [Alarm] = []
        func attempt(_ task: String, remedy: String, _ body: () async throws -> Void) async {
            do {
                try Task.checkCancellation()
                try await body()
            } catch {
                let why = Explanation(of: error)
                alarms.append(
                    Alarm(.kubernetesNode, about: task, "can't \(task): \(why.cause)", remedy: why.remedy ?? remedy))
            }
        }
        try await replica.barrier()
        await attempt("watch Kubernetes Nodes", remedy: "check the API server, and the chart's value apiServer") {
            let nodes = try watches.nodes.current()
            let info = try await publish(watches.info.current().first, nodes)
            let values = try watches.values.current().first
            await attempt("apply the chart's values", remedy: "correct them with helm upgrade") {
                guard let values else { throw KubernetesError("the ConfigMap \(ChartValues.name) is missing") }
                alarms += try await apply(values).map {
                    Alarm(
                        .kubernetesNode, about: $0.object, "the chart's value \($0.object) \($0.reason)",
                        remedy: $0.remedy)
                }
            }
            let remedy = "start the hosts that are down, or delete their Nodes"
            let deleted = Set(info.hosts).subtracting(nodes.map(\.host))
            await attempt("change cluster membership", remedy: remedy) {
                try await changeMembers(nodes, deleted: deleted, leaderSeconds: (pass.now - since) / .seconds(1))
            }
            for host in deleted.sorted() {
                await attempt("delete host \(host)", remedy: "remove what refers to it") {
                    try await delete(host: host)
                }
            }
            await attempt("replace the CA", remedy: remedy) { try await node.replaceExposedAuthority(by: Self.caller) }
            if let start = info.upgradableSince, let delay = values?.finishUpgradeSeconds,
                start <= replica.timeOfDay.now - delay
            {
                await attempt("finish the upgrade", remedy: remedy) {
                    _ = try await node.finishUpgrade(force: false, by: Self.caller)
                }
            }
        }
        try Task.checkCancellation()
        let now = pass.now
        failingSince = Dictionary(alarms.map { ($0.subject, failingSince[$0.subject] ?? now) }, uniquingKeysWith: min)
        replica.alarms.set(
            .kubernetesNode, alarms.filter { failingSince[$0.subject, default: now] + Self.alarmDelay <= now })
    }

    private func publish(_ stored: ClusterInfo?, _ nodes: [KubernetesNode]) async throws -> ClusterInfo {
        guard let cluster = replica.state.cluster?.id else { throw StoreRefusal.busy }
        if stored == nil, try await pod.hasMoved() {
            throw NodeError(
                "this node's data belongs to another Kubernetes cluster or Node", "wait until its pod has joined again")
        }
        var info = stored ?? ClusterInfo(cluster: cluster)
        guard info.cluster == cluster || replacedClusters.contains(info.cluster) else {
            throw NodeError(
                "the ConfigMap \(ClusterInfo.name) belongs to cluster \(info.cluster)",
                "if that cluster is gone: kubectl -n \(pod.namespace) delete configmap \(ClusterInfo.name)")
        }
        info.cluster = cluster
        info.update(from: replica.state, nodes: nodes.map(\.host), now: replica.timeOfDay.now)
        info.voters = nodes.filter { $0.isControlPlane || replica.state.node(named: $0.host)?.role == .voter }.map(
            \.name
        ).sorted()
        if info != stored { try await pod.write(info) }
        return info
    }

    private mutating func apply(_ values: ChartValues) async throws -> [Problem] {
        var networks = values.serviceNetworks
        if networks.isEmpty {
            let watch =
                serviceCIDRs
                ?? Watch(self, "/apis/networking.k8s.io/v1/servicecidrs") {
                    $0["spec"]?["cidrs"]?.items.compactMap(\.text)
                }
            serviceCIDRs = watch
            do { networks = Set(try watch.current().joined()).sorted() } catch {
                throw NodeError("\(error)", "before Kubernetes 1.33, set the chart's value serviceNetworks")
            }
        } else {
            serviceCIDRs = nil
        }
        let isNew = replica.state.topology.kubernetesCluster(of: ChartPod.tenant) == nil
        let mtu = isNew ? try await node.underlayMTU() : nil
        return try await write { draft in
            try draft.edit { try values.apply(to: &$0, serviceNetworks: networks, underlayMTU: mtu) }
        }
    }

    private func changeMembers(_ nodes: [KubernetesNode], deleted: Set<String>, leaderSeconds: Double) async throws {
        let status = try await replica.status()
        let silences = Dictionary(status.peers.map { ($0.id, $0.silenceSeconds ?? 0) }, uniquingKeysWith: min)
        let isControlPlane = Dictionary(nodes.map { ($0.host, $0.isControlPlane) }) { first, _ in first }
        let cordoned = Set(nodes.filter(\.isCordoned).map(\.host))
        let records = replica.state.nodes.values
        // A member that has never started isn't up, however recently it was added.
        let members = records.filter { $0.epoch > 0 || $0.role == .voter || deleted.contains($0.name) }.map { record in
            MembershipPlan.Member(
                name: record.name,
                node: isControlPlane[record.name].map { $0 ? .controlPlane : .worker }
                    ?? (deleted.contains(record.name) ? .deleted : .none),
                isCordoned: cordoned.contains(record.name), isVoter: record.role == .voter,
                silenceSeconds: record.id == replica.id ? 0 : min(silences[record.id] ?? 0, leaderSeconds))
        }
        try Task.checkCancellation()
        switch MembershipPlan.nextStep(for: members) {
        case .promote(let name): try await node.setRole(of: name, to: .voter, force: false, by: Self.caller)
        case .demote(let name):
            // Its successors must vote first, and have the CA's key: a demoted voter deletes its copy.
            guard records.allSatisfy({ $0.role != .voter || status.settledVoters.contains($0.id) }),
                await node.isAuthorityKept(without: name)
            else { return }
            try await node.setRole(of: name, to: .learner, force: false, by: Self.caller)
        case .remove(let name): try await node.remove(name, force: false, by: Self.caller)
        case nil: break
        }
    }

    /// One transaction, because the Kubernetes reconciler would restore the attachment of a host that still exists.
    private func delete(host: String) async throws {
        try await write { draft in
            guard draft.state.node(named: host) == nil else { return }
            draft.edit { edit in
                for port in edit.base.ports(on: host, where: { _ in true }) {
                    if port.isMonitor || port.owner == KubernetesCluster.owner {
                        edit.delete(port.key)
                    } else if let interface = port.interface(on: host) {
                        edit.release(HostInterface(host: host, interface: interface))
                    }
                }
                edit.delete(.host(host))
            }
        }
    }

    private func write<Result>(_ plan: (inout Draft) throws -> Result) async throws -> Result {
        try await replica.write(by: Self.caller.author, vet: { await node.encryptionProblems($0.encryption) }) {
            draft in
            try Task.checkCancellation()
            let result = try plan(&draft)
            guard !draft.operations.isEmpty else { return result }
            // The log would refuse it too, but with an entry for each pass.
            let after = draft.applied(to: draft.topology)
            let problems = after.problems(after: TopologyDifference(from: draft.topology, to: after))
            guard problems.isEmpty else { throw APIError(.invalid, problems) }
            return result
        }.get().result
    }
}
