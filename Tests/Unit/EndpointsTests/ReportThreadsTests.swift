// SPDX-License-Identifier: Apache-2.0
import API
import Linux
import Store
import Testing

struct ReportThreadsTests {
    @Test(.timeLimit(.minutes(30)))
    func `questions that hang delay neither the status nor other tasks, and too many are refused`() async throws {
        let threads = try ReportThreads()
        let gate = BlockingPromise<Bool>()
        let answered = try await withThrowingTaskGroup(of: Bool.self) { group in
            for _ in 0...ReportThreads.mostInLane {
                group.addTask {
                    do { return try await threads.run(on: .details) { gate.take() } } catch StoreRefusal.busy {
                        return false
                    }
                }
            }
            // The one that is refused ends first, when all others wait.
            #expect(try await group.next() == false)
            #expect(try await threads.run(on: .status) { true })
            #expect(try await threads.run(on: .metrics) { true })
            gate.put(true)
            return try await group.reduce(0) { $0 + ($1 ? 1 : 0) }
        }
        #expect(answered == ReportThreads.mostInLane && threads.refused == 1)
        #expect(try await threads.run(on: .details) { true })
        await threads.close()
        await #expect(throws: StoreRefusal.self) { try await threads.run(on: .status) { true } }
    }
}
