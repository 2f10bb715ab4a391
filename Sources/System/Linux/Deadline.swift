// SPDX-License-Identifier: Apache-2.0
import Synchronization

/// Runs a task, and gives up waiting for it after some seconds. The task is cancelled then, but needn't end.
package func within<Value: Sendable>(seconds: Int64, _ body: @escaping @Sendable () async -> Value) async -> Value? {
    let (results, first) = AsyncStream.makeStream(of: Value?.self, bufferingPolicy: .bufferingOldest(1))
    let work = Task { _ = first.yield(await body()) }
    let timer = Task {
        try await Task.sleep(for: .seconds(seconds))
        first.yield(nil)
    }
    defer {
        work.cancel()
        timer.cancel()
    }
    var iterator = results.makeAsyncIterator()
    return await iterator.next() ?? nil
}

/// Threads for calls that may never return, such as those to a disk that hangs.
package enum Blocking {
    /// The most threads at once. Those that hang count until their call returns.
    private static let limit = 16
    private static let running = Atomic<Int>(0)

    /// Runs `body` on a new thread. Returns `nil` if it takes longer than `seconds`, or if too many earlier calls hang.
    package static func run<Value: Sendable>(seconds: Int64, _ body: @escaping @Sendable () -> Value) async -> Value? {
        await within(seconds: seconds) {
            await withCheckedContinuation { (continuation: CheckedContinuation<Value?, Never>) in
                let finish: @Sendable (Value?) -> Void = { value in
                    running.subtract(1, ordering: .relaxed)
                    continuation.resume(returning: value)
                }
                guard running.add(1, ordering: .relaxed).newValue <= limit else { return finish(nil) }
                do { _ = try NamedThread("sel-blocking") { finish(body()) } } catch { finish(nil) }
            }
        } ?? nil
    }
}
