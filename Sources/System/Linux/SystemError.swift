// SPDX-License-Identifier: Apache-2.0
import Glibc

/// A refusal by the kernel, and its reason.
package struct SystemError: Error, Sendable, CustomStringConvertible {
    /// The `errno` value.
    package let code: Int32
    /// The action that failed, as in "open a packet socket on eth0".
    package let action: String

    /// - Parameter code: a value of `errno`, positive or negative.
    package init(_ code: Int32, _ action: String) {
        self.code = abs(code)
        self.action = action
    }

    /// `cannot open a packet socket on eth0: Operation not permitted`.
    package var description: String {
        // glibc's strerror is safe between threads since 2.32.
        let reason = strerror(code).map { String(cString: $0) } ?? "error \(code)"
        return "cannot \(action): \(reason)"
    }

    /// Returns a result that is 0 or more. Throws a negative one as an error.
    @discardableResult
    package static func check(_ result: Int32, _ action: @autoclosure () -> String) throws(SystemError) -> Int32 {
        if result < 0 { throw SystemError(result, action()) }
        return result
    }
}
