// SPDX-License-Identifier: Apache-2.0

/// An error as users see it: the thing that failed, the reason, and what to do about it.
package struct Explanation: ExplainedError, Sendable, Equatable {
    /// `nil` if the reason names it.
    package var subject: String?
    package var reason: String
    package var remedy: String?

    package init(_ reason: String, _ remedy: String? = nil, about subject: String? = nil) {
        self.subject = subject
        self.reason = reason
        self.remedy = remedy
    }

    /// Errors of libraries and of the kernel have only a reason.
    package init(of error: any Error) {
        self = (error as? any ExplainedError)?.explanation ?? Explanation("\(error)")
    }

    package var explanation: Explanation { self }

    /// The subject and the reason.
    package var cause: String { subject.map { "\($0): \(reason)" } ?? reason }

    /// For logs, and for protocols that have only a message.
    package var line: String { remedy.map { "\(cause); \($0)" } ?? cause }

    /// For terminals, with the remedy indented on a second line.
    package var lines: String { remedy.map { "\(cause)\n    \($0)" } ?? cause }
}

/// An error that has an ``Explanation``. A type of its own is needed only where callers handle it specially.
package protocol ExplainedError: Error, CustomStringConvertible {
    var explanation: Explanation { get }
}

extension ExplainedError {
    package var description: String { explanation.lines }
}
