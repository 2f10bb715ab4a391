// SPDX-License-Identifier: Apache-2.0
import Wire

/// A connection as a table stores it, translated or not.
package protocol ConnectionRecord: Sendable {
    /// The device that tracks the connection.
    var zone: Tag { get }
    /// Tuple of the first packet.
    var original: ConnectionTuple { get }
    var life: ConnectionLife { get set }
    /// Time and host of its beginning.
    var stamp: RowStamp { get set }
    /// Entry of the replication log that last announced it; 0: none.
    var entry: UInt64 { get set }
    /// Whether its place is in use.
    var isTaken: Bool { get }
    /// Whether it has expired here, and only keeps its port from other connections.
    var isReserved: Bool { get }
    /// Place in ``ConnectionQuota`` that it is counted at.
    var owner: UInt32 { get }
    /// Hash of its tuples, the same on all hosts.
    var tuplesHash: UInt64 { get }
}

extension ConnectionRecord {
    /// Whether a row is a version of this connection, or of a later one on the same ports.
    func isFollowed(by stamp: RowStamp, used: UInt64) -> Bool {
        stamp == self.stamp || stamp > self.stamp && used >= life.used
    }
}

/// Result of noting a packet in a table of connections.
package enum NoteOutcome: Sendable, Equatable {
    case new
    /// The connection goes on. `isDue`: other hosts should be notified.
    case known(isDue: Bool)
    /// Another translated connection has one of the tuples.
    case conflict
    /// There is no room for the connection.
    case refused
}

