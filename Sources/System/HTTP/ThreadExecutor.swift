// SPDX-License-Identifier: Apache-2.0
import Linux

/// Runs tasks on one thread, outside Swift's pool. That pool has a thread for each core, so a few long requests would hold up
/// all others.
final class ThreadExecutor: TaskExecutor {
    /// For large manifests and exports. One at a time also bounds their memory.
    static let bulk = try? ThreadExecutor(SerialThread("sel-bulk").add)
    static let watchers = try? ThreadExecutor(SerialThread("sel-watch").add)

    private static let sharedBulk = try? FairThread("sel-shared-bulk")
    private static let sharedUsual = try? FairThread("sel-tenants")

    /// An executor on which callers take turns, apart from operators.
    static func shared(by owner: String, isLong: Bool) -> ThreadExecutor? {
        (isLong ? sharedBulk : sharedUsual).map { thread in ThreadExecutor { thread.add(for: owner, $0) } }
    }

    private let run: @Sendable (@escaping @Sendable () -> Void) -> Void

    init(_ run: @escaping @Sendable (@escaping @Sendable () -> Void) -> Void) { self.run = run }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        run { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
