// SPDX-License-Identifier: Apache-2.0
import Linux
import Synchronization
import Testing

@testable import Node

@Suite struct PacedJobTests {
    private static let millisecond: UInt64 = 1_000_000

    /// Milliseconds of the run, of its computing, and of the rest.
    @Test(arguments: [(0, 0, 5), (2, 2, 18), (10, 1, 30), (400, 400, 50)] as [(UInt64, UInt64, UInt64)])
    func theRestGrowsWithTheRunWithinItsBounds(took: UInt64, computing: UInt64, rest: UInt64) {
        var pace = Pace()
        let began = 1000 * Self.millisecond
        pace.ran(began..<began + took * Self.millisecond, computing: computing * Self.millisecond)
        #expect(pace.due == began + (took + rest) * Self.millisecond)
    }

    @Test func theRestGrowsInAStormAndIsShortAgainAfterIt() {
        var (pace, now, rests) = (Pace(), 1000 * Self.millisecond, [UInt64]())
        for _ in 0..<40 {
            pace.ran(now..<now, computing: 0)
            rests.append((pace.due - now) / Self.millisecond)
            now = pace.due
        }
        #expect(rests.prefix(8).allSatisfy { $0 == 5 } && rests == rests.sorted() && rests.last == 50)
        now += 9 * Self.millisecond
        pace.ran(now..<now, computing: 0)
        #expect(pace.due == now + 50 * Self.millisecond)
        now = pace.due + 10 * Self.millisecond
        pace.ran(now..<now, computing: 0)
        #expect(pace.due == now + 5 * Self.millisecond)
    }

    /// Microseconds of computing in each run, and milliseconds of the rest.
    @Test(arguments: [(500, 50), (1500, 73), (3000, 100), (40_000, 100)] as [(UInt64, UInt64)])
    func onlyCostlyRunsRestLongerInALongStorm(computing: UInt64, rest: UInt64) {
        var (pace, now) = (Pace(), UInt64(0))
        for _ in 0..<60 {
            now = pace.due + computing * 1000
            pace.ran(pace.due..<now, computing: computing * 1000)
        }
        #expect((pace.due - now) / Self.millisecond == rest)
    }

    @Test func requestsDuringARunShareExactlyOneMore() throws {
        let thread = try SerialThread("paced")
        let job = try PacedJob(on: thread)
        let (began, mayEnd) = (Reply<Bool>(), Reply<Bool>())
        let runs = Atomic(0)
        for _ in 0..<100 {
            job.request {
                runs.add(1, ordering: .relaxed)
                began.put(true)
                _ = mayEnd.take()
            }
            _ = began.take()
        }
        mayEnd.put(true)
        thread.finish()
        let count = runs.load(ordering: .relaxed)
        #expect(count == 2)
    }
}
