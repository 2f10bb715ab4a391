// SPDX-License-Identifier: Apache-2.0
import Synchronization

/// Limits the checks that a host makes for one tenant, at once and a second, whatever the tenant's monitors request. Further checks are
/// delayed.
package final class CheckBudget: Sendable {
    private struct State {
        var running = 0
        var tokens = Double(CheckBudget.perSecond) / 10
        var last: UInt64 = 0
    }
    private let state = Mutex(State())

    package static let atOnce = 512
    package static let perSecond = 2000

    package init() {}

    /// Starts a check, to be ended with ``end()``.
    ///
    /// - Parameter now: monotonic nanoseconds.
    /// - Returns: whether the check may start.
    package func begin(now: UInt64) -> Bool {
        state.withLock { state in
            let most = Double(CheckBudget.perSecond) / 10
            let passed = now > state.last ? Double(now - state.last) / 1e9 : 0
            state.tokens = min(most, state.tokens + passed * Double(CheckBudget.perSecond))
            state.last = max(state.last, now)
            guard state.running < CheckBudget.atOnce, state.tokens >= 1 else { return false }
            state.tokens -= 1
            state.running += 1
            return true
        }
    }

    package func end() { state.withLock { $0.running -= 1 } }
}
