// SPDX-License-Identifier: Apache-2.0

/// The work that is left for one request, in probes.
package final class Budget {
    private var left: Int

    package init(probes: Int = 300_000) { left = probes }

    var isSpent: Bool { left < 0 }
    var gaps: Set<Gap> { isSpent ? [Gap(text: "the search reached its bound: ask about fewer ports")] : [] }

    /// Whether this work would leave at least as much for the search.
    func affords(_ probes: Int) -> Bool { 2 * probes <= left }

    func copy() -> Budget { Budget(probes: left) }

    /// Returns whether the work may be done.
    @discardableResult
    func take(_ probes: Int = 1) -> Bool {
        left -= probes
        return !isSpent
    }
}
