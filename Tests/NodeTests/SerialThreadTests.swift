// SPDX-License-Identifier: Apache-2.0
import Linux
import Synchronization
import Testing

@Suite struct SerialThreadTests {
    @Test func `a caller runs no job beside one of the thread`() throws {
        let thread = try SerialThread("serial")
        let (began, mayEnd) = (Reply<Bool>(), Reply<Bool>())
        thread.add {
            began.put(true)
            _ = mayEnd.take()
        }
        _ = began.take()
        #expect(!thread.runIfIdle {})
        mayEnd.put(true)
        thread.finish()
        #expect(!thread.runIfIdle {})
    }

    @Test func `jobs keep their order, wherever they run`() throws {
        let thread = try SerialThread("serial")
        let order = Mutex<[Int]>([])
        for number in stride(from: 0, to: 4000, by: 2) {
            while !thread.runIfIdle({
                thread.add { order.withLock { $0.append(number + 1) } }
                // Time in which the thread must not begin that job.
                let end = monotonicNanoseconds() + 50_000
                while monotonicNanoseconds() < end {}
                order.withLock { $0.append(number) }
            }) {}
        }
        thread.finish()
        let found = order.withLock { $0 }
        #expect(found == Array(0..<4000))
    }
}
