// SPDX-License-Identifier: Apache-2.0
import Consensus
import Synchronization
import Topology

/// The changes of one revision.
package struct HistoryEntry: Sendable {
    package var revision: UInt64
    package var changes: [Change]
    /// Time of the request, in seconds since the Unix epoch.
    package var time: Int64 = 0
    /// See ``Transaction/caller``.
    package var caller: String?

    /// A changed object.
    package struct Change: Sendable {
        package var key: ObjectKey
        /// The new form; `nil` if it was deleted.
        package var object: TopologyObject?
        /// The revision that created the object; 0 if it was deleted.
        package var created: UInt64
        var storedBytes = 0
    }

    /// An upper estimate. Sets of addresses take ten to twenty times their stored size.
    fileprivate var memoryBytes: Int { changes.reduce(0) { $0 + 400 + 24 * max(0, $1.storedBytes - 256) } }
}

extension HistoryEntry {
    init(_ applied: Applied, of command: Transaction?) {
        self.init(
            revision: applied.position.index, changes: applied.objects, time: command?.time ?? 0,
            caller: command?.caller)
    }
}

/// The latest changes of the topology, for watchers. Their number and size are limited; without older ones, watchers read everything again.
package final class History: Sendable {
    private struct Contents {
        var entries: [HistoryEntry] = []
        var bytes = 0
        /// The latest revision whose changes were dropped.
        var compacted: UInt64 = 0
        var watchers: [UInt64: AsyncStream<Void>.Continuation] = [:]
        var next: UInt64 = 0
    }
    private let contents = Mutex(Contents())

    /// The changes after a revision.
    package enum Answer: Sendable {
        /// Changes in order; empty if there are none yet.
        case changes([HistoryEntry])
        /// Changes up to this revision were dropped: read everything again.
        case compacted(UInt64)
    }

    package func changes(after revision: UInt64) -> Answer {
        contents.withLock { contents in
            guard revision >= contents.compacted else { return .compacted(contents.compacted) }
            // Entries are in order of revision.
            var low = 0
            var high = contents.entries.count
            while low < high {
                let middle = (low + high) / 2
                if contents.entries[middle].revision <= revision { low = middle + 1 } else { high = middle }
            }
            return .changes(Array(contents.entries[low...]))
        }
    }

    /// Yields whenever there may be new changes.
    package func news() -> AsyncStream<Void> {
        let (stream, continuation) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let id = contents.withLock { contents in
            contents.next += 1
            contents.watchers[contents.next] = continuation
            return contents.next
        }
        continuation.onTermination = { [self] _ in contents.withLock { $0.watchers[id] = nil } }
        return stream
    }

    func add(_ entries: [HistoryEntry]) {
        let watchers = contents.withLock { contents in
            contents.entries += entries
            contents.bytes += entries.reduce(0) { $0 + $1.memoryBytes }
            var surplus = contents.entries.count - StoreLimits.history
            // Remove at least a tenth at once, so that not every change moves the whole array.
            if surplus <= StoreLimits.history / 10 { surplus = 0 }
            if contents.bytes > StoreLimits.historyBytes {
                // Remove the oldest entries until half of the bytes are left, but never the newest entry.
                var (left, count) = (contents.bytes, 0)
                while left > StoreLimits.historyBytes / 2, count < contents.entries.count - 1 {
                    left -= contents.entries[count].memoryBytes
                    count += 1
                }
                surplus = max(surplus, count)
            }
            if surplus > 0 {
                contents.compacted = contents.entries[surplus - 1].revision
                contents.bytes -= contents.entries[..<surplus].reduce(0) { $0 + $1.memoryBytes }
                contents.entries.removeFirst(surplus)
            }
            return Array(contents.watchers.values)
        }
        for watcher in watchers { watcher.yield() }
    }

    /// Wakes all watchers without a change, so that they check their rights.
    func wake() {
        for watcher in contents.withLock({ Array($0.watchers.values) }) { watcher.yield() }
    }

    /// Drops all changes. Those up to `revision` are unknown from now on.
    func reset(to revision: UInt64) {
        let watchers = contents.withLock { contents in
            contents.entries.removeAll()
            contents.bytes = 0
            contents.compacted = revision
            return Array(contents.watchers.values)
        }
        for watcher in watchers { watcher.yield() }
    }
}
