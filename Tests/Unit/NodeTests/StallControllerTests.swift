// SPDX-License-Identifier: Apache-2.0
import Agent
import Store
import Testing

@testable import Node

@Suite struct StallControllerTests {
    private let millisecond: UInt64 = 1_000_000

    @Test func `stalls add up to one alarm, which ends after a quiet minute`() {
        var (log, now) = (StallLog(), UInt64(0))
        func run(milliseconds: UInt64, step: UInt64 = 100) {
            for _ in 0..<milliseconds / step {
                now += step * millisecond
                log.noteRun(now: now)
            }
        }
        func cause(isRaised: Bool) -> String? { StallController.alarm(for: log, isRaised: isRaised, now: now)?.cause }
        run(milliseconds: 5000)
        run(milliseconds: 5000, step: 250)
        #expect(log.count == 0)
        run(milliseconds: 600, step: 600)
        #expect(log.count == 1 && log.total == 500 * millisecond && cause(isRaised: false) == nil)
        run(milliseconds: 1800, step: 600)
        #expect(cause(isRaised: false)?.contains("stalled for 2 s") == true)
        run(milliseconds: 59_500)
        #expect(cause(isRaised: false) == nil && cause(isRaised: true) != nil)
        run(milliseconds: 1000)
        #expect(cause(isRaised: true) == nil)
    }

    @Test func `a packet thread that stays stuck raises the alarm too`() {
        var log = StallLog()
        log.noteRun(now: 0)
        #expect(StallController.alarm(for: log, isRaised: false, now: 3000 * millisecond) != nil)
    }
}
