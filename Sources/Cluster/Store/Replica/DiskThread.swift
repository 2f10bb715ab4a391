// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Synchronization
import Wire

/// The thread that writes one database. It repeats writes that the disk didn't take, and shows others how they go.
final class DiskThread: Sendable {
    /// The state of the writes at one moment.
    struct Activity: Sendable, Equatable {
        /// Counts the attempts that have begun.
        var attempts: UInt64 = 0
        /// Whether the last one hasn't returned yet.
        var isBusy = false
        /// The reason why the disk didn't take the last write that has returned.
        var failure: String?
    }

    private let thread: SerialThread
    private let current = Mutex(Activity())
    private let isClosing = Atomic(false)
    private let isClosed = Atomic(false)
    private static let retryMicroseconds: UInt32 = 200_000

    init(_ name: String) throws(SystemError) { thread = try SerialThread(name) }

    var activity: Activity { current.withLock { $0 } }

    func add(_ job: @escaping @Sendable () -> Void) { thread.add(job) }

    /// Tries a write once, and returns its error. For jobs only.
    func attempt(_ write: () throws(StoreError) -> Void) -> StoreError? {
        current.withLock { activity in
            activity.attempts += 1
            activity.isBusy = true
        }
        var failure: StoreError?
        do throws(StoreError) { try write() } catch { failure = error }
        let text = failure.flatMap { $0.isUnwritable ? $0.description : nil }
        current.withLock { activity in
            activity.isBusy = false
            activity.failure = text
        }
        return failure
    }

    /// Repeats a write until the disk takes it, it fails otherwise, or the thread is closed. For jobs only.
    func persist(_ write: () throws(StoreError) -> Void) -> StoreError? {
        while true {
            let failure = attempt(write)
            guard failure?.isUnwritable == true, !isClosing.load(ordering: .acquiring) else { return failure }
            usleep(Self.retryMicroseconds)
        }
    }

    /// Ends the repetitions, and adds the last job.
    func close(_ last: @escaping @Sendable () -> Void) {
        isClosing.store(true, ordering: .releasing)
        thread.add { [self] in
            last()
            isClosed.store(true, ordering: .releasing)
        }
    }

    /// Waits for the last job and ends the thread. Returns false at the deadline, and leaves the thread to its disk.
    func join(until deadline: ContinuousClock.Instant) async -> Bool {
        while !isClosed.load(ordering: .acquiring) {
            guard ContinuousClock.now < deadline else { return false }
            // A task of its own sleeps even if the caller's is cancelled.
            await Task { _ = try? await Task.sleep(for: .milliseconds(2)) }.value
        }
        thread.finish()
        return true
    }
}
