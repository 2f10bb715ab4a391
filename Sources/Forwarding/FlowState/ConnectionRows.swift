// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Linux
import Synchronization
import Wire

/// Table of connections that aren't translated.
final class ConnectionRows: TrackedRows {
    typealias Record = ConnectionTable.Record
    /// The table and the time of the last change. Lookups use this time, because their callers have no clock.
    struct State: ~Copyable {
        var table: ConnectionTable
        var now: UInt64 = 0
    }
    let state: Mutex<State>
    let ended: EndedRows
    private let replicationLog: ReplicationLog
    private let shortages: Shortages

    init(_ replicationLog: ReplicationLog, _ shortages: Shortages, _ ended: EndedRows, seed: UInt64) {
        self.replicationLog = replicationLog
        self.shortages = shortages
        self.ended = ended
        state = Mutex(
            State(
                table: ConnectionTable(
                    seed: seed, limit: StateLimits.connections, standard: StateLimits.connectionBounds)))
    }

    static var kind: RowKind { .connection }

    /// Records a packet of a connection, or several packets that a flow carried.
    func learn(
        _ tuple: ConnectionTuple, _ zone: Tag, _ flags: UInt16, _ owner: ConnectionOwner?, now: UInt64,
        _ newEntries: inout NewLogEntries
    ) -> LearnOutcome {
        state.withLock { state in
            state.now = max(state.now, now)
            let noted = state.table.note(tuple, zone: zone, flags: flags, owner: owner, now: now)
            return state.table.records.replicate(noted, as: .connection, replicationLog, &newEntries)
        }
    }

    var occupancy: Int { state.withLock { $0.table.count } }

    func evict(_ candidate: EvictionCandidate, now: UInt64) -> [Tag] {
        state.withLock { state in
            var gone: [Tag] = []
            if state.table.records.hasRow(at: candidate.place, stamp: candidate.stamp) {
                state.table.remove(candidate.place, now, &gone)
            }
            return gone
        }
    }

    func withRecords<Result: Sendable>(_ body: @Sendable (inout ConnectionRecords<Record>) -> Result) -> Result {
        state.withLock { body(&$0.table.records) }
    }

    func match(_ key: ConnectionKey, now: UInt64) -> Record? {
        let (tuple, zone) = (key.tuple, key.zone)
        return state.withLock {
            $0.table.find(tuple, zone: zone, now: now) == nil ? nil : $0.table.record(tuple, zone: zone)
        }
    }

    func record(_ key: ConnectionKey) -> Record? { state.withLock { $0.table.record(key.tuple, zone: key.zone) } }

    func reply(of record: Record) -> ConnectionTuple? { nil }

    func merge(_ row: ConnectionRow, now: UInt64) -> [Tag] {
        let (tuple, zone) = (row.key.tuple, row.key.zone)
        let merged = state.withLock { state in
            state.now = max(state.now, now)
            defer { state.table.records.replicateMerged(as: .connection, replicationLog) }
            return state.table.merge(
                tuple, zone: zone, stamp: row.stamp, milestones: row.milestones, age: row.age, now: now)
        }
        if merged == .refused { shortages.note(Shortage(.replicas, of: zone)) }
        return merged == .news ? [.connection(tuple, zone: zone), .connection(tuple.pair, zone: zone)] : []
    }

    func expire(now: UInt64, step: Int) -> [Tag]? {
        state.withLock { state in
            state.now = max(state.now, now)
            if step == 0 { state.table.records.trim() }
            guard step * StateLimits.expiryStep < state.table.records.placeCount else { return nil }
            return state.table.expire(now: now, looking: StateLimits.expiryStep)
        }
    }
}
