// SPDX-License-Identifier: Apache-2.0
import Founding
import Linux
import Store
import Testing

@testable import Controllers

struct ControllerRuntimeTests {
    private let harness = ControllerHarness()
    private let event = Trigger("event")

    @Test func `periodic passes stay aligned after a trigger`() async throws {
        try await harness.start([Controller("c", on: [event], every: .seconds(1)) { _ in harness.recordTime() }])
        try await harness.advance(by: .milliseconds(1300))
        harness.runtime.fire(event)
        try await harness.advance(by: .seconds(1))
        #expect(harness.records == [0, 1000, 1300, 2000])
    }

    @Test func `triggers during a pass cause exactly one more pass`() async throws {
        let thread = try SerialThread("test")
        defer { thread.finish() }
        let controller = Controller("c", on: [event], thread: thread) { pass in
            harness.record(Int(pass.number))
            for _ in 0..<100 where pass.number == 0 { harness.runtime.fire(event) }
        }
        try await harness.start([controller])
        #expect(harness.records == [0, 1])
    }

    @Test func `a cooldown delays triggers unless it is skipped`() async throws {
        try await harness.start([
            Controller("c", on: [event]) { _ in harness.recordTime() }.with(cooldown: .fixed(.seconds(1)))
        ])
        harness.runtime.fire(event)
        try await harness.advance(by: .milliseconds(1100))
        harness.runtime.fire(event)
        harness.runtime.skipCooldown(of: "c")
        try await harness.advance(by: .seconds(2))
        #expect(harness.records == [0, 1000, 1100])
    }

    @Test(arguments: [(0, 5), (2, 18), (5, 45), (400, 50)])
    func `a proportional cooldown grows with the pass, within its bounds`(pass: Int, cooldown: Int) {
        #expect(Controller.Cooldown.proportional.duration(afterPassOf: .milliseconds(pass)) == .milliseconds(cooldown))
    }

    @Test func `an initial delay and a deadline each cause one pass`() async throws {
        let controller = Controller("c") { pass in
            harness.recordTime()
            if pass.number == 0 { pass.deadline = pass.now + .milliseconds(70) }
        }
        try await harness.start([controller.with(initialDelay: .seconds(3))])
        try await harness.advance(by: .seconds(10))
        #expect(harness.records == [3000, 3070])
    }

    @Test func `failures back off, and have an alarm until a pass succeeds`() async throws {
        try await harness.start([
            Controller("failing") { pass in
                harness.recordTime()
                if pass.number < 6 { throw NodeError("no room", "make some") }
            },
            Controller("leaderless") { _ in throw StoreRefusal.noQuorum("no leader") },
        ])
        try await harness.advance(by: .seconds(2))
        #expect(harness.alarms.all.map(\.cause) == ["the node's controller failing fails: no room make some"])
        try await harness.advance(by: .seconds(8))
        #expect(harness.records == [0, 200, 600, 1400, 3000, 5000, 7000])
        #expect(harness.alarms.all.isEmpty)
        #expect(harness.runtime.metrics.map(\.failures) == [6, 0])
    }

    @Test func `a stuck controller has an alarm until it continues, and delays no other`() async throws {
        let gate = AsyncStream.makeStream(of: Void.self)
        harness.runtime.start([
            Controller("stuck") { _ in for await _ in gate.stream {} }.with(stallTimeout: .seconds(3)),
            Controller("working", every: .seconds(2)) { _ in harness.recordTime() },
        ])
        try await harness.advance(by: .seconds(4), except: ["stuck"])
        #expect(harness.alarms.all.map(\.cause) == ["the node's controller stuck is stuck"])
        #expect(harness.records == [0, 2000, 4000])
        gate.continuation.finish()
        try await harness.advance(by: .seconds(2))
        #expect(harness.alarms.all.isEmpty)
        #expect(harness.runtime.metrics.first?.duration == .seconds(4))
    }

    @Test func `cancelling ends the running pass and starts no other`() async throws {
        let controller = Controller("c", on: [event], every: .seconds(1)) { _ in
            do { try await Task.sleep(for: .seconds(600)) } catch { harness.recordTime() }
        }
        harness.runtime.start([controller])
        harness.runtime.cancel()
        await harness.runtime.join()
        harness.runtime.fire(event)
        try await harness.advance(by: .seconds(5))
        #expect(harness.records == [0])
    }

    @Test func `one controller can outlive the cancellation of the others`() async throws {
        try await harness.start(
            [1, 2].map { number in
                Controller("c\(number)", every: .seconds(1)) { if $0.number > 0 { harness.record(number) } }
            })
        harness.runtime.cancel(except: "c2")
        try await harness.advance(by: .seconds(2))
        #expect(harness.records == [2, 2])
    }

    private struct Counter: Reconciler {
        let harness: ControllerHarness
        var count = 0

        mutating func reconcile(_ pass: inout Pass) {
            count += 1
            harness.record(count)
        }
    }

    @Test func `a leader-only controller starts each term with its initial state`() async throws {
        try await harness.start([
            Controller("c", every: .seconds(1), scope: .leader(), reconciler: Counter(harness: harness))
        ])
        for term in [nil, 1, 2, nil] as [UInt64?] {
            try await harness.lead(term: term)
            try await harness.advance(by: .seconds(1))
        }
        #expect(harness.records == [1, 2, 1, 2])
    }
}
