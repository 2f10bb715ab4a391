// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Linux
import Synchronization
import Wire

/// Times at which the flow state of addresses ended on this host.
///
/// Each host removes such rows itself when it adopts the topology. No message deletes a row, so hosts that lag and the
/// journal would bring them back. This table refuses them.
///
/// A host that lags also removes the first rows of the next machine with the address. These are accepted again once
/// they were used ``StateLimits/endedGraceMilliseconds`` after the end, which rows of the old machine never are.
final class EndedRows: Sendable {
    /// An ending and its time, in milliseconds by the clock of stamps.
    typealias Entry = (ending: Ending, milliseconds: UInt64)

    private struct State {
        var times: [Ending: UInt64] = [:]
        var stamps = RowStamps()
        /// Entries that the journal hasn't taken yet, fewer than ``StateLimits/endings``.
        var unwritten: [Entry] = []
        var forgotten: UInt64 = 0
        var nextExpiry: UInt64 = 0
    }
    private let state = Mutex(State())
    /// Whether a row belongs to a live record, which tells workloads with one address apart.
    let hasRecord = Hook<@Sendable (EndingSet.Row) -> Bool>()
    /// The time of the latest ending. Rows that began later need no lookup.
    fileprivate let latest = Atomic<UInt64>(0)

    func set(_ stamps: RowStamps) { state.withLock { $0.stamps = stamps } }

    /// Number of endings that were forgotten early, because there were too many.
    var forgotten: UInt64 { state.withLock { $0.forgotten } }

    /// - Parameter earlier: endings that have their own times.
    func add(_ endings: Set<Ending>, earlier: [Entry] = [], now: UInt64) {
        state.withLock { state in
            let milliseconds = state.stamps.milliseconds(now: now)
            for entry in earlier + endings.map({ ($0, milliseconds) }) {
                put(entry, &state)
                if state.unwritten.count < StateLimits.endings { state.unwritten.append(entry) }
            }
        }
    }

    /// Adds an entry of an earlier run.
    func restore(_ entry: Entry) { state.withLock { put(entry, &$0) } }

    private func put(_ entry: Entry, _ state: inout State) {
        if state.times.count >= StateLimits.endings {
            let oldest = state.times.sorted { $0.value < $1.value }.prefix(StateLimits.endings / 4)
            for (ending, _) in oldest { state.times[ending] = nil }
            state.forgotten &+= UInt64(oldest.count)
        }
        state.times[entry.ending] = max(entry.milliseconds, state.times[entry.ending] ?? 0)
        latest.max(entry.milliseconds, ordering: .relaxed)
    }

    func contains(_ ending: Ending) -> Bool {
        latest.load(ordering: .relaxed) > 0 && state.withLock { $0.times[ending] != nil }
    }

    var hasUnwritten: Bool { state.withLock { !$0.unwritten.isEmpty } }

    func takeUnwritten() -> [Entry] { state.withLock { exchange(&$0.unwritten, with: []) } }

    func mayRefuse(_ stamp: RowStamp) -> Bool { stamp.milliseconds <= latest.load(ordering: .relaxed) }

    /// Whether a row belongs to a machine that is gone.
    ///
    /// - Parameter age: time since the row was used, nanoseconds.
    func refuses(_ one: IPAddress, _ other: IPAddress, in zone: Tag, stamp: RowStamp, age: UInt64, now: UInt64) -> Bool
    {
        guard mayRefuse(stamp) else { return false }
        return state.withLock { state in
            let current = state.stamps.milliseconds(now: now)
            let used = current - min(current, age / 1_000_000)
            return [nil, one, other].contains { address in
                guard let end = state.times[Ending(zone: zone, address: address)] else { return false }
                return stamp.milliseconds <= end && used <= end &+ StateLimits.endedGraceMilliseconds
            }
        }
    }

    /// Forgets old endings, once a minute.
    func expire(now: UInt64) {
        state.withLock { state in
            guard !state.times.isEmpty, now >= state.nextExpiry else { return }
            state.nextExpiry = now &+ 60_000_000_000
            let current = state.stamps.milliseconds(now: now)
            state.times = state.times.filter { $0.value &+ StateLimits.endedMilliseconds > current }
        }
    }
}

