// SPDX-License-Identifier: Apache-2.0
import Wire

/// Connections by zone and tuple. A value with one owner, which passes in the time.
///
/// Records have a fixed size and are found by an index of hashes, so a new connection allocates nothing. The hashes are keyed with
/// a secret: nobody can choose addresses that collide.
package struct ConnectionTable: ~Copyable {
    /// A connection in one zone.
    package struct Record: Sendable {
        /// The device that tracks the connection.
        package var zone: Tag
        /// Tuple of the first packet.
        package var tuple: ConnectionTuple
        package var life: ConnectionLife
        /// Time and host of its beginning.
        package var stamp: RowStamp
        /// Entry of the replication log that last announced it; 0: none.
        var entry: UInt64 = 0
        /// Place in ``ConnectionQuota`` that it is counted at.
        var owner: UInt32
        /// Whether ``ConnectionTable/pairs`` counts it, so that later fragments between the two addresses are let through.
        var countsForPair = false
        var isTaken: Bool
    }

    private var records = Slab<Record>()
    /// Places of connections by the hash of tuple and zone.
    private var index: HashIndex
    /// Number of connections between two addresses, by the hash of the tuple without ports and the zone.
    private var pairs: HashIndex
    private let seed: UInt64
    package var lifetimes = ConnectionLifetimes()
    /// Lifetimes in zones with settings of their own.
    package var lifetimesByZone: [Tag: ConnectionLifetimes] = [:]
    private var quota = ConnectionQuota(ConnectionBounds(perPort: .max, perTenant: .max))
    /// Maximum number of connections.
    package let limit: Int
    /// Number of connections refused because a limit was reached.
    package private(set) var refused: UInt64 = 0
    /// Place where the last round of expiry ended.
    private var cursor: Int32 = 0
    /// Makes stamps for connections that begin here.
    package var stamps = RowStamps()
    /// Sums of the connections that all hosts share.
    package private(set) var digest = TableDigest()
    /// Place of the connection that was noted or merged last.
    package private(set) var last: Int32 = -1

    /// An empty table.
    ///
    /// - Parameter seed: a secret of this process.
    package init(seed: UInt64, limit: Int) {
        self.seed = seed
        self.limit = limit
        index = HashIndex()
        pairs = HashIndex()
    }

    package var count: Int { index.count }

    @inline(__always)
    private func hash(_ tuple: ConnectionTuple, _ zone: Tag) -> UInt64 {
        // The low 24 bits, which choose the place in the index, depend on the tuple alone. A packet looks up its connection in
        // several zones, and finds them side by side.
        let tuple = tuple.hash(seed)
        return tuple & 0xff_ffff | mix(tuple, zone.bits ^ seed) & ~0xff_ffff
    }

    /// The connection with this hash, if tuple and zone match.
    @inline(__always)
    private func slot(_ hash: UInt64, _ tuple: ConnectionTuple, _ zone: Tag) -> UnsafeMutablePointer<Record>? {
        guard let found = index[hash] else { return nil }
        let record = records[Int32(truncatingIfNeeded: found)]
        guard record.pointee.zone == zone,
            record.pointee.tuple == tuple || record.pointee.tuple == tuple.reversed
        else { return nil }
        return record
    }

    /// The connection that a packet belongs to, unless it has expired or the packet begins another one.
    ///
    /// The method is `mutating` only to use the table in place instead of a copy.
    ///
    /// - Parameter flags: TCP flags of the packet.
    package mutating func find(_ tuple: ConnectionTuple, zone: Tag, flags: UInt16 = 0, now: UInt64) -> ConnectionMatch?
    {
        guard let slot = slot(hash(tuple, zone), tuple, zone), now < expiry(zone, slot.pointee.life),
            !slot.pointee.life.isOver(for: UInt8(truncatingIfNeeded: flags))
        else { return nil }
        let isReturn = slot.pointee.tuple != tuple
        let isBlocked = slot.pointee.life.isBlocked
        if isBlocked, !isReturn { return nil }
        return ConnectionMatch(isReturn: isReturn, isBlocked: isBlocked)
    }

    /// Whether two addresses have a connection of a protocol, in either direction.
    ///
    /// - Parameter pair: a tuple without ports.
    package mutating func hasConnections(_ pair: ConnectionTuple, zone: Tag) -> Bool { pairs[hash(pair, zone)] != nil }

    package func record(_ tuple: ConnectionTuple, zone: Tag) -> Record? {
        slot(hash(tuple, zone), tuple, zone)?.pointee
    }

    /// Result of noting a packet.
    package enum Outcome: Sendable, Equatable {
        case new
        /// The connection goes on. `isDue`: other hosts should be notified.
        case known(isDue: Bool)
        /// There is no room for the connection, or it may not begin.
        case refused
    }

    /// Notes a packet: begins its connection, or keeps it alive.
    ///
    /// - Parameters:
    ///   - flags: TCP flags of the packet, or of all packets since the last call.
    ///   - owner: port and tenant that a new connection is counted to.
    @discardableResult
    package mutating func note(
        _ tuple: ConnectionTuple, zone: Tag, flags: UInt16 = 0, mayBegin: Bool = true, owner: ConnectionOwner? = nil,
        now: UInt64
    ) -> Outcome {
        let flags = UInt8(truncatingIfNeeded: flags)
        let hash = hash(tuple, zone)
        // Without a SYN, the connection may be older than this host's knowledge: its stamp gets the lower rank.
        let isBeginning = tuple.ipProtocol != IPProtocol.tcp || flags & 0x12 == 0x02
        if let slot = slot(hash, tuple, zone) {
            last = Int32(truncatingIfNeeded: index[hash] ?? 0)
            if now >= expiry(zone, slot.pointee.life) || slot.pointee.life.isOver(for: flags) {
                guard mayBegin else { return .refused }
                digest.remove(slot.pointee, now)
                slot.pointee.tuple = tuple
                slot.pointee.life = ConnectionLife(tuple.ipProtocol, flags, now)
                slot.pointee.stamp = stamps.next(after: slot.pointee.stamp, isBeginning: isBeginning, now: now)
                digest.add(slot.pointee, now)
                countPair(slot)
                return .new
            }
            let isReturn = slot.pointee.tuple != tuple
            if slot.pointee.life.isRevived(by: flags, isReturn: isReturn, now: now) {
                digest.remove(slot.pointee, now)
                slot.pointee.life = slot.pointee.life.revived(now: now)
                slot.pointee.stamp = stamps.next(after: slot.pointee.stamp, isBeginning: false, now: now)
                digest.add(slot.pointee, now)
                return .known(isDue: true)
            }
            let before = slot.pointee.life.milestones
            var life = slot.pointee.life
            life.note(flags, isReturn: isReturn, now: now)
            let isTurn = life.milestones != before
            if isTurn { digest.remove(slot.pointee, now) }
            let isDue = isTurn || life.lastNotified == 0 || now >= life.lastNotified &+ notificationInterval(zone, life)
            if isDue { life.lastNotified = now }
            let isUnblocked = slot.pointee.life.isMarkedBlocked && !life.isMarkedBlocked
            slot.pointee.life = life
            if isTurn { digest.add(slot.pointee, now) }
            if isUnblocked { countPair(slot) }
            return isUnblocked ? .new : .known(isDue: isDue)
        }
        guard mayBegin else { return .refused }
        guard index[hash] == nil, let place = quota.take(owner, total: index.count, limit: limit) else {
            refused &+= 1
            return .refused
        }
        insert(
            Record(
                zone: zone, tuple: tuple, life: ConnectionLife(tuple.ipProtocol, flags, now),
                stamp: stamps.next(isBeginning: isBeginning, now: now), owner: place, isTaken: true), hash, now)
        return .new
    }

    private mutating func insert(_ record: Record, _ hash: UInt64, _ now: UInt64) {
        last = records.take()
        records[last].initialize(to: record)
        index[hash] = UInt64(last)
        countPair(records[last])
        if record.life.isShared { digest.add(record, now) }
    }

    /// Counts a connection for its pair of addresses, unless none of its packets was let through.
    private mutating func countPair(_ slot: UnsafeMutablePointer<Record>) {
        let counts = !slot.pointee.life.isBlocked
        guard counts != slot.pointee.countsForPair else { return }
        slot.pointee.countsForPair = counts
        pairs.add(counts ? 1 : -1, to: hash(slot.pointee.tuple.pair, slot.pointee.zone))
    }

    /// Result of merging a row of another host.
    package enum Merged: Sendable, Equatable {
        /// Decisions that were made without the row have to be made again.
        case news
        /// The row adds nothing that matters to decisions.
        case known
        /// There is no room for the connection.
        case refused
    }

    /// Merges a row of another host. Rows may come in any order and repeatedly: the result is the same on all hosts.
    ///
    /// - Parameter age: time since the connection was used, nanoseconds.
    package mutating func merge(
        _ tuple: ConnectionTuple, zone: Tag, stamp: RowStamp, milestones: UInt8, age: UInt64, now: UInt64
    ) -> Merged {
        let hash = hash(tuple, zone)
        let used = now > age ? now - age : 0
        let life = ConnectionLife(tuple.ipProtocol, milestones: milestones, used: used)
        stamps.follow(stamp.milliseconds, now: now)
        if let slot = slot(hash, tuple, zone) {
            last = Int32(truncatingIfNeeded: index[hash] ?? 0)
            let isOver = now >= expiry(zone, slot.pointee.life)
            // Rows of expired connections must not bring them back.
            guard isKnown(zone, life, age) else { return .known }
            if stamp == slot.pointee.stamp, slot.pointee.tuple == tuple {
                let wasBlocked = slot.pointee.life.isBlocked
                digest.remove(slot.pointee, now)
                slot.pointee.life.merge(milestones, used: used)
                digest.add(slot.pointee, now)
                countPair(slot)
                return isOver || wasBlocked != slot.pointee.life.isBlocked ? .news : .known
            }
            // Both machines sent datagrams, which both security groups dropped on different hosts. Each datagram is the answer to
            // the other.
            let isLater = slot.pointee.life.givesWay(to: life, stamp, from: slot.pointee.stamp) == true
            if slot.pointee.life.isBlocked, slot.pointee.tuple != tuple, !life.isAnswered || !isLater {
                slot.pointee.life.isAnswered = true
                slot.pointee.life.lastNotified = 0
                digest.add(slot.pointee, now)
                countPair(slot)
                return .news
            }
            // Two hosts with the same number may begin connections at the same time: compare hashes, so that all hosts choose the
            // same.
            guard
                slot.pointee.life.givesWay(to: life, stamp, from: slot.pointee.stamp)
                    ?? (tuple.directedHash(1) >= slot.pointee.tuple.directedHash(1))
            else { return .known }
            digest.remove(slot.pointee, now)
            let isNews = isOver || slot.pointee.tuple != tuple
            slot.pointee.tuple = tuple
            slot.pointee.life = life
            slot.pointee.stamp = stamp
            slot.pointee.entry = 0
            digest.add(slot.pointee, now)
            countPair(slot)
            return isNews ? .news : .known
        }
        guard isKnown(zone, life, age) else { return .known }
        guard index[hash] == nil, let place = quota.take(nil, total: index.count, limit: limit) else {
            refused &+= 1
            return .refused
        }
        insert(Record(zone: zone, tuple: tuple, life: life, stamp: stamp, owner: place, isTaken: true), hash, now)
        return .news
    }

    /// Whether all hosts should know the connection that was noted last. `mutating` only to use the table in place.
    package mutating func isLastShared() -> Bool { records[last].pointee.life.isShared }

    /// Visits `count` places, beginning at `place`. Returns the place to continue at; `nil` at the end.
    package func records(from place: Int32, looking count: Int32, _ body: (Record) -> Void) -> Int32? {
        var place = max(0, min(place, records.end))
        let end = records.end - place > count ? place + count : records.end
        while place < end {
            if records[place].pointee.isTaken { body(records[place].pointee) }
            place += 1
        }
        return end < records.end ? end : nil
    }

    /// Sets the entry of the replication log that announced a connection.
    package mutating func setEntry(_ entry: UInt64, of place: Int32) { records[place].pointee.entry = entry }

    /// The connection at a place, if `entry` is still the one that last announced it.
    package func record(at place: Int32, entry: UInt64) -> Record? {
        guard place >= 0, place < records.end, records[place].pointee.isTaken, records[place].pointee.entry == entry
        else { return nil }
        return records[place].pointee
    }

    @inline(__always)
    private func notificationInterval(_ zone: Tag, _ life: ConnectionLife) -> UInt64 {
        (lifetimesByZone.isEmpty ? lifetimes : lifetimesByZone[zone] ?? lifetimes).notificationInterval(of: life)
    }

    @inline(__always)
    private func expiry(_ zone: Tag, _ life: ConnectionLife) -> UInt64 {
        lifetimesByZone.isEmpty
            ? lifetimes.expiry(of: life) : (lifetimesByZone[zone] ?? lifetimes).expiry(of: life)
    }

    private func isKnown(_ zone: Tag, _ life: ConnectionLife, _ age: UInt64) -> Bool {
        (lifetimesByZone[zone] ?? lifetimes).isKnown(life, age: age)
    }

    /// Expiry time on the host that keeps the connection alive. Other hosts hold it a quarter longer.
    package func end(_ record: Record) -> UInt64 { (lifetimesByZone[record.zone] ?? lifetimes).end(of: record.life) }

    /// Expiry time on this host.
    package func expiry(_ record: Record) -> UInt64 { expiry(record.zone, record.life) }

    /// Sets the limits for ports and tenants. Existing connections stay.
    package mutating func setBounds(_ standard: ConnectionBounds, byTenant: [Tag: ConnectionBounds]) {
        quota.standard = standard
        quota.bounds = byTenant
    }

    /// Number of connections, and of refused ones, by tenant.
    package var countsByTenant: (counts: [Tag: Int], refused: [Tag: UInt64]) { (quota.counts, quota.refused) }

    /// Removes expired connections among the next `count` places. Returns their tags.
    package mutating func expire(now: UInt64, looking count: Int) -> [Tag] {
        var gone: [Tag] = []
        for _ in 0..<min(count, Int(records.end)) {
            if cursor >= records.end { cursor = 0 }
            let record = records[cursor]
            if record.pointee.isTaken, now >= expiry(record.pointee.zone, record.pointee.life) {
                let (tuple, zone) = (record.pointee.tuple, record.pointee.zone)
                gone.append(.connection(tuple, zone: zone))
                index[hash(tuple, zone)] = nil
                if record.pointee.countsForPair, pairs.add(-1, to: hash(tuple.pair, zone)) == 0 {
                    gone.append(.connection(tuple.pair, zone: zone))
                }
                digest.remove(record.pointee, now)
                record.pointee.isTaken = false
                record.pointee.countsForPair = false
                quota.give(back: record.pointee.owner)
                records.give(back: cursor)
            }
            cursor += 1
        }
        return gone
    }

    /// Visits all connections, in no order.
    package func forEach(_ body: (Record) -> Void) {
        for place in 0..<records.end where records[place].pointee.isTaken { body(records[place].pointee) }
    }
}
