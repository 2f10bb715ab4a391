// SPDX-License-Identifier: Apache-2.0
import Linux
import Synchronization
import Testing

struct SerialThreadTests {
    @Test func `a full queue refuses jobs, or makes their producer wait`() async throws {
        let thread = try SerialThread("test", capacity: 2)
        let gate = BlockingPromise<Bool>()
        defer { gate.put(true) }
        for _ in 0..<2 { thread.add { _ = gate.take() } }
        try #require(throws: ThreadUnavailable.full("test")) { try thread.offer {} }

        let done = Mutex<[Int]>([])
        let producer = try NamedThread("producer") {
            for number in 0..<100 {
                thread.add { done.withLock { $0.append(number) } }
                if done.withLock({ $0.count }) < number - 1 { return }
            }
        }
        gate.put(true)
        producer.join()
        thread.finish()
        #expect(done.withLock { $0 } == Array(0..<100))
    }

    @Test func `a job for a finished thread fails instead of waiting forever`() throws {
        let thread = try SerialThread("test")
        thread.finish()
        #expect(throws: ThreadUnavailable.finished("test")) { try thread.offer {} }
    }
}
