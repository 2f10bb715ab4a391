// SPDX-License-Identifier: Apache-2.0
import Foundation
import Wire

/// A small deterministic generator (SplitMix64). Property tests print their seed when they fail.
package struct SeededRandom: RandomNumberGenerator {
    private var generator: SplitMix64

    /// A generator that begins at a seed.
    package init(seed: UInt64) { generator = SplitMix64(seed: seed) }

    /// The next 64 bits.
    package mutating func next() -> UInt64 { generator.next() }

    /// The seed of this run: fixed, so that runs are reproducible, unless `SELVAGE_SEED` sets another.
    package static let seed: UInt64 =
        ProcessInfo.processInfo.environment["SELVAGE_SEED"].flatMap(UInt64.init) ?? 1
}
