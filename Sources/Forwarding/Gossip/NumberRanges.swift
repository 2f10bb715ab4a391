// SPDX-License-Identifier: Apache-2.0
import Wire

/// Set of missing numbers, stored as ranges. Losses come in runs, so there are few ranges.
package struct NumberRanges: Sendable, Equatable {
    /// Ranges in ascending order, with gaps between them.
    package private(set) var ranges: [Range<UInt64>] = []

    package init() {}

    package var isEmpty: Bool { ranges.isEmpty }
    /// Count of the numbers in all ranges.
    package var count: UInt64 { ranges.reduce(0) { $0 &+ ($1.upperBound - $1.lowerBound) } }

    /// Adds a range above all others.
    package mutating func append(_ range: Range<UInt64>) {
        if range.isEmpty { return }
        precondition(range.lowerBound >= ranges.last?.upperBound ?? 0, "ranges are added in order")
        if let last = ranges.last, last.upperBound == range.lowerBound {
            ranges[ranges.count - 1] = last.lowerBound..<range.upperBound
        } else {
            ranges.append(range)
        }
    }

    /// Index of the range with a number.
    private func place(of number: UInt64) -> Int? {
        let low = (0..<ranges.count).partitionPoint { ranges[$0].upperBound <= number }
        return low < ranges.count && ranges[low].contains(number) ? low : nil
    }

    /// Removes a number. Returns whether it was in the set.
    package mutating func remove(_ number: UInt64) -> Bool {
        guard let place = place(of: number) else { return false }
        let range = ranges[place]
        let halves = [range.lowerBound..<number, number + 1..<range.upperBound].filter { !$0.isEmpty }
        ranges.replaceSubrange(place...place, with: halves)
        return true
    }

    /// Removes all numbers below `end`. Returns whether there were any.
    package mutating func remove(upTo end: UInt64) -> Bool {
        guard let first = ranges.first, first.lowerBound < end else { return false }
        while let range = ranges.first, range.lowerBound < end {
            ranges.removeFirst()
            if range.upperBound > end { ranges.insert(end..<range.upperBound, at: 0) }
        }
        return true
    }
}
