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
    private static var pageSize: Int { 50 }
    /// The server ends each watch after this time. A connection that stays silent for longer is dead.
    private static var watchSeconds: Int64 { 20 }

    private let client: KubernetesClient
    private let path: String
    private let onChange: @Sendable () -> Void
    private let state: Mutex<ListWatch<Object>>
    private let lastFailure: Mutex<String?>

    /// - Parameters:
    ///   - path: the collection, optionally with a selector as its query.
    ///   - decode: returns `nil` for an object that counts as absent.
    ///   - onChange: called when objects or ``failure`` changed.
    package init(
        _ client: KubernetesClient, path: String, decode: @escaping @Sendable (Value) -> Object?,
        onChange: @escaping @Sendable () -> Void
    ) {
        (self.client, self.onChange) = (client, onChange)
        self.path = path + (path.contains("?") ? "&" : "?")
        state = Mutex(ListWatch(decode: decode))
        lastFailure = Mutex("\(path) isn't listed yet")
    }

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
                    try await list(continuing: token, limit: &limit)
                    continue
                case .watch(let version): try await watch(from: version)
                }
            } catch {
                if Task.isCancelled { return }
                state.withLock { $0.fail(status: (error as? KubernetesError)?.status ?? 0) }
                report("\(error)")
            }
            if started.duration(to: .now) > .seconds(5) {
                backoff.reset()
            } else {
                try? await Task.sleep(for: backoff.next())
            }
        }
    }

    private func list(continuing token: String?, limit: inout Int) async throws {
        let query = "limit=\(limit)" + (token.map { "&continue=" + percentEncoded($0) } ?? "")
        try await client.request("GET", path + query) { response in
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
        try await client.request("GET", path + query, timeoutSeconds: Self.watchSeconds + 5) { response in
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
