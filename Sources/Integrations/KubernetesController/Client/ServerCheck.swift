// SPDX-License-Identifier: Apache-2.0
/// Follows the probes of an API server. Watches alone would stay silent for long after a lost path, and for ever after a restore.
struct ServerCheck: Sendable {
    private(set) var failure: String?
    /// Whether the watches may have missed changes, and all must be listed again.
    private(set) var isOutdated = false
    private var failures = 0
    private var last: (server: KubernetesClient.Server?, revision: UInt64?)?

    mutating func noteResponse(of server: KubernetesClient.Server?, revision: UInt64?) {
        if let last, failures > 1 || last.server != server || revision ?? .max < last.revision ?? 0 {
            isOutdated = true
        }
        (failure, failures, last) = (nil, 0, (server, revision))
    }

    mutating func noteFailure(_ text: String) { (failure, failures) = (text, failures + 1) }
}
