// SPDX-License-Identifier: Apache-2.0
import Synchronization
import Wire

/// The userspace datapath's connection table. All packet threads share it, because the two directions arrive on different ones.
package final class UserspaceTracker: ConnectionTracker {
    private struct Key: Hashable {
        var tuple: ConnectionTuple
        var zone: UInt16
        /// The same for both directions.
        var code: UInt64

        func hash(into hasher: inout Hasher) { hasher.combine(code) }

        static func == (a: Key, b: Key) -> Bool {
            a.code == b.code && a.zone == b.zone && (a.tuple == b.tuple || a.tuple == b.tuple.reversed)
        }
    }

    private struct Table {
        var entries: [Key: TrackerEntry] = [:]
        /// The original tuples of translated entries, by their translated ones. The entry is usually in another shard.
        var originals: [Key: ConnectionTuple] = [:]
    }

    private final class Shard: Sendable {
        let table = Mutex(Table())
    }

    /// So many that growing or sweeping one holds packets up for less than a millisecond.
    private let shards = (0...UInt8.max).map { _ in Shard() }
    private let seed: UInt64
    private let limit: Int
    /// Makes finding a free SNAT port and taking it one step. Few ports would make two threads choose the same one too often.
    private let sourceAllocation = Mutex(())
    private let isRetired = Atomic(false)
    private let lastSweep = Atomic<UInt64>(0)
    private static let smallShard = 32
    private static let portAttempts: UInt64 = 128

    /// - Parameter seed: a secret, so that nobody can choose tuples that collide.
    package init(seed: UInt64 = .random(in: .min ... .max), limit: Int? = nil) {
        (self.seed, self.limit) = (seed, limit ?? UserspaceLimits.connections)
    }

    package var hasZones: Bool { true }

    package var occupancy: (count: Int, limit: Int) {
        (shards.reduce(0) { $0 + $1.table.withLock { $0.entries.count } }, limit)
    }

    // MARK: - Packets

    /// Runs a step, and writes the result of a lookup into the key.
    ///
    /// - Returns: the tuple that the packet continues with; `nil` if it has to be dropped.
    package func apply(_ step: TrackingStep, to key: inout FlowKey, now: UInt64) -> ConnectionTuple? {
        let (tuple, flags) = (key.tuple, key.tcpFlags)
        switch step {
        case .lookUp(let pass):
            let claimant = pass.claimant(of: key)
            let found = match(tuple, pass.zone) { entry, isReply in
                // Another owner's packet must not change the entry, not even if that is half closed.
                let collides = pass.kind.isRequest && !entry.label.isClient && entry.label.claimant != claimant
                return collides && !entry.phase.hasEnded
                    ? entry.isAlive(now) : entry.follow(flags, isReply: isReply, now: now)
            }
            key.recirculationID = pass.id
            key.trackingMatch = found.map { TrackingMatch($0.label, isReply: $0.tuple != tuple) }
            guard pass.kind == .reply, let found, found.tuple != tuple else { return tuple }
            return found.tuple.reversed
        case .commit(let commit):
            // The lookup has updated the entry already.
            if commit.label.isClient, commit.nat == .none, key.trackingMatch != nil { return tuple }
            let found = match(tuple, commit.zone) { entry, isReply in
                guard entry.follow(flags, isReply: isReply, now: now) else { return false }
                if commit.label.peer != 0 { entry.label = commit.label }
                return true
            }
            guard let found else { return begin(tuple, flags, commit, now) }
            return commit.nat != .none && found.tuple == tuple ? found.translated : tuple
        case .attempt(let zone):
            key.recirculationID = TrackingPass(.commit, zone: zone).id
            return tuple
        }
    }

    private func begin(_ tuple: ConnectionTuple, _ flags: UInt16, _ commit: TrackingCommit, _ now: UInt64)
        -> ConnectionTuple?
    {
        if commit.label.isClient, isRetired.load(ordering: .relaxed) { return nil }
        var entry = TrackerEntry(label: commit.label, phase: commit.isTCP ? .synSent : .unanswered, used: now)
        if commit.isTCP, flags & (TCPFlags.syn | TCPFlags.ack | TCPFlags.rst) != TCPFlags.syn {
            guard flags & (TCPFlags.ack | TCPFlags.fin | TCPFlags.rst) == TCPFlags.ack else { return tuple }
            (entry.phase, entry.isUnconfirmed) = (.open, true)
        }
        if case .source(let address, let ports) = commit.nat {
            return sourceAllocation.withLock { _ in
                guard let translated = freeTuple(for: tuple, from: address, ports, commit.zone, now) else { return nil }
                return insert(entry, tuple, translated, commit.zone) ? translated : nil
            }
        }
        var translated = tuple
        if case .destination(let address, let port) = commit.nat {
            (translated.destination, translated.destinationPort) = (address, port)
        }
        for attempt in 0..<Self.portAttempts {
            if commit.nat == .none || find(translated.reversed, in: commit.zone, now: now)?.tuple ?? tuple == tuple {
                return insert(entry, tuple, translated, commit.zone) ? translated : nil
            }
            // As in Linux, a privileged port stays privileged.
            let ports: Range<UInt64> = tuple.sourcePort < 1024 ? 600..<1024 : 1024..<65_536
            translated.sourcePort = UInt16(ports.lowerBound + tuple.hash(seed &+ attempt) % UInt64(ports.count))
        }
        return nil
    }

    /// The search depends only on the source, which therefore tends to get one port toward all destinations, as in Linux.
    private func freeTuple(
        for tuple: ConnectionTuple, from address: IPAddress, _ ports: ClosedRange<UInt16>, _ zone: UInt16, _ now: UInt64
    ) -> ConnectionTuple? {
        // A reconnect keeps its port, which the server may still have in TIME-WAIT.
        if let last = withTable(tuple, zone, { $0.entries[$1]?.translated }), last.source == address,
            ports.contains(last.sourcePort), find(last.reversed, in: zone, now: now) == nil
        {
            return last
        }
        var source = tuple
        (source.destination, source.destinationPort) = (address, 0)
        let hash = source.directedHash(seed)
        var translated = tuple
        translated.source = address
        for attempt in 0..<min(Self.portAttempts, UInt64(ports.count)) {
            // An odd step visits each port once.
            let offset = (hash &+ attempt &* (hash >> 32 | 1)) % UInt64(ports.count)
            translated.sourcePort = ports.lowerBound + UInt16(offset)
            if find(translated.reversed, in: zone, now: now) == nil { return translated }
        }
        return nil
    }

    // MARK: - Entries

    @inline(__always)
    private func withTable<Result: Sendable>(
        _ tuple: ConnectionTuple, _ zone: UInt16, _ body: (inout Table, Key) -> Result
    ) -> Result {
        let key = Key(tuple: tuple, zone: zone, code: tuple.hash(seed ^ UInt64(zone)))
        return shards[Int(key.code & 0xff)].table.withLock { body(&$0, key) }
    }

    /// The entry of a request or reply, if `accepts` agrees.
    @inline(__always)
    private func match(_ tuple: ConnectionTuple, _ zone: UInt16, accepts: (inout TrackerEntry, _ isReply: Bool) -> Bool)
        -> DatapathConnection?
    {
        func find(_ table: inout Table, _ key: Key) -> DatapathConnection? {
            guard let index = table.entries.index(forKey: key) else { return nil }
            let own = table.entries.keys[index]
            let isReply = own.tuple != tuple
            guard !isReply || table.entries.values[index].translated ?? own.tuple == tuple.reversed,
                accepts(&table.entries.values[index], isReply)
            else { return nil }
            return Self.connection(own, table.entries.values[index])
        }
        let (found, original) = withTable(tuple, zone) { table, key in
            let found = find(&table, key)
            return (found, found == nil && !table.originals.isEmpty ? table.originals[key] : nil)
        }
        return found ?? original.flatMap { withTable($0, zone, find) }
    }

    /// Replaces any entry with the tuple. Returns false if the table is full.
    private func insert(_ entry: TrackerEntry, _ tuple: ConnectionTuple, _ translated: ConnectionTuple, _ zone: UInt16)
        -> Bool
    {
        var entry = entry
        if translated != tuple { entry.translated = translated }
        let (old, hasRoom) = withTable(tuple, zone) { table, key in
            // The old key may have the other direction.
            let old = table.entries.index(forKey: key).map { table.entries.remove(at: $0) }.map(Self.connection)
            guard table.entries.count < max(64, limit / shards.count) else { return (old, false) }
            table.entries[key] = entry
            return (old, true)
        }
        if let old { removeTranslation(of: old) }
        if hasRoom, translated != tuple { withTable(translated, zone) { $0.originals[$1] = tuple } }
        return hasRoom
    }

    private func removeTranslation(of old: DatapathConnection) {
        guard old.translated != old.tuple else { return }
        withTable(old.translated, old.zone) { if $0.originals[$1] == old.tuple { $0.originals[$1] = nil } }
        // Another thread may have opened the same connection again meanwhile.
        guard withTable(old.tuple, old.zone, { $0.entries[$1]?.translated }) == old.translated else { return }
        withTable(old.translated, old.zone) { $0.originals[$1] = old.tuple }
    }

    package func find(_ tuple: ConnectionTuple, in zone: UInt16, now: UInt64) -> DatapathConnection? {
        match(tuple, zone) { entry, _ in entry.isAlive(now) }
    }

    package func sweep(_ scope: TrackerSweep, now: UInt64, _ body: (DatapathConnection) -> Void) {
        // An entry is visited once after it has become idle, so that it can be parked in time.
        let before = scope == .active ? lastSweep.exchange(now, ordering: .relaxed) : now
        let isCrowded = isCrowded
        for shard in shards {
            let (wanted, expired) = shard.table.withLock { table in
                var (wanted, expired): ([DatapathConnection], [(key: Key, value: TrackerEntry)]) = ([], [])
                for (key, entry) in table.entries {
                    if !entry.isAlive(now) || isCrowded && Self.connection(key, entry).isDispensable(now: now) {
                        expired.append((key, entry))
                    } else if scope == .all || entry.label.isClient && !entry.label.isDNS {
                        let connection = Self.connection(key, entry)
                        if scope == .all || !connection.isIdle(now: before) { wanted.append(connection) }
                    }
                }
                for (key, _) in expired { table.entries[key] = nil }
                table.entries.trim(above: Self.smallShard)
                table.originals.trim(above: Self.smallShard)
                return (wanted, expired)
            }
            expired.lazy.map(Self.connection).forEach(removeTranslation)
            wanted.forEach(body)
        }
    }

    @discardableResult
    package func add(_ connection: DatapathConnection, now: UInt64) -> Bool {
        let (tuple, translated, zone) = (connection.tuple, connection.translated, connection.zone)
        guard find(tuple, in: zone, now: now) == nil, find(translated.reversed, in: zone, now: now) == nil else {
            return false
        }
        let entry = TrackerEntry(
            label: connection.label, phase: connection.phase, used: max(1, connection.used),
            enders: connection.phase == .closed ? 3 : 0, isParked: true)
        return insert(entry, tuple, translated, zone)
    }

    package func park(_ connection: DatapathConnection, now: UInt64) {
        withTable(connection.tuple, connection.zone) { $0.entries[$1]?.isParked = true }
    }

    package func update(_ connection: DatapathConnection) {
        withTable(connection.tuple, connection.zone) { table, key in
            table.entries[key]?.phase = connection.phase
            if connection.label.isReservation { table.entries[key]?.label.peer = connection.label.peer }
        }
    }

    package func remove(_ connection: DatapathConnection) {
        withTable(connection.tuple, connection.zone) { $0.entries[$1] = nil }
        removeTranslation(of: connection)
    }

    package func retire() -> Bool {
        isRetired.store(true, ordering: .relaxed)
        return true
    }

    private static func connection(_ key: Key, _ entry: TrackerEntry) -> DatapathConnection {
        var connection = DatapathConnection(
            zone: key.zone, key.tuple, translated: entry.translated ?? key.tuple, entry.label, used: entry.used)
        (connection.phase, connection.timeoutSeconds) = (entry.phase, entry.timeoutSeconds)
        return connection
    }
}

extension FrameRewriter {
    /// Sets the addresses and ports of a TCP or UDP packet.
    package func setTuple(_ tuple: ConnectionTuple) {
        let value = FlowKey(tuple, from: .zero, to: .zero)
        var mask = FlowMask()
        mask.includeSource(prefix: tuple.family.width)
        mask.includeDestination(prefix: tuple.family.width)
        mask.include(.sourcePort)
        mask.include(.destinationPort)
        if tuple.family == .ipv4 { setIPv4(value, mask.bits) } else { setIPv6(value, mask.bits) }
        setPorts(value, mask.bits, ipProtocol: tuple.ipProtocol)
    }
}