extension Ending {
    /// Bytes for the journal: the zone, then 0, or the address with its family.
    var bytes: [UInt8] {
        var out = ByteWriter()
        out.number(zone.bits)
        out.number(address?.family.rawValue ?? 0)
        if let address { out.words(address) }
        return out.bytes
    }

    init(bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        self.init(zone: try reader.tag(), address: nil)
        if let family = AddressFamily(rawValue: try reader.number()) { address = try reader.words(family) }
    }
}

extension StateTable {
    /// Removes the connections, translations and affinities of machines and devices that are gone. Returns the tags of
    /// flows to decide again.
    package func end(_ endings: Set<Ending>, now: UInt64) -> Set<Tag> {
        if endings.isEmpty { return [] }
        var set = EndingSet(endings)
        // From here on, no ended record is merged.
        ended.add(endings, now: now)
        set.spared = endRecords(set, now: now)
        // Other hosts may not know a young translation. They may have an earlier one with its tuple, to another server.
        let young = translations.list(limit: Int(StateLimits.endedLookedAt)) { [set] in
            (!$0.life.isShared || now < $0.life.created + StateLimits.endedGraceMilliseconds * 1_000_000)
                && set.ends($0.original, server: $0.reply.source, in: $0.zone)
        }
        let tuples = young.filter {
            $0.original.ipProtocol == IPProtocol.tcp && $0.original.destination != $0.reply.source
        }
        ended.add([], earlier: tuples.map { (Ending($0.original, in: $0.zone), $0.stamp.milliseconds) }, now: now)
        replicationLog.journalBell.ring()
        var gone: [Tag] = []
        // Release the locks after each step, because packets wait for them.
        let step = StateLimits.endedLookedAt
        var next: Int32? = 0
        while let place = next {
            next = connections.state.withLock { $0.table.end(set, from: place, looking: step, now: now, &gone) }
        }
        next = 0
        while let place = next {
            next = translations.state.withLock { $0.table.end(set, from: place, looking: step, now: now, &gone) }
        }
        for ending in endings {
            if let client = ending.address { _ = affinities.forget(.init(client: client, pool: ending.zone), now: now) }
        }
        return Set(gone)
    }

    /// Returns the rows that have an ended address, but belong to another workload's connection by their record.
    private func endRecords(_ endings: EndingSet, now: UInt64) -> Set<EndingSet.Row> {
        let addresses = Set(endings.all.map(\.address))
        let candidates = records { key, record in
            let ends = [key.tuple.source, key.tuple.destination, record.delivered.source, record.delivered.destination]
            if ends.contains(where: addresses.contains) { return true }
            return addresses.contains(nil) && key.isEnded(record, endings.ends)
        }
        var spared: Set<EndingSet.Row> = []
        for record in candidates {
            if record.key.isEnded(record.value, endings.ends) {
                _ = entries.forget(record.key, now: now)
            } else if !record.key.hasLostWorkload(record.value, endings.ends) {
                spared.formUnion(record.reservedRows)
            }
        }
        return spared
    }

    /// Whether a row that was last used at some time belongs to a workload that is gone.
    package func hasEnded(_ row: PathRow, used: UInt64, now: UInt64) -> Bool {
        ended.refuses(row.tuple.source, row.server, in: row.zone, stamp: .none, age: now - min(now, used), now: now)
    }

    /// Changes whenever a workload's state ends.
    package var latestEnding: UInt64 { ended.latest.load(ordering: .relaxed) }

    /// Whether a connection was ended by command in the last days.
    package func wasEnded(_ missed: MissedState) -> Bool {
        switch missed {
        case .connection(let tuple, let zone), .translation(let tuple, let zone):
            ended.contains(Ending(tuple, in: zone))
        case .fragment, .entry: false
        }
    }

    /// Number of ended addresses that were forgotten early, because there were too many.
    package var endingsForgotten: UInt64 { ended.forgotten }
}
