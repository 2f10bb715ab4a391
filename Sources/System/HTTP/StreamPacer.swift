// SPDX-License-Identifier: Apache-2.0
import NIOCore

/// Runs the writes of streams in short turns. An event loop looks at its sockets only when it has no task, which
/// is never while hundreds of watchers catch up.
final class StreamPacer: @unchecked Sendable {  // confined to `loop`
    private let loop: any EventLoop
    private var waiting = CircularBuffer<() -> Void>()
    private static let turn = TimeAmount.milliseconds(1)
    private static let pause = TimeAmount.milliseconds(1)

    init(_ loop: any EventLoop) { self.loop = loop }

    /// Each stream waits for its write, so the queue is no longer than the number of connections.
    func add(_ write: @escaping () -> Void) {
        waiting.append(write)
        if waiting.count == 1 { schedule() }
    }

    private func schedule() {
        loop.scheduleTask(in: Self.pause) { [self, count = waiting.count] in
            // Queuing new writes may have filled the pause.
            if waiting.count > count { return schedule() }
            let end = NIODeadline.now() + Self.turn
            while NIODeadline.now() < end, let write = waiting.popFirst() { write() }
            if !waiting.isEmpty { schedule() }
        }
    }
}
