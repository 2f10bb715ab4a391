// SPDX-License-Identifier: Apache-2.0
import Kubernetes
import Synchronization

/// Resolves an API server's name in the background, so that one tenant's DNS timeouts delay no other's translation.
package final class ServerLookup: Sendable {
    private let latest = Mutex<Translator.APIServer?>(nil)
    private let task = Mutex<Task<Void, any Error>?>(nil)
    private let known: Translator.APIServer?

    /// - Parameter known: an earlier result, which stands in while the name doesn't resolve.
    package init(known: Translator.APIServer?) { self.known = known }

    deinit { task.withLock { $0?.cancel() } }

    /// `nil` until the first attempt has ended.
    package var result: Translator.APIServer? { latest.withLock { $0 } }

    /// Tries until the name resolves, and calls `onResult` after each attempt.
    package func start(
        retryInterval: Duration, resolve: @escaping @Sendable () async throws -> Translator.APIServer,
        onResult: @escaping @Sendable () -> Void
    ) {
        let attempts = Task { [weak self, known] in
            while true {
                if let found = try? await resolve() {
                    self?.latest.withLock { $0 = found.isResolved ? found : known ?? found }
                    onResult()
                    if found.isResolved { return }
                }
                try await Task.sleep(for: retryInterval)
            }
        }
        task.withLock { $0 = attempts }
    }
}
