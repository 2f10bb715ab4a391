// SPDX-License-Identifier: Apache-2.0

/// Detects replayed datagrams by their counter (RFC 4303 section 3.4.3).
package struct ReplayWindow: Sendable {
    /// Number of counters that are remembered. Datagrams with older ones are rejected. The window must cover reordering by the
    /// network and by packet threads that send in parallel.
    package static let size: UInt64 = 4096

    /// Highest counter received, plus one.
    package private(set) var end: UInt64 = 0
    /// Bits of the received counters, in a ring. It has one word more than the window, whose start is seldom on a word's
    /// boundary.
    private var seen = [UInt64](repeating: 0, count: Int(size / 64) + 1)

    package init() {}

    /// A window that has seen all counters below `end`.
    package init(end: UInt64) {
        for counter in end - min(end, Self.size)..<end { _ = take(counter) }
    }

    /// Whether a counter would be accepted. Call this before decrypting the datagram.
    package func accepts(_ counter: UInt64) -> Bool {
        if counter >= end { return counter != .max }
        guard end - counter <= ReplayWindow.size else { return false }
        return seen[Int(counter / 64 % UInt64(seen.count))] & 1 << (counter % 64) == 0
    }

    /// Records the counter of an authentic datagram. Returns false if it was received before.
    package mutating func take(_ counter: UInt64) -> Bool {
        guard accepts(counter) else { return false }
        if counter >= end {
            // Clear the words that the window moves into: they hold old counters.
            let first = end / 64 + (end % 64 == 0 ? 0 : 1)
            let last = counter / 64
            if last >= first {
                if last - first >= UInt64(seen.count) {
                    for place in seen.indices { seen[place] = 0 }
                } else {
                    for word in first...last { seen[Int(word % UInt64(seen.count))] = 0 }
                }
            }
            end = counter + 1
        }
        seen[Int(counter / 64 % UInt64(seen.count))] |= 1 << (counter % 64)
        return true
    }
}
