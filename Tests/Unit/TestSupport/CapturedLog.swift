// SPDX-License-Identifier: Apache-2.0
import Log
import Synchronization

/// A log whose lines a test can read. Every line has the time `T`.
package final class CapturedLog: Sendable {
    package let output = LogOutput()
    private let captured = Mutex<[String]>([])

    package init(format: LogFormat = .text, isJournal: Bool = false) {
        output.configure(
            format: format, isJournal: isJournal, now: { "T" },
            write: { [weak self] line in self?.captured.withLock { $0.append(line) } })
    }

    package var lines: [String] { captured.withLock { $0 } }

    package func logger(_ component: String = "test") -> Logger { output.logger(component) }
}
