// SPDX-License-Identifier: Apache-2.0
import Synchronization
import TLS
import Wire

/// Picks one of a cluster's API addresses by probing `/readyz`.
///
/// Failover happens only before a request is sent, so a write whose outcome is unknown is never repeated.
final class NodeSelector: Sendable {
    /// The head start of each address over the next one, as in RFC 8305 section 5.
    private static let stagger = Duration.milliseconds(250)
    private static let probeTimeoutSeconds: Int64 = 5

    private let targets: [APIClient.Target]
    private let selected = Mutex<Int?>(nil)

    init(_ targets: [APIClient.Target]) { self.targets = targets }

    func target() async throws -> APIClient.Target {
        if targets.count == 1 { return targets[0] }
        if let index = selected.withLock({ $0 }) { return targets[index] }
        let index = try await probe()
        selected.withLock { $0 = index }
        return targets[index]
    }

    /// Makes the next request probe again.
    func reset() { selected.withLock { $0 = nil } }

    /// The first node that is ready. Otherwise any node that responds: it can serve stale reads and explain the problem.
    private func probe() async throws -> Int {
        try await withThrowingTaskGroup(of: (Int, Result<Int, any Error>).self) { group in
            defer { group.cancelAll() }
            for (index, target) in targets.enumerated() {
                group.addTask {
                    try await Task.sleep(for: Self.stagger * index)
                    let client = APIClient(target, timeoutSeconds: Self.probeTimeoutSeconds)
                    do { return (index, .success(try await client.send("GET", "/readyz").status)) } catch {
                        return (index, .failure(error))
                    }
                }
            }
            var unready: Int?
            var failures = ""
            var remedy: String?
            for try await (index, status) in group {
                switch status {
                case .success(200): return index
                case .success: unready = unready ?? index
                case .failure(let error):
                    let host = targets[index].host
                    if error is TLSError { remedy = ClientError.certificateRemedy }
                    failures += "\n    " + ("\(error)".contains(host) ? "\(error)" : "\(host): \(error)")
                }
            }
            guard let unready else {
                var error = ClientError("none of the \(targets.count) addresses can be used:" + failures)
                error.explanation.remedy = remedy
                throw error
            }
            return unready
        }
    }
}
