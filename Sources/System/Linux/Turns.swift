// SPDX-License-Identifier: Apache-2.0
import Synchronization

/// Lets one task at a time proceed. Projects take turns, so the many requests of one don't hold up the others.
/// The server's limit of connections bounds the waiting tasks.
package final class Turns: Sendable {
    private typealias Queue = (project: String, tasks: [CheckedContinuation<Void, Never>])
    /// The waiting tasks, the next project first; `nil` while no task has its turn.
    private let queues = Mutex<[Queue]?>(nil)

    package init() {}

    package func begin(for project: String = "") async {
        await withCheckedContinuation { (task: CheckedContinuation<Void, Never>) in
            queues.withLock { queues in
                if queues == nil {
                    queues = []
                    task.resume()
                } else if let own = queues?.firstIndex(where: { $0.project == project }) {
                    queues?[own].tasks.append(task)
                } else {
                    queues?.append((project, [task]))
                }
            }
        }
    }

    package func end() {
        queues.withLock { queues in
            guard var next = queues?.first else { return queues = nil }
            queues?.removeFirst()
            next.tasks.removeFirst().resume()
            if !next.tasks.isEmpty { queues?.append(next) }
        }
    }
}
