// SPDX-License-Identifier: Apache-2.0

/// Token bucket for events. It allows a rate a second, and bursts of a tenth of that, or of one event.
struct EventBudget {
    private let perSecond: UInt64
    private var tokens: UInt64
    private var last: UInt64 = 0

    init(perSecond: Int) {
        self.perSecond = UInt64(perSecond)
        tokens = 0
    }

    mutating func take(now: UInt64) -> Bool {
        // Tokens are millionths of an event.
        let burst = max(perSecond * 100_000, 1_000_000)
        // Threads that share a bucket read the clock before they take their turn.
        let now = max(now, last)
        let elapsed = last == 0 ? 1_000_000_000 : min(now &- last, 1_000_000_000)
        last = now
        tokens = min(burst, tokens + elapsed / 1000 * perSecond)
        guard tokens >= 1_000_000 else { return false }
        tokens -= 1_000_000
        return true
    }
}
