// SPDX-License-Identifier: Apache-2.0
import Node
import Testing

struct RetryTests {
    @Test func `each failure doubles the pause, up to its limit`() {
        var time = ContinuousClock.now
        var last: Retry?
        for milliseconds in [200, 400, 800, 1000, 1000] {
            let retry = Retry("no route", after: last, longest: .seconds(1), now: time)
            let pause = Duration.milliseconds(milliseconds)
            #expect(!retry.isDue(now: time + (pause - .nanoseconds(1))))
            #expect(retry.isDue(now: time + pause))
            (last, time) = (retry, time + pause)
        }
    }

    @Test func `a pause counts from the failure, not from when the attempt was due`() {
        let start = ContinuousClock.now
        let first = Retry("no route", after: nil, longest: .seconds(30), now: start)
        let second = Retry("no answer", after: first, longest: .seconds(30), now: start + .seconds(10))
        #expect(!second.isDue(now: start + .milliseconds(10_399)))
        #expect(second.isDue(now: start + .milliseconds(10_400)))
        #expect(second.reason == "no answer")
    }
}
