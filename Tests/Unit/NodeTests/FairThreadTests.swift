// SPDX-License-Identifier: Apache-2.0
import Linux
import Synchronization
import Testing

struct FairThreadTests {
    @Test func `owners take turns, and jobs without an owner go first`() async throws {
        let thread = try FairThread("test")
        let gate = BlockingPromise<Bool>()
        let order = Mutex<[String?]>([])
        thread.add(for: nil) { _ = gate.take() }
        for owner in ["a", "a", "a", "b", "b", nil] { thread.add(for: owner) { order.withLock { $0.append(owner) } } }
        gate.put(true)
        try await thread.run(for: "a") {}
        #expect(order.withLock { $0 } == [nil, "a", "b", "a", "b", "a"])
    }

    @Test func `the job of a cancelled task is skipped`() async throws {
        let thread = try FairThread("test")
        let gate = BlockingPromise<Bool>()
        thread.add(for: nil) { _ = gate.take() }
        let task = Task { try await thread.run(for: "a") {} }
        task.cancel()
        gate.put(true)
        await #expect(throws: CancellationError.self) { try await task.value }
    }
}
