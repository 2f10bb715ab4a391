// SPDX-License-Identifier: Apache-2.0

/// Token bucket for events. It allows a rate a second, and bursts of a tenth of that, or of one event, unless a burst is given.
struct EventBudget {
    private let perSecond: UInt64
    private var tokens: UInt64
    private var last: UInt64 = 0

    /// Tokens are millionths of an event.
    private let burst: UInt64

    init(perSecond: Int, burst: Int? = nil) {
        self.perSecond = UInt64(perSecond)
        self.burst = burst.map { UInt64($0) * 1_000_000 } ?? max(self.perSecond * 100_000, 1_000_000)
        tokens = burst == nil ? 0 : self.burst
    }

    mutating func take(now: UInt64) -> Bool {

        // Threads that share a bucket read the clock before they take their turn.
        let now = max(now, last)
        let elapsed = last == 0 ? 1_000_000_000 : min(now &- last, 60_000_000_000)
        last = now
        tokens = min(burst, tokens + elapsed / 1000 * perSecond)
        guard tokens >= 1_000_000 else { return false }
        tokens -= 1_000_000
        return true
    }
}