/// The records of a ``ConnectionTable`` or a ``TranslationTable``, with their lifetimes, limits and checksums. A record keeps its
/// place for life. The tables add how records are found, and which of two contradicting ones stands.
package struct ConnectionRecords<Record: ConnectionRecord>: ~Copyable {
    typealias Slot = UnsafeMutablePointer<Record>

    var slab = Slab<Record>()
    var quota: ConnectionQuota
    package let limit: Int
    /// Place where the last round of expiry ended.
    private var cursor: Int32 = 0
    /// Place of the connection that was noted or merged last.
    var last: Int32 = -1
    /// Whether the connection that was merged last has yet to be announced.
    package var isLastDue = false
    /// Lifetimes in zones with settings of their own.
    package var lifetimesByZone: [Tag: ConnectionLifetimes] = [:]
    /// Number of connections refused because a limit was reached.
    package private(set) var refused: UInt64 = 0
    /// Makes stamps for connections that begin here.
    package var stamps = RowStamps()
    /// Sums of the connections that all hosts share.
    package internal(set) var digest = TableDigest()

    /// - Parameter standard: the default quotas.
    init(limit: Int, standard: ConnectionBounds) { (self.limit, quota) = (limit, ConnectionQuota(standard)) }

    @inline(__always)
    subscript(_ place: Int32) -> Slot { slab[place] }

    package var placeCount: Int { Int(slab.end) }

    package mutating func trim() { slab.trim() }

    // MARK: - Limits

    /// Counts a new connection beside `total` others. Returns its place in ``quota``; `nil` if a limit is reached.
    @inline(__always)
    mutating func admit(_ owner: ConnectionOwner?, total: Int) -> UInt32? {
        quota.take(owner, total: total, limit: limit) ?? refuse()
    }

    /// Counts a connection that can't be stored. Returns `nil`, as ``admit(_:total:)`` does for it.
    mutating func refuse() -> UInt32? {
        refused &+= 1
        return nil
    }

    /// Counts a connection that a datapath would have tracked.
    package mutating func countRefusal(of owner: ConnectionOwner) {
        refused &+= 1
        quota.refuse(owner)
    }

    /// See ``ConnectionQuota/excess(of:total:limit:entries:)``.
    package func excess(of owner: ConnectionOwner, total: Int, entries: ConnectionUsage) -> QuotaExcess? {
        quota.excess(of: owner, total: total, limit: limit, entries: entries)
    }

    package func usage(of owner: ConnectionOwner) -> ConnectionUsage { quota.usage(of: owner) }

    /// The quotas that operators have set, by tenant. Existing connections stay.
    package var bounds: [Tag: ConnectionBounds] {
        get { quota.bounds }
        set { quota.bounds = newValue }
    }

    package mutating func setCensus(_ counts: [Tag: Int]) { quota.census = counts }

    package func hasRow(at place: Int32, stamp: RowStamp) -> Bool {
        place < slab.end && slab[place].pointee.isTaken && slab[place].pointee.stamp == stamp
    }

    /// Visits the rows in `count` places, with their owners and those that only reserve a port. Returns the place to continue at.
    package func visitOwned(from place: Int32, looking count: Int32, _ body: (Int32, Record, ConnectionOwner?) -> Void)
        -> Int32?
    {
        let (places, next) = places(from: place, looking: count) { _ in true }
        for place in places { body(place, slab[place].pointee, quota.owner(at: slab[place].pointee.owner)) }
        return next
    }

    /// Number of connections, and of refused ones, by tenant.
    package var countsByTenant: (counts: [Tag: Int], refused: [Tag: UInt64]) { (quota.counts, quota.refused) }

    // MARK: - Lives

    /// Stores a connection that was admitted. Its place is ``last``.
    @inline(__always)
    mutating func insert(_ record: Record, now: UInt64) -> Slot {
        last = slab.take()
        let slot = slab[last]
        slot.initialize(to: record)
        if record.life.isShared { digest.add(record, now) }
        return slot
    }

    /// Gives a connection a new stamp at a SYN. Its client may have closed it and reconnected before any flow has
    /// reported the end, which must not end the new connection. Its state stays, in case the SYN is a late or forged one.
    mutating func renew(_ slot: Slot, for flags: UInt8, now: UInt64) -> Bool {
        guard slot.pointee.life.ipProtocol == IPProtocol.tcp, flags & 0x16 == ConnectionFlags.syn,
            now > slot.pointee.life.created
        else { return false }
        digest.remove(slot.pointee, now)
        (slot.pointee.life.created, slot.pointee.life.used, slot.pointee.life.isReportedByOtherHost) = (now, now, false)
        slot.pointee.stamp = stamps.next(after: slot.pointee.stamp, now: now)
        digest.add(slot.pointee, now)
        return true
    }

    /// Notes a packet of a known connection. Returns whether other hosts should be notified.
    mutating func keepAlive(_ slot: Slot, _ flags: UInt8, isReturn: Bool, now: UInt64) -> Bool {
        var life = slot.pointee.life
        if life.isRevived(by: flags, isReturn: isReturn, now: now) {
            digest.remove(slot.pointee, now)
            slot.pointee.life = life.revived(now: now)
            slot.pointee.stamp = stamps.next(after: slot.pointee.stamp, isBeginning: false, now: now)
            digest.add(slot.pointee, now)
            return true
        }
        life.note(flags, isReturn: isReturn, now: now)
        let isTurn = life.milestones != slot.pointee.life.milestones
        let interval = lifetimes(in: slot.pointee.zone).notificationInterval(of: life)
        let isDue = isTurn || life.lastNotified == 0 || now >= life.lastNotified &+ interval
        if isDue { life.lastNotified = now }
        if isTurn { digest.remove(slot.pointee, now) }
        slot.pointee.life = life
        if isTurn { digest.add(slot.pointee, now) }
        return isDue
    }

    @inline(__always)
    package func lifetimes(in zone: Tag) -> ConnectionLifetimes {
        (lifetimesByZone.isEmpty ? nil : lifetimesByZone[zone]) ?? ConnectionLifetimes()
    }

    /// Expiry time on this host.
    @inline(__always)
    package func expiry(_ record: Record) -> UInt64 { lifetimes(in: record.zone).expiry(of: record.life) }

    /// Expiry time on the host that keeps the connection alive. Other hosts hold it a quarter longer.
    package func end(_ record: Record) -> UInt64 { lifetimes(in: record.zone).end(of: record.life) }

    /// Places of the expired connections among the next `count`. Each call continues where the last one ended.
    mutating func expired(now: UInt64, looking count: Int) -> [Int32] {
        var places: [Int32] = []
        digest.advance(to: now)
        for _ in 0..<min(count, Int(slab.end)) {
            if cursor >= slab.end { cursor = 0 }
            let slot = slab[cursor]
            if slot.pointee.isTaken {
                let (life, lifetimes) = (slot.pointee.life, lifetimes(in: slot.pointee.zone))
                let isFading = now >= lifetimes.firstExpiry(of: life)
                if isFading != life.isFading, !slot.pointee.isReserved { digest.toggleFading(&slot.pointee, now) }
                if isFading, now >= lifetimes.expiry(of: life) { places.append(cursor) }
            }
            cursor += 1
        }
        return places
    }

    /// Places of the connections that `isMeant` among `count` places, and the place to continue at; `nil` at the end.
    func places(from place: Int32, looking count: Int32, where isMeant: (Record) -> Bool) -> ([Int32], next: Int32?) {
        let start = min(place, slab.end)
        let end = start + min(count, slab.end - start)
        let found = (start..<end).filter { slab[$0].pointee.isTaken && isMeant(slab[$0].pointee) }
        return (found, end < slab.end ? end : nil)
    }

    // MARK: - Replication

    /// Announces the connection that was noted last. `append` adds it to the replication log, and returns the entry.
    @inline(__always)
    package mutating func announceLast(_ append: (_ place: Int32, _ isShared: Bool) -> UInt64) {
        let slot = slab[last]
        slot.pointee.life.replicatedUse = slot.pointee.life.used
        slot.pointee.entry = append(last, slot.pointee.life.isShared)
    }

    /// Announces the unanswered connections in `count` places. Returns the place to continue at.
    package mutating func announceUnanswered(from place: Int32, looking count: Int32, _ append: (Int32) -> UInt64?)
        -> Int32?
    {
        let (places, next) = places(from: place, looking: count) {
            !$0.life.isShared && !$0.isReserved
        }
        for place in places {
            guard let entry = append(place) else { return nil }
            slab[place].pointee.entry = entry
        }
        return next
    }

    /// The connection at a place, if `entry` is still the one that last announced it.
    package func record(at place: Int32, entry: UInt64) -> Record? {
        guard place >= 0, place < slab.end else { return nil }
        let record = slab[place].pointee
        return record.isTaken && record.entry == entry ? record : nil
    }

    /// Visits the connections in `count` places. Returns the place to continue at; `nil` at the end.
    @discardableResult
    package func visit(from place: Int32 = 0, looking count: Int32 = .max, _ body: (Record) -> Void) -> Int32? {
        let start = max(0, min(place, slab.end))
        let end = start + min(count, slab.end - start)
        for place in start..<end where slab[place].pointee.isTaken && !slab[place].pointee.isReserved {
            body(slab[place].pointee)
        }
        return end < slab.end ? end : nil
    }
}
