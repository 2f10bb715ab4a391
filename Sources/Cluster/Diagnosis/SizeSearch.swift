// SPDX-License-Identifier: Apache-2.0

/// Finds the largest packet that passes, in rounds of probes. Lost probes only cost rounds, because each round tries
/// sizes up to the full one again.
package struct SizeSearch: Sendable {
    /// Rounds in a row without progress after which the search ends.
    package static let patience = 4
    /// The most probes in one round.
    package static let roundLimit = 25

    private let full: Int
    /// The largest size that has arrived; 0 if none has.
    package private(set) var passed = 0
    /// Rounds since ``passed`` last grew.
    package private(set) var idleRounds = 0

    /// - Parameter full: the size that should pass, bytes.
    package init(full: Int) { self.full = min(max(full, Probe.sizes.lowerBound), Probe.sizes.upperBound) }

    package var isFinished: Bool { passed == full || idleRounds >= Self.patience }

    /// The sizes of the next round, ascending. Each round settles one digit of the result in base 4.
    package var sizes: [Int] {
        if passed == 0 { return Set([Probe.sizes.lowerBound, full]).sorted() }
        let steps = (0..<8).flatMap { digit in (1...3).map { $0 << (2 * digit) } }
        return steps.map { passed + $0 }.filter { $0 < full } + [full]
    }

    /// Ends a round.
    ///
    /// - Parameter largest: the largest size that has arrived in any round; 0 if none has.
    package mutating func note(largest: Int) {
        let size = min(largest, full)
        idleRounds = size > passed ? 0 : idleRounds + 1
        passed = max(passed, size)
    }
}
