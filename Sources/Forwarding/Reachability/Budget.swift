// SPDX-License-Identifier: Apache-2.0

/// The work that is left for one request, in probes.
package final class Budget {
    private var left: Int
    private let isCancelled: () -> Bool

    /// - Parameter isCancelled: whether the result is no longer wanted. The budget is spent from then on.
    package init(probes: Int = 300_000, isCancelled: @escaping () -> Bool = { false }) {
        (left, self.isCancelled) = (probes, isCancelled)
    }

    var isSpent: Bool { left < 0 }
    var gaps: Set<Gap> { isSpent ? [Gap(text: "the search reached its limit: query fewer ports")] : [] }

    /// Whether this work would leave at least as much for the search.
    func affords(_ probes: Int) -> Bool { 2 * probes <= left }

    func copy() -> Budget { Budget(probes: left, isCancelled: isCancelled) }

    /// Returns whether the work may be done.
    @discardableResult
    func take(_ probes: Int = 1) -> Bool {
        left = isCancelled() ? -1 : left - probes
        return !isSpent
    }
}
