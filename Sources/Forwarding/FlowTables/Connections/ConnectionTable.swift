// SPDX-License-Identifier: Apache-2.0
import Wire

/// Connections by zone and tuple. A value with one owner, which passes in the time.
///
/// Records have a fixed size and are found by an index of hashes, so a new connection allocates nothing. The hashes are keyed with
/// a secret: nobody can choose addresses that collide.
package struct ConnectionTable: ~Copyable {
    /// A connection in one zone.
    package struct Record: ConnectionRecord {
        package var zone: Tag
        /// Tuple of the first packet.
        package var tuple: ConnectionTuple
        package var life: ConnectionLife
        package var stamp: RowStamp
        package var entry: UInt64 = 0
        /// Place in ``ConnectionQuota`` that it is counted at.
        package var owner: UInt32
        /// Whether ``ConnectionTable/pairs`` counts it, so that later fragments between the two addresses are let through.
        var countsForPair = false
        package var isTaken = true

        package var original: ConnectionTuple { tuple }
        package var isReserved: Bool { false }
        package var tuplesHash: UInt64 { tuple.directedHash(1) }
    }

    package var records: ConnectionRecords<Record>
    /// Places of connections by the hash of tuple and zone.
    private var index = HashIndex()
    /// Number of connections between two addresses, by the hash of the tuple without ports and the zone.
    private var pairs = HashIndex()
    private let seed: UInt64

    /// An empty table.
    ///
    /// - Parameter seed: a secret of this process.
    package init(seed: UInt64, limit: Int, standard: ConnectionBounds = .none) {
        self.seed = seed
        records = ConnectionRecords(limit: limit, standard: standard)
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
        guard let slot = slot(hash(tuple, zone), tuple, zone), now < records.expiry(slot.pointee),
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

    /// Notes a packet: begins its connection, or keeps it alive.
    ///
    /// - Parameters:
    ///   - flags: TCP flags of the packet, or of all packets since the last call.
    ///   - owner: port and tenant that a new connection is counted to.
    @discardableResult
    package mutating func note(
        _ tuple: ConnectionTuple, zone: Tag, flags: UInt16 = 0, owner: ConnectionOwner? = nil, now: UInt64
    ) -> NoteOutcome {
        let flags = UInt8(truncatingIfNeeded: flags)
        let hash = hash(tuple, zone)
        // Without a SYN, the connection may be older than this host's knowledge: its stamp gets the lower rank.
        let isBeginning = tuple.ipProtocol != IPProtocol.tcp || flags & 0x12 == 0x02
        if let slot = slot(hash, tuple, zone) {
            records.last = Int32(truncatingIfNeeded: index[hash] ?? 0)
            if now >= records.expiry(slot.pointee) || slot.pointee.life.isOver(for: flags) {
                records.digest.remove(slot.pointee, now)
                slot.pointee.tuple = tuple
                slot.pointee.life = ConnectionLife(tuple, flags, now)
                slot.pointee.stamp = records.stamps.next(after: slot.pointee.stamp, isBeginning: isBeginning, now: now)
                records.digest.add(slot.pointee, now)
                countPair(slot)
                return .new
            }
            if slot.pointee.tuple == tuple, records.renew(slot, for: flags, now: now) { return .new }
            let wasBlocked = slot.pointee.life.isMarkedBlocked
            let isDue = records.keepAlive(slot, flags, isReturn: slot.pointee.tuple != tuple, now: now)
            let isUnblocked = wasBlocked && !slot.pointee.life.isMarkedBlocked
            if isUnblocked { countPair(slot) }
            return isUnblocked ? .new : .known(isDue: isDue)
        }
        guard let place = admit(owner, hash) else { return .refused }
        insert(
            Record(
                zone: zone, tuple: tuple, life: ConnectionLife(tuple, flags, now),
                stamp: records.stamps.next(isBeginning: isBeginning, now: now), owner: place), hash, now)
        return .new
    }

    /// Counts a new connection. It is refused if another one has the same hash.
    @inline(__always)
    private mutating func admit(_ owner: ConnectionOwner?, _ hash: UInt64) -> UInt32? {
        index[hash] == nil ? records.admit(owner, total: index.count) : records.refuse()
    }

    private mutating func insert(_ record: Record, _ hash: UInt64, _ now: UInt64) {
        let slot = records.insert(record, now: now)
        index[hash] = UInt64(records.last)
        countPair(slot)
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
        let life = ConnectionLife(tuple, milestones: milestones, used: used)
        records.stamps.follow(stamp.milliseconds, now: now)
        // Rows of expired connections must not bring them back. But they end an older version, as when a journal is replayed.
        guard
            records.lifetimes(in: zone).isKnown(life, age: age)
                || slot(hash, tuple, zone).map({
                    $0.pointee.isFollowed(by: stamp, used: used) && $0.pointee.tuple == tuple
                }) == true
        else { return .known }
        if let slot = slot(hash, tuple, zone) {
            records.last = Int32(truncatingIfNeeded: index[hash] ?? 0)
            let isOver = now >= records.expiry(slot.pointee)
            if stamp == slot.pointee.stamp, slot.pointee.tuple == tuple {
                let wasBlocked = slot.pointee.life.isBlocked
                records.digest.remove(slot.pointee, now)
                records.isLastDue = slot.pointee.life.merge(milestones, used: used)
                records.digest.add(slot.pointee, now)
                countPair(slot)
                // A row that leaves the connection expired is no news. Many hosts may send one, and a packet waits only a few times.
                let isBack = isOver && now < records.expiry(slot.pointee)
                return isBack || wasBlocked != slot.pointee.life.isBlocked ? .news : .known
            }
            // Both machines sent datagrams, which both security groups dropped on different hosts. Each datagram is the answer to
            // the other.
            let isLater = slot.pointee.life.givesWay(to: life, stamp, from: slot.pointee.stamp) == true
            if slot.pointee.life.isBlocked, slot.pointee.tuple != tuple, !life.isAnswered || !isLater {
                slot.pointee.life.isAnswered = true
                slot.pointee.life.lastNotified = 0
                records.digest.add(slot.pointee, now)
                countPair(slot)
                return .news
            }
            // Two hosts with the same number may begin connections at the same time: compare hashes, so that all hosts choose the
            // same.
            guard
                slot.pointee.life.givesWay(to: life, stamp, from: slot.pointee.stamp)
                    ?? (tuple.directedHash(1) >= slot.pointee.tuple.directedHash(1))
            else { return .known }
            records.digest.remove(slot.pointee, now)
            let isNews = isOver || slot.pointee.tuple != tuple || tuple.ipProtocol == IPProtocol.tcp
            if slot.pointee.tuple == tuple {
                records.isLastDue = slot.pointee.life.replace(by: life)
            } else {
                slot.pointee.life = life
            }
            slot.pointee.tuple = tuple
            slot.pointee.stamp = stamp
            slot.pointee.entry = 0
            records.digest.add(slot.pointee, now)
            countPair(slot)
            return isNews ? .news : .known
        }
        guard let place = admit(nil, hash) else { return .refused }
        insert(Record(zone: zone, tuple: tuple, life: life, stamp: stamp, owner: place), hash, now)
        return .news
    }

    /// Removes expired connections among the next `count` places. Returns their tags.
    package mutating func expire(now: UInt64, looking count: Int) -> [Tag] {
        var gone: [Tag] = []
        for place in records.expired(now: now, looking: count) { remove(place, now, &gone) }
        return gone
    }

    /// Removes the connections of machines that are gone, among `count` places. Adds their tags.
    ///
    /// - Returns: the place to continue at; `nil` at the end.
    package mutating func end(
        _ endings: EndingSet, from place: Int32, looking count: Int32, now: UInt64, _ gone: inout [Tag]
    ) -> Int32? {
        let (places, next) = records.places(from: place, looking: count) {
            endings.ends($0.tuple, in: $0.zone)
        }
        for place in places { remove(place, now, &gone) }
        return next
    }

    /// Adds the tags of the connection.
    package mutating func remove(_ place: Int32, _ now: UInt64, _ gone: inout [Tag]) {
        let record = records[place]
        let (tuple, zone) = (record.pointee.tuple, record.pointee.zone)
        gone.append(.connection(tuple, zone: zone))
        index[hash(tuple, zone)] = nil
        if record.pointee.countsForPair, pairs.add(-1, to: hash(tuple.pair, zone)) == 0 {
            gone.append(.connection(tuple.pair, zone: zone))
        }
        records.digest.remove(record.pointee, now)
        record.pointee.isTaken = false
        record.pointee.countsForPair = false
        records.quota.give(back: record.pointee.owner)
        records.slab.give(back: place)
    }
}
