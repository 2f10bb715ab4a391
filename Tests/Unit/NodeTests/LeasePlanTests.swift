// SPDX-License-Identifier: Apache-2.0
import Node
import Testing

struct LeasePlanTests {
    private let second: UInt64 = 1_000_000_000
    private let start: UInt64 = 50_000_000_000

    /// A plan of a node that leased these blocks of the pool `p` after its start.
    private func plan(leasing blocks: [UInt32]) -> LeasePlan {
        var plan = LeasePlan(now: start)
        plan.noteGrant(of: "p", before: [])
        _ = plan.follow(["p": blocks])
        return plan
    }

    @Test func `blocks of before a restart rest for two minutes`() {
        var plan = LeasePlan(now: start)
        #expect(plan.follow(["p": [1, 2]]) == [:])
        #expect(plan.endRest(now: start + 120 * second) == nil)
        #expect(plan.usable.isEmpty)
        #expect(plan.endRest(now: start + 120 * second + 1) == ["p": [1, 2]])
        #expect(plan.endRest(now: start + 130 * second) == nil, "the agent knows")
    }

    @Test func `new blocks are used at once while those of before a restart rest`() {
        var plan = LeasePlan(now: start)
        #expect(plan.follow(["p": [1]]) == [:])
        // The log may bring the lease before the request is answered.
        #expect(plan.follow(["p": [1, 5]]) == [:])
        plan.noteGrant(of: "p", before: [1])
        #expect(plan.follow(["p": [1, 5]]) == ["p": [5]])
        #expect(plan.follow(["p": [1, 5, 6]]) == ["p": [5, 6]])
        plan.noteGrant(of: "p", before: [1, 5])
        #expect(plan.usable == ["p": [5, 6]], "only the first grant tells what is old")
        #expect(plan.endRest(now: start + 121 * second) == ["p": [1, 5, 6]])
    }

    @Test func `the agent is told only what changes`() {
        var plan = plan(leasing: [1])
        #expect(plan.follow(["p": [1]]) == nil)
        #expect(plan.follow(["p": [1, 2]]) == ["p": [1, 2]])
        #expect(plan.follow([:]) == [:])
    }

    @Test func `resting blocks are used where their pool has no others`() {
        var plan = LeasePlan(now: start)
        _ = plan.follow(["p": [1], "q": [2]])
        #expect(plan.noteExhaustion(of: "p") == ["p": [1]])
        #expect(plan.noteExhaustion(of: "p") == nil)
        #expect(plan.noteExhaustion(of: "r") == nil, "nothing rests there")
        // They go on being used when there are others again.
        plan.noteGrant(of: "p", before: [1])
        #expect(plan.follow(["p": [1, 5], "q": [2]]) == ["p": [1, 5]])
    }

    @Test func `a node that nobody answers uses resting blocks three seconds after its start`() {
        var plan = LeasePlan(now: start)
        _ = plan.follow(["p": [1], "q": [2]])
        #expect(plan.noteSilence(about: "p", now: start + 3 * second) == nil)
        #expect(plan.noteSilence(about: "p", now: start + 3 * second + 1) == ["p": [1]])
    }

    @Test func `blocks that are being returned are not used, whatever else is leased meanwhile`() {
        var plan = plan(leasing: [1, 2, 3])
        plan.beginReturn(of: [2], to: "p")
        #expect(plan.usable == ["p": [1, 3]])
        #expect(plan.follow(["p": [1, 2, 3, 4]]) == ["p": [1, 3, 4]])
        #expect(plan.follow(["p": [1, 3, 4]]) == ["p": [1, 3, 4]], "the cluster took it back")
        #expect(plan.follow(["p": [1, 2, 3, 4]]) == ["p": [1, 2, 3, 4]], "it is leased again")
    }

    @Test func `blocks that could not be returned are used again, and no others`() {
        var plan = plan(leasing: [1, 2, 3])
        plan.beginReturn(of: [2], to: "p")
        plan.beginReturn(of: [3], to: "p")
        #expect(plan.cancelReturn(of: [2], to: "p") == ["p": [1, 2]])
        plan.beginReturn(of: [1, 2], to: "p")
        #expect(plan.usable.isEmpty)
    }

    @Test func `a return stays unsettled until the cluster has refused it or lists the blocks no longer`() {
        var plan = plan(leasing: [1, 2, 3])
        plan.beginReturn(of: [3, 2], to: "p")
        #expect(plan.unsettledReturns == ["p": [2, 3]])
        _ = plan.cancelReturn(of: [2], to: "p")
        #expect(plan.unsettledReturns == ["p": [3]])
        _ = plan.follow(["p": [1, 2]])
        #expect(plan.unsettledReturns.isEmpty)
    }

    @Test func `blocks are leased ahead of need only where more than two are free for each host`() {
        #expect([6, 7, 24, 25].map { LeasePlan.reserve(free: $0, hosts: 3) } == [0, 1, 1, 4])
        #expect(LeasePlan.reserve(free: 0, hosts: 0) == 0)
    }
}
