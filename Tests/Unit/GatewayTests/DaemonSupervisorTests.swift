// SPDX-License-Identifier: Apache-2.0
import Testing

@testable import Gateway

struct DaemonSupervisorTests {
    private var supervisor = DaemonSupervisor(pauseMilliseconds: 100...500)

    /// Starts the daemon when it is due, and lets it end. Returns the pause that follows, milliseconds.
    private mutating func crash(afterMilliseconds time: UInt64) -> UInt64 {
        let end = supervisor.due + time * 1_000_000
        supervisor.started(now: supervisor.due)
        supervisor.ended(now: end)
        return (supervisor.due - end) / 1_000_000
    }

    @Test mutating func `a daemon starts at once, and after its end when the pause is over`() {
        #expect(supervisor.mayStart(now: 0))
        _ = crash(afterMilliseconds: 0)
        #expect(!supervisor.mayStart(now: 99_999_999))
        #expect(supervisor.mayStart(now: 100_000_000))
    }

    @Test mutating func `each end doubles the pause, up to its limit`() {
        let pauses = (0..<5).map { _ in crash(afterMilliseconds: 1) }
        #expect(pauses == [100, 200, 400, 500, 500])
        #expect(supervisor.failures == 5)
    }

    @Test mutating func `a daemon that ran for more than five seconds gets the shortest pause again`() {
        let pauses = [1, 1, 5000, 5001, 1].map { crash(afterMilliseconds: $0) }
        #expect(pauses == [100, 200, 400, 100, 200])
    }

    @Test mutating func `time without a daemon doesn't count as running well`() {
        _ = crash(afterMilliseconds: 1)
        #expect(!supervisor.isWell(now: 60_000_000_000))
        supervisor.failedToStart("no program", now: 60_000_000_000)
        #expect(supervisor.due == 60_200_000_000)
    }

    @Test mutating func `a failed start is shown until one succeeds, and isn't counted as an end`() {
        supervisor.failedToStart("no program", now: 0)
        #expect(supervisor.startFailure == "no program" && supervisor.failures == 0)
        supervisor.started(now: supervisor.due)
        #expect(supervisor.startFailure == nil)
    }

    @Test mutating func `a stop ends the pause, but earlier failures still count`() {
        _ = crash(afterMilliseconds: 0)
        supervisor.stopped(now: 1)
        #expect(supervisor.mayStart(now: 1))
        let pause = crash(afterMilliseconds: 1)
        #expect(pause == 200)
    }
}
