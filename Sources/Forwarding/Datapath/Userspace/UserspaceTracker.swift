// SPDX-License-Identifier: Apache-2.0
import Synchronization
import Wire

/// The userspace engine's table of connections. All packet threads share it, because the two directions arrive on different ones.
package final class UserspaceTracker: ConnectionTracker {
    private struct Key: Hashable {
        var tuple: ConnectionTuple
        var zone: TrackingZone
        /// The same for both directions.
        var code: UInt64

        func hash(into hasher: inout Hasher) { hasher.combine(code) }
        static func == (a: Key, b: Key) -> Bool {
            a.code == b.code && a.zone == b.zone && (a.tuple == b.tuple || a.tuple == b.tuple.reversed)
        }
    }

    private struct Entry {
        var used: UInt64
        var phase = TrackingPhase.synSent
        /// The sides that sent a FIN, or the one that sent the reset: bit 0 the client, bit 1 the server.
        var enders: UInt8 = 0

        func isAlive(_ now: UInt64) -> Bool { now < used &+ UInt64(phase.seconds) &* 1_000_000_000 }

        /// Returns whether the segment fits the connection.
        mutating func follow(_ flags: UInt16, isReturn: Bool, now: UInt64) -> Bool {
            let side: UInt8 = isReturn ? 2 : 1
            if flags & TCPFlags.rst != 0 {
                (phase, enders) = (.reset, side)
            } else if flags & TCPFlags.ack == 0 || phase == .synSent && !isReturn {
                // The answer took another way, so this table won't see the whole connection.
                return false
            } else if flags & TCPFlags.syn != 0 {
                if phase == .synSent { phase = .synReceived }
            } else if phase == .reset {
                // The sender of the reset goes on, so it was a late one, which the receiver ignored.
                if enders == side { (phase, enders) = (.open, 0) }
            } else if flags & TCPFlags.fin != 0, phase != .closed {
                (phase, enders) = (.closing, enders | side)
            } else if enders == 3 {
                phase = .closed
            } else if phase == .synReceived, !isReturn {
                phase = .open
            }
            used = now
            return true
        }
    }

    private final class Shard: Sendable {
        let entries = Mutex<[Key: Entry]>([:])
    }

    /// So many that growing or sweeping one holds packets up for less than a millisecond.
    private let shards = (0...UInt8.max).map { _ in Shard() }
    private let seed: UInt64
    private let isRetired = Atomic(false)

    /// - Parameter seed: a secret, so that nobody can choose tuples that collide.
    package init(seed: UInt64 = .random(in: .min ... .max)) { self.seed = seed }

    package var hasZones: Bool { true }

    package var occupancy: (count: Int, limit: Int) {
        (shards.reduce(0) { $0 + $1.entries.withLock { $0.count } }, UserspaceLimits.connections)
    }

    @inline(__always)
    private func withEntries<Result: Sendable>(
        _ tuple: ConnectionTuple, _ zone: TrackingZone, _ body: (inout [Key: Entry], Key) -> Result
    ) -> Result {
        let key = Key(tuple: tuple, zone: zone, code: tuple.hash(seed ^ UInt64(zone.id)))
        return shards[Int(key.code & 0xff)].entries.withLock { body(&$0, key) }
    }

    /// Notes a SYN. Returns false if it has to be dropped.
    package func begin(_ tuple: ConnectionTuple, in zone: TrackingZone, now: UInt64) -> Bool {
        if isRetired.load(ordering: .relaxed) { return false }
        return withEntries(tuple, zone) { entries, key in
            if let index = entries.index(forKey: key) {
                if entries.values[index].isAlive(now), entries.values[index].enders == 0 { return true }
                // Its key may have the other direction.
                entries.remove(at: index)
            }
            guard entries.count < UserspaceLimits.connections / shards.count else { return false }
            entries[key] = Entry(used: now)
            return true
        }
    }

    /// Notes another segment. Returns whether it belongs to a connection.
    package func follow(_ tuple: ConnectionTuple, flags: UInt16, in zone: TrackingZone, now: UInt64) -> Bool {
        withEntries(tuple, zone) { entries, key in
            guard let index = entries.index(forKey: key), entries[index].value.isAlive(now) else { return false }
            let isReturn = entries[index].key.tuple != tuple
            return entries.values[index].follow(flags, isReturn: isReturn, now: now)
        }
    }

    package func find(_ tuple: ConnectionTuple, in zone: TrackingZone, now: UInt64) -> DatapathConnection? {
        withEntries(tuple, zone) { entries, key in
            guard let index = entries.index(forKey: key), entries[index].value.isAlive(now) else { return nil }
            return Self.connection(entries[index].key, entries[index].value)
        }
    }

    package func sweep(now: UInt64, _ body: (DatapathConnection) -> Void) {
        for shard in shards {
            let alive = shard.entries.withLock { entries in
                for key in entries.compactMap({ $0.value.isAlive(now) ? nil : $0.key }) { entries[key] = nil }
                // Give back the memory of a flood.
                if entries.count < entries.capacity / 8 {
                    entries = Dictionary(uniqueKeysWithValues: entries.map { ($0, $1) })
                }
                return entries.map(Self.connection)
            }
            alive.forEach(body)
        }
    }

    package func remove(_ connection: DatapathConnection) {
        withEntries(connection.tuple, connection.zone) { entries, key in entries[key] = nil }
    }

    package func retire() { isRetired.store(true, ordering: .relaxed) }

    private static func connection(_ key: Key, _ entry: Entry) -> DatapathConnection {
        DatapathConnection(zone: key.zone, tuple: key.tuple, phase: entry.phase, used: entry.used)
    }
}
