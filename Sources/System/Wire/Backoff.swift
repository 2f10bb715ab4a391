// SPDX-License-Identifier: Apache-2.0

/// The delays between attempts that keep failing. Each is twice the last, up to a limit.
package struct Backoff<Delay: AdditiveArithmetic & Comparable & Sendable>: Sendable {
    private let range: ClosedRange<Delay>
    private var last: Delay?

    /// - Parameter range: the first and the longest delay.
    package init(_ range: ClosedRange<Delay>) { self.range = range }

    /// Whether an attempt has failed since the last ``reset()``.
    package var isActive: Bool { last != nil }

    /// Counts a failure, and returns the delay before the next attempt.
    package mutating func next() -> Delay {
        let delay = last.map { min($0 + $0, range.upperBound) } ?? range.lowerBound
        last = delay
        return delay
    }

    package mutating func reset() { last = nil }
}
