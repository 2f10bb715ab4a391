// SPDX-License-Identifier: Apache-2.0
import Testing

@testable import Agent

struct FullSizeWatchTests {
    private static let second: UInt64 = 1_000_000_000
    private var watch = FullSizeWatch()
    private var now: UInt64 = 0

    /// Small probes of a session that is up for a second, ten in all. The session then fails for `down` seconds.
    private mutating func flap(down: UInt64) {
        watch.noteSmallProbe(isSenderUp: true, now: now)
        for _ in 0..<10 {
            now += Self.second / 10
            watch.noteSmallProbe(isSenderUp: true, now: now)
        }
        now += down * Self.second
        watch.noteSmallProbe(isSenderUp: false, now: now)
    }

    @Test mutating func `a flapping tunnel adds up the time for which it was up`() {
        for _ in 0..<6 { flap(down: 3) }
        #expect(watch.silence == 6 * Self.second)
    }

    @Test mutating func `a full-size probe resets the silence`() {
        flap(down: 0)
        watch.noteFullSizeProbe()
        #expect(watch.silence == 0)
    }

    @Test mutating func `a paused sender is not taken for a small MTU`() {
        watch.noteSmallProbe(isSenderUp: true, now: 0)
        watch.noteSmallProbe(isSenderUp: true, now: 60 * Self.second)
        #expect(watch.silence < Self.second)
    }
}
