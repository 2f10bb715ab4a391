// SPDX-License-Identifier: Apache-2.0
import Answers
import Client
import Fields
import Glibc
import Kubernetes
import Synchronization
import Wire

/// Sends Events and the status of Services. A slow API server delays no translation.
final class Outbox: Sendable {
    private struct State {
        /// Only the latest of each resource, which bounds them.
        var statuses: [ResourceName: Feedback] = [:]
        var warnings: [Origin: Feedback] = [:]
        var failure: String?

        /// At random, so that one that keeps failing blocks no other.
        var next: Feedback? {
            [statuses.randomElement()?.value, warnings.randomElement()?.value].compactMap(\.self).randomElement()
        }
    }

    private let client: KubernetesClient
    private let state = Mutex(State())
    private let signal = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingNewest(1))

    private static let maxWarnings = 4096

    init(_ client: KubernetesClient) { self.client = client }

    var failure: String? { state.withLock { $0.failure } }

    func add(_ feedback: Feedback) {
        state.withLock { state in
            switch feedback {
            case .addresses(let name, _, _): state.statuses[name] = feedback
            case .warning(let origin, _, _):
                if state.warnings.count < Self.maxWarnings { state.warnings[origin] = feedback }
            }
        }
        signal.continuation.yield()
    }

    /// Runs until it is cancelled.
    func run() async {
        for await _ in signal.stream {
            while !Task.isCancelled,
                let next = state.withLock({ $0.next })
            {
                let failure = await send(next)
                state.withLock { state in
                    state.failure = failure
                    switch next {
                    case .addresses(let name, _, _) where failure == nil && state.statuses[name] == next:
                        state.statuses[name] = nil
                    case .warning(let origin, _, _) where failure == nil && state.warnings[origin] == next:
                        state.warnings[origin] = nil
                    default: break
                    }
                }
                // Another load balancer controller may overwrite each status at once.
                try? await Task.sleep(for: failure == nil ? .milliseconds(20) : .seconds(2))
            }
        }
    }

    /// Returns the reason if it has to be sent again.
    private func send(_ feedback: Feedback) async -> String? {
        // The resource is gone, or is another one by now.
        var finalStatuses = [404, 409, 422]
        do {
            switch feedback {
            case .addresses(let name, let uid, let addresses):
                let ingress = Value.array(addresses.map { ["ip": .text($0), "ipMode": "VIP"] })
                try await client.send(
                    "PATCH",
                    "/api/v1/namespaces/\(percentEncoded(name.namespace))/services/\(percentEncoded(name.name))/status",
                    body: ["metadata": ["uid": .string(uid)], "status": ["loadBalancer": ["ingress": ingress]]],
                    type: "application/merge-patch+json")
            case .warning(let origin, let uid, let text):
                // A terminating namespace takes no Events.
                finalStatuses.append(403)
                try await client.send(
                    "POST", "/api/v1/namespaces/\(percentEncoded(origin.name.namespace))/events",
                    body: Self.event(origin, uid, text))
            }
            return nil
        } catch { return finalStatuses.contains((error as? KubernetesError)?.status ?? 0) ? nil : "\(error)" }
    }

    private static func event(_ origin: Origin, _ uid: String, _ text: String) -> Value {
        let now = Value.string(rfc3339(Int64(time(nil))))
        let object: Value = [
            "apiVersion": origin.kind == .policy ? "networking.k8s.io/v1" : "v1",
            "kind": origin.kind == .policy ? "NetworkPolicy" : origin.kind == .pod ? "Pod" : "Service",
            "namespace": .string(origin.name.namespace), "name": .string(origin.name.name), "uid": .string(uid),
        ]
        return [
            "metadata": ["generateName": "selvage-"], "involvedObject": object, "type": "Warning",
            "reason": "NotTranslated",
            "message": .text(text.prefix(1000)), "source": ["component": "selvage"], "firstTimestamp": now,
            "lastTimestamp": now, "count": .integer(1),
        ]
    }
}
