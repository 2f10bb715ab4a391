// SPDX-License-Identifier: Apache-2.0
import Glibc
import Synchronization
import Wire

/// The reason why a ``SerialThread`` refused a job. The associated value is the thread's name.
package enum ThreadUnavailable: ExplainedError, Equatable {
    case full(String)
    case finished(String)

    package var explanation: Explanation {
        switch self {
        case .full(let name):
            Explanation("the queue of thread \(name) is full", "try again; selvage status shows what is stuck")
        case .finished: Explanation("the node is shutting down", "try again when it has restarted")
        }
    }
}

/// A thread that runs jobs one after the other. For calls that block and must stay in order, such as those to a disk.
///
/// The queue is bounded. When it is full, ``run(_:)`` and ``offer(_:)`` refuse the job, and ``add(_:)`` waits.
package final class SerialThread: @unchecked Sendable {  // `lock` guards all variables
    package static let defaultCapacity = 8192
    private static let overflowCount = Atomic<UInt64>(0)

    private let name: String
    private let capacity: Int
    private let lock: UnsafeMutablePointer<pthread_mutex_t>
    /// Signaled for the thread when it has jobs, and for producers when there is room.
    private let condition: UnsafeMutablePointer<pthread_cond_t>
    private var jobs: [@Sendable () -> Void] = []
    /// Size of the batch that the thread has taken from `jobs`. It counts against the capacity.
    private var inProgress = 0
    private var isEnding = false
    private var worker: pthread_t?

    /// Jobs that found a full queue, on all threads of the process.
    package static var overflows: UInt64 { overflowCount.load(ordering: .relaxed) }

    /// Starts a thread. It runs until ``finish()``, even if nothing refers to it.
    ///
    /// - Parameter name: up to 15 bytes.
    package init(_ name: String, capacity: Int = defaultCapacity) throws(SystemError) {
        self.name = name
        self.capacity = capacity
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

    /// Queues a job that must not be lost, and blocks while the queue is full. After ``finish()`` the job is dropped.
    package func add(_ job: @escaping @Sendable () -> Void) { _ = enqueue(job, waitsForRoom: true) }

    /// Queues a job without blocking.
    package func offer(_ job: @escaping @Sendable () -> Void) throws(ThreadUnavailable) {
        if let refusal = enqueue(job, waitsForRoom: false) { throw refusal }
    }

    /// Runs a job here and suspends the calling task meanwhile, so that no thread of Swift's pool blocks. Cancellation
    /// doesn't end the wait.
    ///
    /// - Throws: ``ThreadUnavailable``, or the job's error.
    package func run<Value: Sendable>(_ job: @escaping @Sendable () throws -> Value) async throws -> Value {
        try await withCheckedThrowingContinuation { continuation in
            do { try offer { continuation.resume(with: Result(catching: job)) } } catch {
                continuation.resume(throwing: error)
            }
        }
    }

    /// Returns when all waiting jobs are done, and ends the thread.
    package func finish() {
        let reply = BlockingPromise<Bool>()
        pthread_mutex_lock(lock)
        isEnding = true
        jobs.append { reply.put(true) }
        pthread_cond_broadcast(condition)
        pthread_mutex_unlock(lock)
        _ = reply.take()
    }

    private var isFull: Bool { jobs.count + inProgress >= capacity }

    private func enqueue(_ job: @escaping @Sendable () -> Void, waitsForRoom: Bool) -> ThreadUnavailable? {
        pthread_mutex_lock(lock)
        defer {
            // In this order, or the thread would wake only to wait for the lock.
            pthread_mutex_unlock(lock)
            pthread_cond_broadcast(condition)
        }
        if isFull, !isEnding {
            Self.overflowCount.add(1, ordering: .relaxed)
            guard waitsForRoom else { return .full(name) }
            // A job that queues its successor would wait for itself.
            while isFull, !isEnding, worker != pthread_self() { pthread_cond_wait(condition, lock) }
        }
        if isEnding { return .finished(name) }
        jobs.append(job)
        return nil
    }

    private func work() {
        while true {
            pthread_mutex_lock(lock)
            worker = pthread_self()
            if isFull { pthread_cond_broadcast(condition) }
            inProgress = 0
            while jobs.isEmpty, !isEnding { pthread_cond_wait(condition, lock) }
            let batch = exchange(&jobs, with: [])
            inProgress = batch.count
            pthread_mutex_unlock(lock)
            if batch.isEmpty { return }
            for job in batch { job() }
        }
    }
}
