// SPDX-License-Identifier: Apache-2.0
import Node
import Testing
import Topology

struct MonitorPortPlanTests {
    private let start = ContinuousClock.now
    private let basis = MonitorPortPlan.Basis(revision: 7, present: ["h1", "h2"])
    private let one = PortPath(device: DevicePath(tenant: "t", name: "one"), name: "monitor")
    private let two = PortPath(device: DevicePath(tenant: "t", name: "two"), name: "monitor")

    /// A plan whose first round ended at the start: one change was refused, the other one was made.
    private var refusing: MonitorPortPlan {
        var plan = MonitorPortPlan()
        _ = plan.begin([one: "h1", two: "h2"], now: start)
        plan.refuse(one, "no such host", now: start)
        plan.end([one, two], settled: basis)
        return plan
    }

    @Test func `a round is due when the topology or the hosts that answer are others, and only then`() {
        var plan = MonitorPortPlan()
        #expect(plan.isDue(basis, now: start), "nothing was done yet")
        let changes = plan.begin([one: "h1"], now: start)
        #expect(changes == [one: "h1"])
        plan.end(changes.keys, settled: basis)
        #expect(!plan.isDue(basis, now: start + .seconds(3600)))
        #expect(plan.isDue(.init(revision: 8, present: basis.present), now: start))
        #expect(plan.isDue(.init(revision: 7, present: ["h1"]), now: start))
    }

    @Test func `a round without an answer is repeated at once`() {
        var plan = MonitorPortPlan()
        _ = plan.begin([one: "h1"], now: start)
        plan.end([one], settled: nil)
        #expect(plan.isDue(basis, now: start))
        let changes = plan.begin([one: "h1"], now: start)
        #expect(changes == [one: "h1"])
    }

    @Test func `a refused change waits, and holds up no other one`() {
        var plan = refusing
        #expect(plan.refused[one]?.reason == "no such host")
        let (early, late) = (start + .nanoseconds(199_999_999), start + .milliseconds(200))
        #expect(!plan.isDue(basis, now: early))
        #expect(plan.isDue(basis, now: late))
        let others = plan.begin([one: "h1", two: "h1"], now: early)
        #expect(others == [two: "h1"])
        let all = plan.begin([one: "h1", two: "h1"], now: late)
        #expect(all == [one: "h1", two: "h1"])
    }

    @Test func `a change that is refused each time is submitted once a minute in the end`() {
        var plan = MonitorPortPlan()
        var time = start
        for milliseconds in [200, 400, 800, 1600, 3200, 6400, 12_800, 25_600, 51_200, 60_000, 60_000] {
            let changes = plan.begin([one: "h1"], now: time)
            #expect(changes == [one: "h1"])
            plan.refuse(one, "no such host", now: time)
            plan.end([one], settled: basis)
            let pause = Duration.milliseconds(milliseconds)
            #expect(!plan.isDue(basis, now: time + (pause - .nanoseconds(1))))
            time += pause
            #expect(plan.isDue(basis, now: time))
        }
    }

    @Test func `a change that is made at last was never refused`() {
        var plan = refusing
        let later = start + .milliseconds(200)
        let changes = plan.begin([one: "h1"], now: later)
        plan.end(changes.keys, settled: basis)
        #expect(plan.refused.isEmpty)
        #expect(!plan.isDue(basis, now: start + .seconds(3600)))
    }

    @Test func `a refused change that nobody needs any more is forgotten`() {
        var plan = refusing
        _ = plan.begin([two: "h1"], now: start)
        #expect(plan.refused.isEmpty)
    }

    @Test func `a refusal stands however long the rest of its round takes`() {
        var plan = MonitorPortPlan()
        _ = plan.begin([one: "h1", two: "h2"], now: start)
        plan.refuse(one, "no such host", now: start)
        plan.end([one, two], settled: basis)
        #expect(!plan.refused.isEmpty)
    }
}
