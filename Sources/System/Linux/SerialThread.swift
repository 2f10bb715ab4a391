// SPDX-License-Identifier: Apache-2.0
import Glibc

/// A thread that runs jobs one after the other. For calls that block and must stay in order, such as those to a disk.
package final class SerialThread: @unchecked Sendable {  // `lock` guards `jobs` and `isEnding`
    private let lock: UnsafeMutablePointer<pthread_mutex_t>
    private let condition: UnsafeMutablePointer<pthread_cond_t>
    private var jobs: [@Sendable () -> Void] = []
    private var isEnding = false

    /// Starts a thread. It runs until ``finish()``, even if nothing refers to it.
    ///
    /// - Parameter name: up to 15 bytes.
    package init(_ name: String) throws(SystemError) {
        lock = .allocate(capacity: 1)
        condition = .allocate(capacity: 1)
        pthread_mutex_init(lock, nil)
        pthread_cond_init(condition, nil)
        _ = try NamedThread(name) { self.work() }
    }

    deinit {
        pthread_mutex_destroy(lock)
        pthread_cond_destroy(condition)
        lock.deallocate()
        condition.deallocate()
    }

    package func add(_ job: @escaping @Sendable () -> Void) {
        pthread_mutex_lock(lock)
        jobs.append(job)
        // In this order, or the thread would wake only to wait for the lock.
        pthread_mutex_unlock(lock)
        pthread_cond_signal(condition)
    }

    /// Runs a job here and suspends the calling task meanwhile, so that no thread of Swift's pool blocks. Cancellation
    /// doesn't end the wait. Don't call it after ``finish()``.
    package func run<Value: Sendable, Failure: Error>(
        _ job: @escaping @Sendable () throws(Failure) -> Value
    ) async throws(Failure) -> Value {
        let result: Result<Value, Failure> = await withCheckedContinuation { continuation in
            add { continuation.resume(returning: Result(catching: job)) }
        }
        return try result.get()
    }

    /// Number of jobs that wait.
    package var backlog: Int {
        pthread_mutex_lock(lock)
        defer { pthread_mutex_unlock(lock) }
        return jobs.count
    }

    /// Returns when all waiting jobs are done, and ends the thread.
    package func finish() {
        let reply = BlockingPromise<Bool>()
        pthread_mutex_lock(lock)
        isEnding = true
        jobs.append { reply.put(true) }
        pthread_cond_signal(condition)
        pthread_mutex_unlock(lock)
        _ = reply.take()
    }

    private func work() {
        while true {
            pthread_mutex_lock(lock)
            while jobs.isEmpty, !isEnding { pthread_cond_wait(condition, lock) }
            let batch = jobs
            jobs.removeAll(keepingCapacity: true)
            let isOver = isEnding && batch.isEmpty
            pthread_mutex_unlock(lock)
            if isOver { return }
            for job in batch { job() }
        }
    }
}
