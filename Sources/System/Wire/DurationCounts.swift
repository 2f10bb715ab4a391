// SPDX-License-Identifier: Apache-2.0

/// A histogram of durations.
package struct DurationCounts: Sendable, Equatable {
    /// Inclusive upper bounds of the buckets, nanoseconds. One more bucket has all longer durations.
    package static let bounds: [UInt64] = [
        100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000, 10_000_000, 25_000_000, 50_000_000, 100_000_000,
        250_000_000, 500_000_000, 1_000_000_000, 2_500_000_000, 5_000_000_000, 10_000_000_000,
    ]

    /// Number of durations in each bucket.
    package private(set) var counts = [UInt64](repeating: 0, count: DurationCounts.bounds.count + 1)
    /// Sum of all durations, nanoseconds.
    package private(set) var sum: UInt64 = 0

    package init() {}

    /// Number of durations in all buckets.
    package var count: UInt64 { counts.reduce(0, &+) }

    /// Counts `times` durations of this length.
    package mutating func add(_ nanoseconds: UInt64, times: UInt64 = 1) {
        let place = DurationCounts.bounds.firstIndex { nanoseconds <= $0 } ?? DurationCounts.bounds.count
        counts[place] &+= times
        sum &+= nanoseconds &* times
    }

    package mutating func add(_ other: DurationCounts) {
        for place in counts.indices { counts[place] &+= other.counts[place] }
        sum &+= other.sum
    }
}
