// SPDX-License-Identifier: Apache-2.0
import Synchronization

/// Calls `body` with 0 to `count` - 1 on several threads, and returns when all calls are done. Made for calls that wait for the
/// kernel, and that wait no longer if many do so at the same time.
package func concurrently(_ count: Int, atMost limit: Int = 64, _ body: @escaping @Sendable (Int) -> Void) {
    let next = NextIndex()
    let work = { @Sendable in
        while true {
            let index = next.value.add(1, ordering: .relaxed).oldValue
            if index >= count { return }
            body(index)
        }
    }
    var threads: [NamedThread] = []
    for _ in 1..<max(1, min(count, limit)) {
        guard let thread = try? NamedThread("sel-many", work) else { break }
        threads.append(thread)
    }
    work()
    for thread in threads { thread.join() }
}

private final class NextIndex: Sendable { let value = Atomic<Int>(0) }
