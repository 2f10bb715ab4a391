// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Synchronization

/// A thread outside Swift's pools, for packets and for calls that block.
package final class NamedThread: Sendable {
    private let id: UInt64
    private let isJoined = Atomic(false)

    /// Starts `body` on a new thread with all signals blocked, except those of a crash.
    ///
    /// - Parameter name: up to 15 bytes, shown by `top -H`.
    package init(_ name: String, _ body: @escaping @Sendable () -> Void) throws(SystemError) {
        let box = Unmanaged.passRetained(Body(body))
        var id: UInt64 = 0
        let result = cl_thread_start(
            name,
            { context in
                guard let context else { return nil }
                Unmanaged<Body>.fromOpaque(context).takeRetainedValue().run()
                return nil
            }, box.toOpaque(), &id)
        if result < 0 {
            box.release()
            throw SystemError(result, "start thread \(name)")
        }
        self.id = id
    }

    /// The thread goes on. Its stack is freed when it ends, because nobody can wait for that any more.
    deinit {
        if !isJoined.load(ordering: .acquiring) {
            pthread_detach(pthread_t(id))
        }
    }

    /// Waits for the thread's end. Call it only once.
    package func join() {
        cl_thread_join(id)
        isJoined.store(true, ordering: .releasing)
    }
}

private final class Body: Sendable {
    let run: @Sendable () -> Void
    init(_ run: @escaping @Sendable () -> Void) { self.run = run }
}
