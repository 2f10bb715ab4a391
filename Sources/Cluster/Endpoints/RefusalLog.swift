// SPDX-License-Identifier: Apache-2.0
import Linux
import Store
import Synchronization

/// Logs and counts the requests that the API refuses with 401 or 403, and failed handshakes, within a ``LogBudget``.
package final class RefusalLog: Sendable {
    private let budget = Mutex(LogBudget())
    private let total = Atomic<UInt64>(0)
    private let log: @Sendable (String) -> Void

    package init(log: @escaping @Sendable (String) -> Void) { self.log = log }

    /// All refusals, logged or not.
    package var count: UInt64 { total.load(ordering: .relaxed) }

    /// Notes a failed request, if it failed for its caller's identity or rights.
    ///
    /// - Parameter request: method and URI. The query is left out, because clients may put secrets there.
    func note(_ status: Int, _ reason: String, of credential: Credential, from origin: String?, request: String) {
        guard status == 401 || status == 403 else { return }
        // The parts from outside are cut one by one, so that a long path can't push out the reason.
        let path = printable(String(request.prefix { $0 != "?" }), limit: 160)
        note(from: origin, "\(credential.claim): \(path): \(status) \(reason)")
    }

    func note(from origin: String?, _ text: String) {
        total.add(1, ordering: .relaxed)
        let source = origin ?? "an unknown address"
        let now = monotonicNanoseconds()
        guard let line = budget.withLock({ $0.line("API refused \(source): \(text)", from: source, now: now) }) else {
            return
        }
        log("warning: " + line)
    }
}
