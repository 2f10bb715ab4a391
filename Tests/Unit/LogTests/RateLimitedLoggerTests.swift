// SPDX-License-Identifier: Apache-2.0
import Log
import TestSupport
import Testing

struct RateLimitedLoggerTests {
    private let log = CapturedLog()
    private let start = ContinuousClock.now

    @Test func `a flood of one key hides no other key, and is counted`() {
        let limited = RateLimitedLogger(log.logger(), linesPerKey: 2)
        for _ in 0..<100 { limited.warning("x", key: "a", now: start) }
        limited.warning("y", key: "b", now: start)
        #expect(log.lines == ["x", "x throttled=true", "y suppressed=98"].map { "T warning test: \($0)" })
        #expect(limited.count == 101)
    }

    @Test func `all keys together have a limit, which resets after a minute`() {
        let limited = RateLimitedLogger(log.logger())
        for key in 0..<1000 { limited.warning("x", key: "\(key)", now: start + .milliseconds(key * 59)) }
        #expect(log.lines.count == RateLimitedLogger.linesPerMinute)
        limited.warning("y", key: "0", now: start + .seconds(60))
        #expect(log.lines.last == "T warning test: y suppressed=880")
    }
}
