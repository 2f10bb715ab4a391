// SPDX-License-Identifier: Apache-2.0
import Log
import Store

/// Logs and counts the requests that the API refuses with 401 or 403, and failed handshakes.
package struct RefusalLog: Sendable {
    private let log = RateLimitedLogger(Log.api)

    package init() {}

    /// All refusals, logged or not.
    package var count: UInt64 { log.count }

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
        let source = origin ?? "an unknown address"
        let line = printable("API refused \(source): \(text)", limit: RateLimitedLogger.maxMessageBytes)
        log.warning("\(line)", key: source, metadata: ["source": "\(source)"])
    }
}
