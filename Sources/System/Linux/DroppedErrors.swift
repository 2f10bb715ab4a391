// SPDX-License-Identifier: Apache-2.0
import Glibc
import Synchronization

/// Errors that no caller can handle, but that leave something undone on the host. All are counted, and some are logged.
package enum DroppedErrors {
    /// Counts errors, and decides which of them are logged.
    struct Tally {
        /// Log lines for one effect in a minute.
        static let linesPerEffect = 3
        static let periodNanoseconds: UInt64 = 60_000_000_000

        private(set) var count: UInt64 = 0
        /// The start of each effect's minute, and its errors since. Effects are literals, which limits the table.
        private var periods: [String: (start: UInt64, errors: Int)] = [:]

        /// Returns the line to log, if any.
        mutating func add(_ effect: StaticString, _ error: String, now: UInt64) -> String? {
            count &+= 1
            var period = periods["\(effect)"] ?? (now, 0)
            if now >= period.start + Self.periodNanoseconds { period = (now, 0) }
            period.errors += 1
            periods["\(effect)"] = period
            guard period.errors <= Self.linesPerEffect else { return nil }
            let more = period.errors == Self.linesPerEffect ? " [further ones aren't logged for up to a minute]" : ""
            return "warning: \(effect): \(error)\(more)"
        }
    }

    private static let tally = Mutex(Tally())
    private static let log = Hook<@Sendable (String) -> Void>()

    /// Errors since the process started.
    package static var count: UInt64 { tally.withLock { $0.count } }

    package static func setLog(_ write: @escaping @Sendable (String) -> Void) { log.set(write) }

    /// - Parameter effect: the consequence for the operator, as "a port stays in the datapath".
    package static func note(_ effect: StaticString, _ error: any Error) {
        let text = "\(error)"
        guard let line = tally.withLock({ $0.add(effect, text, now: monotonicNanoseconds()) }) else { return }
        log.closure?(line)
    }

    /// Like `try?`, but notes the error.
    @discardableResult
    package static func attempt<Value>(_ effect: StaticString, _ body: () throws -> Value) -> Value? {
        do { return try body() } catch {
            note(effect, error)
            return nil
        }
    }

    /// The same for work on an interface or a port that may vanish at any time. That is no error.
    @discardableResult
    package static func unlessGone<Value>(_ effect: StaticString, _ body: () throws -> Value) -> Value? {
        do { return try body() } catch {
            let code = (error as? SystemError)?.code
            if code != ENODEV, code != ENOENT { note(effect, error) }
            return nil
        }
    }
}
