// SPDX-License-Identifier: Apache-2.0
import Linux
import Synchronization
import Testing

@testable import Node

@Suite struct PacedJobTests {
    private static let millisecond: UInt64 = 1_000_000

    /// Milliseconds of the run, and of the rest.
    @Test(arguments: [(0, 5), (2, 18), (5, 45), (400, 50)] as [(UInt64, UInt64)])
    func theRestGrowsWithTheRunWithinItsBounds(took: UInt64, rest: UInt64) {
        var pace = Pace()
        let began = 1000 * Self.millisecond
        pace.ran(began..<began + took * Self.millisecond)
        #expect(pace.due == began + (took + rest) * Self.millisecond)
    }

    @Test func requestsDuringARunShareExactlyOneMore() throws {
        let thread = try SerialThread("paced")
        let job = try PacedJob(on: thread)
        let (began, mayEnd) = (BlockingPromise<Bool>(), BlockingPromise<Bool>())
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
