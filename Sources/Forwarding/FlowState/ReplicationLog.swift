// SPDX-License-Identifier: Apache-2.0
import Gossip
import Linux
import Synchronization

/// Log entries that one packet made, as up to four ranges. Entries of other packets may lie between them. The fixed size avoids
/// allocations.
package struct NewLogEntries: Sendable {
    /// Maximum number of entries that a range spans: those of one datagram (``ReplicatorOptions/entriesPerDatagram``).
    static let longest: UInt64 = 12

    private var first: Range<UInt64> = 0..<0
    private var second: Range<UInt64> = 0..<0
    private var third: Range<UInt64> = 0..<0
    private var fourth: Range<UInt64> = 0..<0

    package init() {}

    package var isEmpty: Bool { first.isEmpty }

    /// Calls `body` with each range, ascending.
    func forEachRange(_ body: (Range<UInt64>) -> Void) {
        if !first.isEmpty { body(first) }
        if !second.isEmpty { body(second) }
        if !third.isEmpty { body(third) }
        if !fourth.isEmpty { body(fourth) }
    }

    /// Adds an entry, whose number is above the others. Entries that don't fit four ranges aren't pushed: they go with the next
    /// flush.
    mutating func add(_ entry: UInt64) {
        if NewLogEntries.add(entry, to: &first) || NewLogEntries.add(entry, to: &second) { return }
        if NewLogEntries.add(entry, to: &third) { return }
        _ = NewLogEntries.add(entry, to: &fourth)
    }

    private static func add(_ entry: UInt64, to range: inout Range<UInt64>) -> Bool {
        if range.isEmpty {
            range = entry..<entry + 1
        } else if entry >= range.lowerBound, entry - range.lowerBound < longest {
            range = range.lowerBound..<max(range.upperBound, entry + 1)
        } else {
            return false
        }
        return true
    }
}

/// This host's replication log, and its channels to the other hosts.
///
/// Lock order: first the table, then `replicator`. A row and its log entry change together under the table's lock.
final class ReplicationLog: Sendable {
    let replicator = Mutex(Replicator())
    /// Wakes the writer of the journal, for rows of any host.
    let journalBell = Bell()

    /// Appends an entry for a changed row and returns its number.
    func append(_ handle: RowHandle, _ isShared: Bool, _ newEntries: inout NewLogEntries) -> UInt64 {
        let entry = replicator.withLock { $0.append(handle.bits, isShared: isShared) }
        newEntries.add(entry)
        journalBell.ring()
        return entry
    }
}
