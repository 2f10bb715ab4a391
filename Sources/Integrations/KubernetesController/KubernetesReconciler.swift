// SPDX-License-Identifier: Apache-2.0
import Controllers
import Endpoints
import Kubernetes
import Log
import Store
import Topology
import Wire

/// On the Raft leader, runs a ``Translator`` for each tenant with a Kubernetes cluster. It stores nothing but the objects: a
/// new leader lists all resources again, and writes what differs.
package struct KubernetesReconciler: Reconciler {
    /// A class, so that no pass copies the translator's tables.
    private final class Session: @unchecked Sendable {  // passes never overlap
        let kubeconfig: String?
        let isRetired: Bool
        var translator: Translator
        var watch: ResourceWatch?
        var failure: (text: String, since: ContinuousClock.Instant)?
        var nextRetry: ContinuousClock.Instant
        /// A watch that resumes first has to deliver what it missed.
        var catchingUpUntil: ContinuousClock.Instant?
        var wasWatchDown = false
        var announcements: [ResourceName: String] = [:]
        var nextAnnouncements: ContinuousClock.Instant
        var hasTranslatedAll = false
        let server: ServerLookup

        /// A slow API server fails probes, too. It must not keep a session from ever getting through its first lists.
        var mustListAgain: Bool { hasTranslatedAll && (watch?.isOutdated == true || isResolvedLate) }

        /// Whether the API server's name has resolved after all. Services that were accepted meanwhile need another check.
        private var isResolvedLate: Bool {
            translator.apiServer?.isResolved == false && server.result?.isResolved == true
        }

        /// - Parameter former: the session that this one replaces.
        init(_ cluster: KubernetesCluster, after former: Session?, now: ContinuousClock.Instant) {
            (kubeconfig, isRetired) = (cluster.settings.kubeconfig, cluster.settings.isRetired)
            server = ServerLookup(known: former?.kubeconfig == kubeconfig ? former?.server.result : nil)
            (translator, nextRetry, nextAnnouncements) = (Translator(tenant: cluster.path.tenant), now, now)
        }
    }

    private let replica: Replica
    private let runtime: ControllerRuntime
    private let clients: KubernetesClients
    private let announcers: @Sendable (IPAddress, _ byBGP: Bool) -> [String]
    private let onFailure: @Sendable () -> Void
    private var sessions: [String: Session] = [:]

    private static let trigger = Trigger("kubernetes resources")
    private static let retryInterval = Duration.seconds(5)
    /// An API server's restart is no reason for an alarm.
    private static let alarmDelay = Duration.seconds(10)
    private static let handOverDelay = Duration.seconds(3)

    /// - Parameters:
    ///   - announcers: the hosts that announce an address.
    ///   - onFailure: called in each pass while an API server is out of reach. Another voter may reach it.
    package init(
        replica: Replica, runtime: ControllerRuntime, clients: KubernetesClients,
        announcers: @escaping @Sendable (IPAddress, _ byBGP: Bool) -> [String],
        onFailure: @escaping @Sendable () -> Void
    ) {
        (self.replica, self.runtime, self.clients) = (replica, runtime, clients)
        (self.announcers, self.onFailure) = (announcers, onFailure)
    }

    package func controller(topologyChanged: Trigger) -> Controller {
        Controller(
            "kubernetes", on: [topologyChanged, Self.trigger], scope: .leader(clearing: .kubernetes), reconciler: self)
    }

    package mutating func reconcile(_ pass: inout Pass) async throws {
        let clusters = replica.withState { $0.topology.kubernetesClusters }
        let former = exchange(&sessions, with: [:])
        var (alarms, refusal): ([Alarm], (any Error)?) = ([], nil)
        for cluster in clusters {
            let (tenant, settings) = (cluster.path.tenant, cluster.settings)
            let kept = former[tenant].flatMap {
                ($0.kubeconfig, $0.isRetired) == (settings.kubeconfig, settings.isRetired)
                    && !$0.mustListAgain ? $0 : nil
            }
            let session = kept ?? Session(cluster, after: former[tenant], now: pass.now)
            do { try await advance(session, cluster, now: pass.now) } catch { refusal = error }
            if let since = session.failure?.since, pass.now - since >= Self.handOverDelay { onFailure() }
            reportAnnouncers(session, cluster, now: pass.now)
            alarms += self.alarms(of: session, now: pass.now)
            sessions[tenant] = session
        }
        replica.alarms.set(.kubernetes, alarms)
        if clusters.isEmpty { pass.cooldown = .fixed(.milliseconds(500)) } else { pass.period = .seconds(2) }
        if let refusal { throw refusal }
    }

    /// Writes one batch, so that tenants take turns.
    private func advance(_ session: Session, _ cluster: KubernetesCluster, now: ContinuousClock.Instant) async throws {
        var failure = session.watch?.failure ?? session.watch?.outbox.failure
        if session.watch == nil, !session.isRetired {
            do {
                let client = try await clients.client(of: cluster)
                session.server.start(retryInterval: Self.retryInterval, resolve: client.configuredServer) { [runtime] in
                    runtime.fire(Self.trigger)
                }
                session.watch = ResourceWatch(client) { [runtime] in runtime.fire(Self.trigger)
                }
            } catch { failure = "\(error)" }
        }
        session.failure = failure.map { ($0, session.failure?.since ?? now) }
        if session.translator.apiServer == nil { session.translator.apiServer = session.server.result }
        guard session.isRetired || session.watch?.hasListed == true && session.translator.apiServer != nil else {
            return
        }
        let isBetweenRounds = !session.translator.isAmidStages
        session.watch?.deliver(to: &session.translator)
        let isDown = session.watch?.failure != nil
        if exchange(&session.wasWatchDown, with: isDown) { session.catchingUpUntil = now + .seconds(1) }
        let hasCaughtUp = !isDown && now >= session.catchingUpUntil ?? now
        // Policies that were missed are delivered only between rounds.
        session.translator.isCurrent = hasCaughtUp && (isBetweenRounds || session.translator.isCurrent)
        if now >= session.nextRetry, isBetweenRounds {
            session.translator.retry()
            session.nextRetry = now + Self.retryInterval
        }
        // An old format would take only parts of a policy.
        if replica.withState({ $0.needsMigration }) { return }
        session.translator.observe(replica.withState { $0.topology })
        if session.translator.hasWork {
            try await write(&session.translator, hasQuotas: session.kubeconfig != nil)
            runtime.fire(Self.trigger)
        }
        if !session.translator.hasWork { session.hasTranslatedAll = true }
        for feedback in session.translator.takeFeedback() {
            if case .warning(let origin, _, let text) = feedback {
                Log.kubernetes.warning(
                    "resource not translated",
                    metadata: ["tenant": "\(session.translator.tenant)", "resource": "\(origin)", "reason": "\(text)"])
            }
            session.watch?.outbox.add(feedback)
        }
    }

    private func reportAnnouncers(_ session: Session, _ cluster: KubernetesCluster, now: ContinuousClock.Instant) {
        guard now >= session.nextAnnouncements else { return }
        session.nextAnnouncements = now + .seconds(1)
        let byBGP = replica.withState { $0.topology.outsideRouter(of: cluster.bridge)?.hostBGP != nil }
        let before = exchange(&session.announcements, with: [:])
        for (name, uid, addresses) in session.translator.announcedServices {
            let parts = addresses.compactMap { address -> String? in
                let hosts = announcers(address, byBGP)
                return hosts.isEmpty ? nil : "\(address) is announced by \(hosts.joined(separator: ", "))"
            }
            let text = parts.joined(separator: "; ")
            session.announcements[name] = text
            if !text.isEmpty, text != before[name] {
                session.watch?.outbox.add(.announcement(Origin(.service, name), uid: uid, text))
            }
        }
    }

    private func write(_ translator: inout Translator, hasQuotas: Bool) async throws {
        let tenant = translator.tenant
        var planned: Batch?
        let outcome = await replica.write(by: Principal.kubernetes(tenant: tenant).description, from: .local) { draft in
            try Task.checkCancellation()
            let batch = translator.plan(in: draft.topology)
            planned = batch
            draft.add(batch.edit)
            guard hasQuotas, batch.countsAgainstQuotas else { return }
            try draft.bound(byLimitsOf: tenant)
            try draft.checkStorageQuota(of: tenant)
        }
        var refusal: String?
        switch outcome {
        case .done: break
        case .refused(.planned(let error as APIError)): refusal = error.message
        case .refused(.rejected(_, let problems)):
            refusal = problems.first.map { "\($0.object): \($0.reason); \($0.remedy)" } ?? "it was refused"
        case .refused(.unavailable(.refused(let reason, _))): refusal = reason
        case .refused, .unknown: try outcome.get()
        }
        if let planned { translator.finish(planned, refusal: refusal) }
    }

    private func alarms(of session: Session, now: ContinuousClock.Instant) -> [Alarm] {
        let tenant = session.translator.tenant
        var found = session.translator.alarms.prefix(4).enumerated().map {
            Alarm(
                .kubernetes, about: "\(tenant) \($0)", "Kubernetes in tenant \(tenant): \(printable($1, limit: 400))",
                remedy: "fix the cause; the leader keeps retrying")
        }
        if let text = session.watch?.clusterPolicyRefusal {
            found.append(
                Alarm(
                    .kubernetes, about: "\(tenant) cluster policies",
                    "tenant \(tenant) may not read its ClusterNetworkPolicies, so changes to them have no effect, and new pods may escape them: \(printable(text, limit: 400))",
                    remedy: "allow list and watch of clusternetworkpolicies, as the RBAC rules of this version do"))
        }
        if let (text, since) = session.failure, now - since >= Self.alarmDelay {
            found.append(
                Alarm(
                    .kubernetes, about: tenant,
                    "tenant \(tenant) isn't in sync with its Kubernetes API server: \(printable(text, limit: 400))",
                    remedy:
                        "check the API server, credentials and RBAC permissions; running pods and Services keep working"
                ))
        }
        return found
    }
}
