// SPDX-License-Identifier: Apache-2.0
import Synchronization

/// A thread on which the owners of jobs take turns, so that one owner's backlog delays another by one job at most.
package final class FairThread: Sendable {
    private struct Queues {
        var jobs: [String?: [@Sendable () -> Void]] = [:]
        /// Owners with jobs. The owner of the running job keeps its place until that job ends.
        var turns: [String?] = []
    }

    private let thread: SerialThread
    private let queues = Mutex(Queues())

    package init(_ name: String) throws(SystemError) { thread = try SerialThread(name) }

    /// Blocks while the thread's queue is full.
    ///
    /// - Parameter owner: jobs without one go first.
    package func add(for owner: String?, _ job: @escaping @Sendable () -> Void) {
        queues.withLock { queues in
            if queues.jobs[owner] == nil { queues.turns.append(owner) }
            queues.jobs[owner, default: []].append(job)
        }
        thread.add { [self] in runNext() }
    }

    /// Runs a job and suspends the task meanwhile. If the task is cancelled before its turn, the job is skipped.
    package func run<Value: Sendable>(for owner: String?, _ job: @escaping @Sendable () throws -> Value) async throws
        -> Value
    {
        let isCancelled = Atomic(false)
        return try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { continuation in
                add(for: owner) {
                    continuation.resume(
                        with: isCancelled.load(ordering: .relaxed)
                            ? .failure(CancellationError()) : Result(catching: job))
                }
            }
        } onCancel: {
            isCancelled.store(true, ordering: .relaxed)
        }
    }

    private func runNext() {
        let (owner, job) = queues.withLock { queues in
            let owner = queues.jobs[nil] == nil ? queues.turns[0] : nil
            return (owner, queues.jobs[owner]?.removeFirst())
        }
        job?()
        queues.withLock { queues in
            queues.turns.removeAll { $0 == owner }
            if queues.jobs[owner]?.isEmpty == true { queues.jobs[owner] = nil } else { queues.turns.append(owner) }
        }
    }
}
