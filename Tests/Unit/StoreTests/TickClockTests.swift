// SPDX-License-Identifier: Apache-2.0
import NIOCore
import Testing

@testable import Store

struct TickClockTests {
    @Test func `ticks are counted when somebody looks`() {
        let start = NIODeadline.uptimeNanoseconds(1_000_000_000)
        var clock = TickClock(now: start)
        clock.wait(10)
        #expect(clock.pass(now: start + .milliseconds(9)) == 0)
        #expect(clock.pass(now: start + .milliseconds(35)) == 3)
        #expect(clock.pass(now: start + .milliseconds(39)) == 0)
        #expect(clock.pass(now: start + .milliseconds(101)) == 7)
        #expect(clock.pass(now: start + .milliseconds(102)) == 0)
    }

    @Test func `a process that was stopped takes nobody for silent`() {
        let start = NIODeadline.uptimeNanoseconds(1_000_000_000)
        var clock = TickClock(now: start)
        clock.wait(5)
        #expect(clock.pass(now: start + .seconds(60)) == 5)
        #expect(clock.pass(now: start + .seconds(60)) == 0)
        clock.wait(2)
        #expect(clock.pass(now: start + .seconds(60) + .milliseconds(21)) == 2)
    }
}
