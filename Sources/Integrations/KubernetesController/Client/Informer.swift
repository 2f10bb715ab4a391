// SPDX-License-Identifier: Apache-2.0
import Answers
import Client
import Fields
import Kubernetes
import NIOCore
import Synchronization
import Wire

/// Keeps a decoded copy of one collection of Kubernetes objects, and reports its changes.
package final class Informer<Object: Sendable & Equatable>: Sendable {
    /// Returns the collection's path; `nil` if the server doesn't have it.
    package typealias Locate = @Sendable () async throws -> String?

    private static var pageSize: Int { 50 }
    /// The server ends each watch after this time. A connection that stays silent for longer is dead.
    private static var watchSeconds: Int64 { 20 }

    private let client: KubernetesClient
    private let locate: Locate
    private let isOptional: Bool
    /// The collection with the start of its query, as it was located for the last list.
    private let path = Mutex("")
    private let lastRefusal = Mutex<String?>(nil)
    private let hasAnswer = Atomic(false)
    private let onChange: @Sendable () -> Void
    private let state: Mutex<ListWatch<Object>>
    private let lastFailure: Mutex<String?>

    /// - Parameters:
    ///   - path: the collection, optionally with a selector as its query.
    ///   - decode: returns `nil` for an object that counts as absent.
    ///   - onChange: called when objects or ``failure`` changed.
    package convenience init(
        _ client: KubernetesClient, path: String, decode: @escaping @Sendable (Value) -> Object?,
        onChange: @escaping @Sendable () -> Void
    ) {
        self.init(client, name: path, isOptional: false, locate: { path }, decode: decode, onChange: onChange)
    }

    /// - Parameter isOptional: for a CRD, which may come and go. While it is absent, the collection is empty. While access to
    ///   it is forbidden, the copy stays as it is, and ``refusal`` is set in place of ``failure``.
    package init(
        _ client: KubernetesClient, name: String, isOptional: Bool, locate: @escaping Locate,
        decode: @escaping @Sendable (Value) -> Object?, onChange: @escaping @Sendable () -> Void
    ) {
        (self.client, self.onChange, self.isOptional, self.locate) = (client, onChange, isOptional, locate)
        state = Mutex(ListWatch(decode: decode))
        lastFailure = Mutex("\(name) isn't listed yet")
    }

    /// Why an optional collection can't be read, although it exists.
    package var refusal: String? { lastRefusal.withLock { $0 } }
    /// Whether access has been refused from the start, so that the empty copy says nothing about the collection.
    package var isUnknown: Bool { refusal != nil && !hasAnswer.load(ordering: .sequentiallyConsistent) }
    package var hasListed: Bool { state.withLock { $0.hasListed } }
    package var objects: [ResourceName: Object] { state.withLock { $0.objects } }
    /// Why the copy may be outdated; `nil` while the collection is listed and watched.
    package var failure: String? { lastFailure.withLock { $0 } }

    /// The objects that differ from the last call, with `nil` for deleted ones.
    package func takeChanges() -> [ResourceName: Object?] { state.withLock { $0.takeChanges() } }

    /// Returns when the task is cancelled.
    package func run() async {
        var backoff = Backoff(Duration.milliseconds(100)...Duration.seconds(2))
        var limit = Self.pageSize
        while !Task.isCancelled {
            let started = ContinuousClock.now
            do {
                switch state.withLock({ $0.next }) {
                case .list(let token):
                    if token == nil, try await !findPath() {
                        settle(refusal: nil)
                        break
                    }
                    try await list(continuing: token, limit: &limit)
                    continue
                case .watch(let version):
                    noteAnswer()
                    try await watch(from: version)
                }
            } catch {
                if Task.isCancelled { return }
                let status = (error as? KubernetesError)?.status ?? 0
                if isOptional, status == 403 {
                    settle(refusal: "\(error)")
                } else if isOptional, status == 404 {
                    // Another version may have replaced this one, so only the discovery can tell that the CRD is gone.
                    state.withLock { $0.restart() }
                } else {
                    state.withLock { $0.fail(status: status) }
                    report("\(error)")
                }
            }
            if started.duration(to: .now) > .seconds(5) {
                backoff.reset()
            } else {
                try? await Task.sleep(for: backoff.next())
            }
        }
    }

    /// Returns false if the collection is absent.
    private func findPath() async throws -> Bool {
        guard let found = try await locate() else { return false }
        path.withLock { $0 = found + (found.contains("?") ? "&" : "?") }
        return true
    }

    /// Counts an optional collection as listed: as empty, or after a refusal as it was.
    private func settle(refusal: String?) {
        // The refusal must be visible before the collection counts as listed.
        let isNews = lastRefusal.withLock { exchange(&$0, with: refusal) } != refusal
        if state.withLock({ $0.settle(isEmpty: refusal == nil) }) || isNews { onChange() }
        if refusal == nil { noteAnswer() }
        report(nil)
    }

    private func noteAnswer() {
        if !hasAnswer.exchange(true, ordering: .sequentiallyConsistent) { onChange() }
    }

    private func list(continuing token: String?, limit: inout Int) async throws {
        let query = "limit=\(limit)" + (token.map { "&continue=" + percentEncoded($0) } ?? "")
        try await client.request("GET", path.withLock { $0 } + query) { response in
            do {
                let page = try KubernetesClient.parse(await response.collect(maxBytes: KubernetesClient.bodyBytes).body)
                limit = min(limit * 2, Self.pageSize)
                if try state.withLock({ try $0.receive(page: page) }) { onChange() }
            } catch is ResponseTooLarge where limit > 1 {
                // A few huge objects must not hold up the others.
                limit = 1
            }
        }
    }

    private func watch(from version: String) async throws {
        let query =
            "watch=1&allowWatchBookmarks=true&timeoutSeconds=\(Self.watchSeconds)&resourceVersion="
            + percentEncoded(version)
        try await client.request("GET", path.withLock { $0 } + query, timeoutSeconds: Self.watchSeconds + 5) {
            response in
            lastRefusal.withLock { $0 = nil }
            report(nil)
            var lines = WatchLines()
            try await response.forEachChunk { chunk in
                var hasChanged = false
                defer { if hasChanged { onChange() } }
                do {
                    for event in try lines.events(in: chunk.withUnsafeReadableBytes { Array($0) }) {
                        if try state.withLock({ try $0.receive(event: event) }) { hasChanged = true }
                    }
                } catch {
                    // A resumed watch would deliver the same event again.
                    state.withLock { $0.restart() }
                    throw error
                }
                await Task.yield()
            }
        }
    }

    private func report(_ failure: String?) {
        if lastFailure.withLock({ exchange(&$0, with: failure) }) != failure { onChange() }
    }
}
