// SPDX-License-Identifier: Apache-2.0
import Synchronization

/// Logs warnings that clients, peers or a persistent fault can cause at any rate. Each key has a share of the limit, so
/// that one source can't hide the others.
///
/// The last line before a limit has the field `throttled`. The next line has `suppressed`, the number of lines left out.
package final class RateLimitedLogger: Sendable {
    /// For all keys together.
    package static let linesPerMinute = 120
    /// Callers truncate text from outside to this length.
    package static let maxMessageBytes = 500

    private struct State {
        var windowEnd: ContinuousClock.Instant?
        /// Only lines that were logged count, which bounds the table.
        var linesByKey: [String: Int] = [:]
        var lines = 0
        var suppressed = 0
        var count: UInt64 = 0
    }

    private let logger: Logger
    private let linesPerKey: Int
    private let state = Mutex(State())

    package init(_ logger: Logger, linesPerKey: Int = 20) {
        self.logger = logger
        self.linesPerKey = linesPerKey
    }

    /// All warnings, logged or not.
    package var count: UInt64 { state.withLock { $0.count } }

    package func warning(
        _ message: @autoclosure () -> Logger.Message, key: String, metadata: @autoclosure () -> Logger.Metadata = [:],
        now: ContinuousClock.Instant = .now
    ) {
        guard let fields = admit(key, now: now) else { return }
        logger.warning(message(), metadata: metadata().merging(fields) { $1 })
    }

    /// Returns the limiter's own fields, or `nil` if the line is suppressed.
    private func admit(_ key: String, now: ContinuousClock.Instant) -> Logger.Metadata? {
        state.withLock { state in
            state.count &+= 1
            if now >= state.windowEnd ?? now {
                state = State(windowEnd: now + .seconds(60), suppressed: state.suppressed, count: state.count)
            }
            guard state.lines < Self.linesPerMinute, state.linesByKey[key, default: 0] < linesPerKey else {
                state.suppressed += 1
                return nil
            }
            state.lines += 1
            state.linesByKey[key, default: 0] += 1
            var fields: Logger.Metadata = [:]
            if state.suppressed > 0 { fields["suppressed"] = "\(exchange(&state.suppressed, with: 0))" }
            if state.lines == Self.linesPerMinute || state.linesByKey[key] == linesPerKey {
                fields["throttled"] = "true"
            }
            return fields
        }
    }
}
