// SPDX-License-Identifier: Apache-2.0
import Answers
import Client
import Fields
import Kubernetes
import Synchronization
import Wire

/// Sends Events and the status of Services. A slow API server delays no translation.
final class Outbox: Sendable {
    private enum Subject: Hashable {
        case status(ResourceName)
        case warning(Origin)
        case announcement(Origin)
    }

    private struct State {
        /// Only the latest of each subject, which bounds them.
        var statuses: [Subject: Feedback] = [:]
        var events: [Subject: Feedback] = [:]
        var failure: String?

        /// At random, so that one that keeps failing blocks no other.
        var next: (key: Subject, value: Feedback)? {
            [statuses.randomElement(), events.randomElement()].compactMap(\.self).randomElement()
        }
    }

    private let client: KubernetesClient
    private let state = Mutex(State())
    private let signal = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingNewest(1))

    private static let maxEvents = 4096

    init(_ client: KubernetesClient) { self.client = client }

    var failure: String? { state.withLock { $0.failure } }

    func add(_ feedback: Feedback) {
        state.withLock { state in
            let hasRoom = state.events.count < Self.maxEvents
            switch feedback {
            case .addresses(let name, _, _): state.statuses[.status(name)] = feedback
            case .warning(let origin, _, _): if hasRoom { state.events[.warning(origin)] = feedback }
            case .announcement(let origin, _, _): if hasRoom { state.events[.announcement(origin)] = feedback }
            }
        }
        signal.continuation.yield()
    }

    /// Runs until it is cancelled.
    func run() async {
        for await _ in signal.stream {
            while !Task.isCancelled,
                let (subject, next) = state.withLock({ $0.next })
            {
                let failure = await send(next)
                state.withLock { state in
                    state.failure = failure
                    if failure != nil { return }
                    if state.statuses[subject] == next { state.statuses[subject] = nil }
                    if state.events[subject] == next { state.events[subject] = nil }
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
        // A terminating namespace takes no Events.
        if case .addresses = feedback {} else { finalStatuses.append(403) }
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
                try await KubernetesEvent(about: origin, uid: uid, reason: "NotTranslated", text).send(by: client)
            case .announcement(let origin, let uid, let text):
                try await KubernetesEvent(about: origin, uid: uid, isWarning: false, reason: "Announced", text).send(
                    by: client)
            }
            return nil
        } catch { return finalStatuses.contains((error as? KubernetesError)?.status ?? 0) ? nil : "\(error)" }
    }
}
