// SPDX-License-Identifier: Apache-2.0

/// Limits the log lines that clients and strangers can cause. Each source has a share, so that one can't hide the
/// others.
package struct LogBudget: Sendable {
    /// Lines in one minute, for one source and for all.
    package static let linesPerSource = 20
    package static let linesInAll = 120
    /// Bytes of one line.
    package static let lineBytes = 500
    private static let periodNanoseconds: UInt64 = 60_000_000_000

    /// The start of the current minute, in monotonic nanoseconds.
    private var start: UInt64?
    /// Lines of this minute by source. Only logged lines count, which limits the table.
    private var lines: [String: Int] = [:]
    private var total = 0
    /// Lines that were left out since the last one that was logged.
    private var skipped = 0

    package init() {}

    /// Returns the line to log, made ``printable(_:limit:)``; `nil` if the budget is used up.
    ///
    /// - Parameter now: monotonic nanoseconds.
    package mutating func line(_ text: @autoclosure () -> String, from source: String, now: UInt64) -> String? {
        if start.map({ now >= $0 + Self.periodNanoseconds }) ?? true {
            start = now
            lines = [:]
            total = 0
        }
        guard total < Self.linesInAll, lines[source, default: 0] < Self.linesPerSource else {
            skipped += 1
            return nil
        }
        total += 1
        lines[source, default: 0] += 1
        var line = printable(text(), limit: Self.lineBytes)
        if skipped > 0 {
            line += " [\(skipped) earlier refusals weren't logged]"
        }
        skipped = 0
        if total == Self.linesInAll {
            line += " [further refusals aren't logged for up to a minute]"
        } else if lines[source] == Self.linesPerSource {
            line += " [further refusals of this address aren't logged for up to a minute]"
        }
        return line
    }
}
