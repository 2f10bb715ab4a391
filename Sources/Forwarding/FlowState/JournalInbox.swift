// SPDX-License-Identifier: Apache-2.0
import DequeModule
import Synchronization
import Wire

/// Changes from other hosts that wait to be journaled.
///
/// New connections are deferred for a few seconds. Most have ended by then, and never reach the disks of uninvolved hosts.
/// The hosts that carry a connection journal it at once.
final class JournalInbox: Sendable {
    /// Further rows are dropped; a restarted node gets them from other nodes.
    private static let maxBytes = 64 << 20
    /// Further connections are journaled at once.
    private static let maxDeferred = 32_768
    static let deferralNanoseconds: UInt64 = 5_000_000_000

    private struct Waiting {
        var bytes: [UInt8] = []
        var ends: [Int] = []
        /// With the time when each is due.
        var deferred: [ConnectionID: UInt64] = [:]
        var order: Deque<ConnectionID> = []
        var dropped: UInt64 = 0
    }

    private let waiting = Mutex(Waiting())

    var isEmpty: Bool { waiting.withLock { $0.ends.isEmpty && $0.order.isEmpty } }
    var dropped: UInt64 { waiting.withLock { $0.dropped } }

    func add(_ row: ArraySlice<UInt8>, _ effect: RowEffect, now: UInt64) {
        if case .none = effect { return }
        waiting.withLock { waiting in
            if case .connection(let id, let isNew) = effect {
                if waiting.deferred[id] != nil { return }
                if isNew, waiting.order.count < Self.maxDeferred {
                    waiting.deferred[id] = now + Self.deferralNanoseconds
                    return waiting.order.append(id)
                }
            }
            guard waiting.bytes.count + row.count <= Self.maxBytes else { return waiting.dropped &+= 1 }
            waiting.bytes += row
            waiting.ends.append(waiting.bytes.count)
        }
    }

    /// The rows to write, and the end of each.
    ///
    /// - Parameter all: includes the connections that aren't due yet.
    func take(from table: StateTable, now: UInt64, all: Bool) -> (bytes: [UInt8], ends: [Int]) {
        var (bytes, ends) = waiting.withLock { (exchange(&$0.bytes, with: []), exchange(&$0.ends, with: [])) }
        while let id = takeDeferred(dueBy: all ? .max : now) {
            var row = ByteWriter()
            (table.table(id.kind) as? any TrackedRows)?.writeIfNeeded(id.key, now: now, into: &row)
            bytes += row.bytes
            if !row.bytes.isEmpty { ends.append(bytes.count) }
        }
        return (bytes, ends)
    }

    private func takeDeferred(dueBy time: UInt64) -> ConnectionID? {
        waiting.withLock { waiting in
            guard let id = waiting.order.first, let due = waiting.deferred[id], due <= time else { return nil }
            waiting.deferred[id] = nil
            waiting.order.removeFirst()
            if waiting.order.isEmpty { (waiting.deferred, waiting.order) = ([:], []) }
            return id
        }
    }
}
