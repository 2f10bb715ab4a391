// SPDX-License-Identifier: Apache-2.0
import Glibc
import Log

/// Errors that no caller can handle, but that leave something undone on the host. All are counted, and some are logged.
package enum DroppedErrors {
    private static let log = RateLimitedLogger(Log.node, linesPerKey: 3)

    /// Errors since the process started.
    package static var count: UInt64 { log.count }

    /// - Parameter effect: the consequence for the operator, as "a port stays in the datapath".
    package static func note(_ effect: StaticString, _ error: any Error) {
        log.warning("\(effect): \(error)", key: "\(effect)")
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
