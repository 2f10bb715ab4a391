// SPDX-License-Identifier: Apache-2.0
import Fields
import Kubernetes
import Synchronization

/// Watches the resources that a ``Translator`` needs, and sends its feedback, for as long as it exists.
final class ResourceWatch: Sendable {
    /// An informer without its type.
    private struct Feed: Sendable {
        let run: @Sendable () async -> Void
        let status: @Sendable () -> (hasListed: Bool, failure: String?)
        let deliver: @Sendable (inout Translator) -> Void
    }

    private final class Probes: Sendable {
        let check = Mutex(ServerCheck())

        func run(_ client: KubernetesClient, onChange: @Sendable () -> Void) async {
            repeat {
                let server = client.currentServer
                do {
                    let revision = try await client.probe(timeoutSeconds: 5)
                    check.withLock { $0.noteResponse(of: server, revision: revision) }
                } catch { check.withLock { $0.noteFailure("\(error)") } }
                if check.withLock({ $0.isOutdated }) { return onChange() }
            } while (try? await Task.sleep(for: .seconds(2))) != nil
        }
    }

    let outbox: Outbox
    private let probes: Probes
    private let clusterPolicies: Informer<ClusterPolicy>
    private let podFeeds: [Feed]
    private let serviceFeeds: [Feed]
    private var feeds: [Feed] { podFeeds + serviceFeeds }
    private let tasks: [Task<Void, Never>]

    init(_ client: KubernetesClient, onChange: @escaping @Sendable () -> Void) {
        func feed<T: Sendable & Equatable>(
            _ path: String, _ decode: @escaping @Sendable (Value) -> T?,
            _ update: @escaping @Sendable (inout Translator, ResourceName, T?) -> Void
        ) -> Feed {
            feed(of: Informer(client, path: path, decode: decode, onChange: onChange), update)
        }
        func feed<T: Sendable & Equatable>(
            of informer: Informer<T>, _ update: @escaping @Sendable (inout Translator, ResourceName, T?) -> Void
        ) -> Feed {
            Feed(
                run: { await informer.run() }, status: { (informer.hasListed, informer.failure) },
                deliver: { translator in
                    for (name, resource) in informer.takeChanges() { update(&translator, name, resource) }
                })
        }
        let clusterPolicies = Informer(
            client, name: "clusternetworkpolicies", isOptional: true, locate: client.clusterPolicyPath,
            decode: { ClusterPolicy($0) }, onChange: onChange)
        self.clusterPolicies = clusterPolicies
        // Pods are taken before policies, so a policy that arrived before a pod is never delivered after it.
        podFeeds = [
            feed("/api/v1/pods", { Pod($0) }, { $0.update(pod: $1, $2) }),
            feed("/api/v1/namespaces", { Namespace($0) }, { $0.update(namespace: $1.name, $2) }),
            feed("/apis/networking.k8s.io/v1/networkpolicies", { NetworkPolicy($0) }, { $0.update(policy: $1, $2) }),
            feed(of: clusterPolicies) { $0.update(clusterPolicy: $1.name, $2) },
            feed("/api/v1/nodes", { NodeAddresses($0) }, { $0.update(node: $1.name, $2) }),
        ]
        serviceFeeds = [
            feed("/api/v1/services", { ServiceSpec($0) }, { $0.update(service: $1, $2) }),
            feed("/apis/discovery.k8s.io/v1/endpointslices", { EndpointSlice($0) }, { $0.update(slice: $1, $2) }),
        ]
        let (outbox, probes) = (Outbox(client), Probes())
        (self.outbox, self.probes) = (outbox, probes)
        tasks =
            (podFeeds + serviceFeeds).map { feed in Task { await feed.run() } } + [
                Task { await outbox.run() }, Task { await probes.run(client, onChange: onChange) },
            ]
    }

    deinit { for task in tasks { task.cancel() } }

    /// Whether each kind has been listed completely, once.
    var hasListed: Bool { feeds.allSatisfy { $0.status().hasListed } }

    var failure: String? { feeds.compactMap { $0.status().failure }.first ?? probes.check.withLock { $0.failure } }

    /// Why the ClusterNetworkPolicies can't be read. That doesn't hold up pods.
    var clusterPolicyRefusal: String? { clusterPolicies.refusal }

    /// See ``ServerCheck/isOutdated``.
    var isOutdated: Bool { probes.check.withLock { $0.isOutdated } }

    func deliver(to translator: inout Translator) {
        if !translator.isAmidStages { translator.knowsClusterPolicies = !clusterPolicies.isUnknown }
        for feed in translator.isAmidStages ? serviceFeeds : feeds { feed.deliver(&translator) }
    }
}
