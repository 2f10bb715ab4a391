// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// A translated connection, found by a packet.
public struct TranslationMatch: Sendable, Hashable {
    /// Direction of a packet.
    public enum Side: UInt8, Sendable {
        /// From the client, like the first packet.
        case original
        /// Back to the client.
        case reply
    }
    /// Tuple of the client's packets as they reach the router.
    public var original: ConnectionTuple
    /// Tuple of answers as they reach the router.
    public var reply: ConnectionTuple
    /// Direction of the packet that found it.
    public var side: Side
    /// Whether a side has sent FIN or RST. A SYN then begins another connection.
    public var isEnding: Bool

    public init(
        original: ConnectionTuple, reply: ConnectionTuple, side: Side, isEnding: Bool = false
    ) {
        self.original = original
        self.reply = reply
        self.side = side
        self.isEnding = isEnding
    }
}

/// Translated connections of routers, by the tuples that packets have as they reach the router from either side. A value with one
/// owner, which passes in the time.
///
/// A tuple belongs to one connection of its zone at most. So an external port is free toward a remote end if no connection has it
/// there, and can serve many remote ends.
public struct TranslationTable: ~Copyable {
    /// One translated connection.
    public struct Record: Sendable {
        public var zone: Tag
        /// Tuple of the client's packets as they reach the router.
        public var original: ConnectionTuple
        /// Tuple of answers as they reach the router.
        public var reply: ConnectionTuple
        public var life: ConnectionLife
        /// Time and host of its beginning.
        public var stamp: RowStamp
        /// Entry of the replication log that last announced it; 0: none.
        var entry: UInt64 = 0
        /// Place in ``ConnectionQuota`` that it is counted at.
        var owner: UInt32
        /// Index in ``TranslationPorts/pools`` of its external port; -1: the source isn't translated.
        var pool: Int32
        /// Whether it has expired here. The record then only reserves its port, until the connection has expired on all hosts.
        var isReserved = false
        var isTaken = true
    }

    /// Result of noting a packet.
    public enum Outcome: Sendable, Equatable {
        case new
        /// The connection goes on. `isDue`: other hosts should be notified.
        case known(isDue: Bool)
        /// Another connection has one of the tuples.
        case conflict
        case full
    }

    private var records = Slab<Record>()
    private var redirected = RedirectedCounts()
    private var index: HashIndex
    var mappings = SourceMappings()
    let seed: UInt64
    /// Ports that this host may translate sources to.
    package var ports = TranslationPorts()
    public var lifetimes = ConnectionLifetimes()
    /// Lifetimes in zones with settings of their own.
    public var lifetimesByZone: [Tag: ConnectionLifetimes] = [:]
    private var quota = ConnectionQuota(ConnectionBounds(perPort: .max, perTenant: .max))
    /// Maximum of ``count`` and ``reserved`` together.
    public let limit: Int
    /// Number of connections that haven't expired.
    public private(set) var count = 0
    /// Number of expired connections that still reserve their ports.
    public private(set) var reserved = 0
    /// Number of connections refused because a limit was reached.
    public private(set) var refused: UInt64 = 0
    private var cursor: Int32 = 0
    /// Makes stamps for connections that begin here.
    public var stamps = RowStamps()
    /// Sums of the connections that all hosts share.
    package private(set) var digest = TableDigest()
    /// Place of the connection that was noted or merged last.
    public private(set) var last: Int32 = -1

    /// An empty table.
    ///
    /// - Parameter seed: a secret of this process.
    public init(seed: UInt64, limit: Int) {
        self.seed = seed
        self.limit = limit
        index = HashIndex()
    }

    @inline(__always)
    func hash(_ tuple: ConnectionTuple, _ zone: Tag) -> UInt64 {
        mix(tuple.directedHash(seed), zone.bits ^ seed)
    }

    @inline(__always)
    func slot(_ hash: UInt64) -> UnsafeMutablePointer<Record>? {
        index[hash].map { records[Int32(truncatingIfNeeded: $0)] }
    }

    /// The connection that a packet belongs to, unless it has expired. The method is `mutating` only to use the table in place
    /// instead of a copy.
    public mutating func find(_ tuple: ConnectionTuple, zone: Tag, now: UInt64) -> TranslationMatch? {
        guard let slot = slot(hash(tuple, zone)), slot.pointee.zone == zone, !isOver(slot, now) else { return nil }
        let side: TranslationMatch.Side
        if tuple == slot.pointee.original {
            side = .original
        } else if tuple == slot.pointee.reply {
            side = .reply
        } else {
            return nil
        }
        return TranslationMatch(
            original: slot.pointee.original, reply: slot.pointee.reply, side: side,
            isEnding: slot.pointee.life.isOver(for: 0x02))
    }

    /// The record of a connection, found by either of its tuples.
    public func record(_ tuple: ConnectionTuple, zone: Tag) -> Record? {
        guard let slot = slot(hash(tuple, zone)), slot.pointee.zone == zone,
            slot.pointee.original == tuple || slot.pointee.reply == tuple
        else { return nil }
        return slot.pointee
    }

    /// The external address and port of a source, if it has a translated connection.
    func mapping(of tuple: ConnectionTuple, zone: Tag) -> (address: IPAddress, port: UInt16)? {
        guard let place = mappings.place(of: tuple, zone: zone) else { return nil }
        let record = records[place].pointee
        guard record.isTaken, record.zone == zone, record.original.source == tuple.source,
            record.original.sourcePort == tuple.sourcePort, record.original.ipProtocol == tuple.ipProtocol
        else { return nil }
        return (record.reply.destination, record.reply.destinationPort)
    }

    /// Whether no connection has this tuple for its answers.
    public mutating func isFree(_ reply: ConnectionTuple, zone: Tag) -> Bool { index[hash(reply, zone)] == nil }

    /// Notes a packet: begins its connection, or keeps it alive.
    ///
    /// - Parameters:
    ///   - isReturn: whether the packet goes to the client.
    ///   - flags: TCP flags of the packet, or of all packets since the last call.
    ///   - owner: port and tenant that a new connection is counted to.
    public mutating func note(
        _ original: ConnectionTuple, _ reply: ConnectionTuple, zone: Tag, isReturn: Bool, flags: UInt16 = 0,
        owner: ConnectionOwner? = nil, now: UInt64
    ) -> Outcome {
        let flags = UInt8(truncatingIfNeeded: flags)
        let (first, second) = (hash(original, zone), hash(reply, zone))
        var before = RowStamp.none
        if let slot = slot(first) {
            guard slot.pointee.zone == zone else { return .conflict }
            let isOver = isOver(slot, now)
            if slot.pointee.original == original, slot.pointee.reply == reply {
                last = Int32(truncatingIfNeeded: index[first] ?? 0)
                if isOver || slot.pointee.life.isOver(for: flags) {
                    guard bringBack(slot, owner, now) else { return .full }
                    slot.pointee.life = ConnectionLife(original.ipProtocol, flags, now)
                    slot.pointee.stamp = stamps.next(after: slot.pointee.stamp, now: now)
                    digest.add(slot.pointee, now)
                    return .new
                }
                if slot.pointee.pool >= 0 { mappings.keep(last, slot.pointee) }
                return .known(isDue: go(on: slot, flags, isReturn, now))
            }
            // A connection that a changed rule translates differently begins again. A live connection of others stays.
            guard slot.pointee.original == original || isOver else { return .conflict }
            before = slot.pointee.stamp
            displace(Int32(truncatingIfNeeded: index[first] ?? 0), by: second, now)
        }
        if let slot = slot(second) {
            guard isOver(slot, now) else { return .conflict }
            before = max(before, slot.pointee.stamp)
            remove(Int32(truncatingIfNeeded: index[second] ?? 0), now)
        }
        guard let place = quota.take(owner, total: count + reserved, limit: limit) else {
            refused &+= 1
            return .full
        }
        insert(
            Record(
                zone: zone, original: original, reply: reply, life: ConnectionLife(original.ipProtocol, flags, now),
                stamp: stamps.next(after: before, now: now), owner: place, pool: -1), first, second, now)
        return .new
    }

    private mutating func insert(_ record: Record, _ first: UInt64, _ second: UInt64, _ now: UInt64) {
        last = records.take()
        let slot = records[last]
        slot.initialize(to: record)
        let isOther =
            record.reply.destination != record.original.source
            || record.reply.destinationPort != record.original.sourcePort
        if isOther {
            slot.pointee.pool = ports.use(
                record.zone, record.reply.destination, record.reply.destinationPort, now: now)
            mappings.add(last, record)
        }
        index[first] = UInt64(last)
        index[second] = UInt64(last)
        count += 1
        redirected.change(record, by: 1)
        if record.life.isShared { digest.add(record, now) }
    }

    /// Number of connections redirected to a port of a machine.
    public func connections(to address: IPAddress, port: UInt16, ipProtocol: UInt8, zone: Tag) -> Int {
        redirected.count(of: address, port: port, ipProtocol: ipProtocol, zone: zone)
    }

    /// Whether a zone has noted connections to a machine's own address.
    package func hasDirect(to address: IPAddress, zone: Tag) -> Bool { redirected.direct(to: address, zone: zone) > 0 }

    /// Merges a row of another host, as ``ConnectionTable/merge(_:zone:stamp:milestones:age:now:)`` does. Of two connections whose
    /// answers would look alike, the later one stands. A host gives away a port early only if it doesn't know the connection that
    /// had it.
    ///
    /// - Returns: tags of what changed; `nil` if there is no room.
    public mutating func merge(
        _ original: ConnectionTuple, _ reply: ConnectionTuple, zone: Tag, stamp: RowStamp, milestones: UInt8,
        age: UInt64, now: UInt64
    ) -> [Tag]? {
        let (first, second) = (hash(original, zone), hash(reply, zone))
        let used = now > age ? now - age : 0
        let life = ConnectionLife(original.ipProtocol, milestones: milestones, used: used)
        stamps.follow(stamp.milliseconds, now: now)
        if let slot = slot(first), slot.pointee.zone == zone, slot.pointee.original == original,
            slot.pointee.reply == reply
        {
            last = Int32(truncatingIfNeeded: index[first] ?? 0)
            guard isKnown(zone, life, age),
                stamp == slot.pointee.stamp
                    || slot.pointee.life.givesWay(to: life, stamp, from: slot.pointee.stamp) == true
            else { return [] }
            let isOver = isOver(slot, now)
            guard bringBack(slot, nil, now) else { return nil }
            if stamp == slot.pointee.stamp {
                slot.pointee.life.merge(milestones, used: used)
            } else {
                slot.pointee.life = life
                slot.pointee.stamp = stamp
                slot.pointee.entry = 0
            }
            digest.add(slot.pointee, now)
            return isOver ? [.translation(original, zone: zone), .translation(reply, zone: zone)] : []
        }
        guard isKnown(zone, life, age) else { return [] }
        // Connections with one of these tuples must have expired, or be earlier.
        let inTheWay = [first, second].compactMap { slot($0) }
        let rank = mix(original.directedHash(1), reply.directedHash(2))
        guard
            inTheWay.allSatisfy({ other in
                if isOver(other, now) { return true }
                // Two hosts with the same number may begin connections at the same time: compare hashes, so that all hosts choose
                // the same.
                return other.pointee.life.givesWay(to: life, stamp, from: other.pointee.stamp)
                    ?? (mix(other.pointee.original.directedHash(1), other.pointee.reply.directedHash(2)) < rank)
            })
        else { return [] }
        var news: [Tag] = [.translation(original, zone: zone), .translation(reply, zone: zone)]
        if original.destination == reply.source, original.source == reply.destination,
            !hasDirect(to: reply.source, zone: zone)
        {
            news.append(.direct(reply.source, zone: zone))
        }
        for hash in [first, second] {
            guard let place = index[hash] else { continue }
            let record = records[Int32(truncatingIfNeeded: place)].pointee
            news += [.translation(record.original, zone: record.zone), .translation(record.reply, zone: record.zone)]
            displace(Int32(truncatingIfNeeded: place), by: second, now)
        }
        guard let place = quota.take(nil, total: count + reserved, limit: limit) else {
            refused &+= 1
            return nil
        }
        insert(
            Record(
                zone: zone, original: original, reply: reply, life: life, stamp: stamp, owner: place, pool: -1), first,
            second, now)
        return news
    }

    @inline(__always)
    private func isOver(_ slot: UnsafeMutablePointer<Record>, _ now: UInt64) -> Bool {
        slot.pointee.isReserved || now >= expiry(slot.pointee.zone, slot.pointee.life)
    }

    /// Whether all hosts should know the connection that was noted last. `mutating` only to use the table in place.
    public mutating func isLastShared() -> Bool { records[last].pointee.life.isShared }

    /// Visits `count` places, beginning at `place`. Returns the place to continue at; `nil` at the end.
    public func records(from place: Int32, looking count: Int32, _ body: (Record) -> Void) -> Int32? {
        var place = max(0, min(place, records.end))
        let end = records.end - place > count ? place + count : records.end
        while place < end {
            let record = records[place]
            if record.pointee.isTaken, !record.pointee.isReserved { body(record.pointee) }
            place += 1
        }
        return end < records.end ? end : nil
    }

    /// Sets the entry of the replication log that announced a connection.
    public mutating func setEntry(_ entry: UInt64, of place: Int32) { records[place].pointee.entry = entry }

    /// The connection at a place, if `entry` is still the one that last announced it.
    public func record(at place: Int32, entry: UInt64) -> Record? {
        guard place >= 0, place < records.end, records[place].pointee.isTaken, records[place].pointee.entry == entry
        else { return nil }
        return records[place].pointee
    }

    /// Keeps a connection alive. Returns whether other hosts should be notified.
    private mutating func go(
        on slot: UnsafeMutablePointer<Record>, _ flags: UInt8, _ isReturn: Bool, _ now: UInt64
    ) -> Bool {
        if slot.pointee.life.isRevived(by: flags, isReturn: isReturn, now: now) {
            digest.remove(slot.pointee, now)
            slot.pointee.life = slot.pointee.life.revived(now: now)
            slot.pointee.stamp = stamps.next(after: slot.pointee.stamp, isBeginning: false, now: now)
            digest.add(slot.pointee, now)
            return true
        }
        var life = slot.pointee.life
        let before = life.milestones
        life.note(flags, isReturn: isReturn, now: now)
        let isTurn = life.milestones != before
        let lifetimes = lifetimesByZone.isEmpty ? lifetimes : lifetimesByZone[slot.pointee.zone] ?? lifetimes
        let isDue = isTurn || life.lastNotified == 0 || now >= life.lastNotified &+ lifetimes.notificationInterval(of: life)
        if isDue { life.lastNotified = now }
        if isTurn { digest.remove(slot.pointee, now) }
        slot.pointee.life = life
        if isTurn { digest.add(slot.pointee, now) }
        return isDue
    }

    private mutating func remove(_ place: Int32, _ now: UInt64) {
        retire(records[place], now)
        let record = records[place].pointee
        for hash in [hash(record.original, record.zone), hash(record.reply, record.zone)]
        where index[hash] == UInt64(place) { index[hash] = nil }
        records[place].pointee.isTaken = false
        if record.pool >= 0 {
            ports.leave(record.pool, record.reply.destinationPort, now: record.life.used)
            mappings.remove(place, record)
        }
        records.give(back: place)
        reserved -= 1
    }

    /// Replaces a connection by another one, whose answers have the hash `reply`. Hosts that don't know this yet still send answers
    /// on the old port to the old machine. If the port belongs to this host, it is therefore reserved, as after expiry.
    private mutating func displace(_ place: Int32, by reply: UInt64, _ now: UInt64) {
        let slot = records[place]
        let (pool, port) = (slot.pointee.pool, slot.pointee.reply.destinationPort)
        guard pool >= 0, ports.holds(pool, port), hash(slot.pointee.reply, slot.pointee.zone) != reply else {
            return remove(place, now)
        }
        retire(slot, now)
        let first = hash(slot.pointee.original, slot.pointee.zone)
        if index[first] == UInt64(place) { index[first] = nil }
    }

    /// Marks a connection as expired. It isn't counted any longer, and only reserves its port.
    private mutating func retire(_ slot: UnsafeMutablePointer<Record>, _ now: UInt64) {
        if slot.pointee.isReserved { return }
        digest.remove(slot.pointee, now)
        quota.give(back: slot.pointee.owner)
        slot.pointee.owner = ConnectionQuota.nobody
        slot.pointee.isReserved = true
        redirected.change(slot.pointee, by: -1)
        count -= 1
        reserved += 1
    }

    /// Takes a connection out of the digest before a change, after which the caller adds it again. An expired connection that goes
    /// on or restarts is counted again. Returns false if there is no room for it.
    private mutating func bringBack(
        _ slot: UnsafeMutablePointer<Record>, _ owner: ConnectionOwner?, _ now: UInt64
    ) -> Bool {
        guard slot.pointee.isReserved else {
            digest.remove(slot.pointee, now)
            return true
        }
        guard let place = quota.take(owner, total: count, limit: limit) else {
            refused &+= 1
            return false
        }
        slot.pointee.owner = place
        slot.pointee.isReserved = false
        redirected.change(slot.pointee, by: 1)
        count += 1
        reserved -= 1
        return true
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
    public func end(_ record: Record) -> UInt64 { (lifetimesByZone[record.zone] ?? lifetimes).end(of: record.life) }

    /// Expiry time on this host.
    public func expiry(_ record: Record) -> UInt64 { expiry(record.zone, record.life) }

    /// Removes expired connections among the next `count` places. Returns their tags.
    public mutating func expire(now: UInt64, looking count: Int) -> [Tag] {
        var gone: [Tag] = []
        for _ in 0..<min(count, Int(records.end)) {
            if cursor >= records.end { cursor = 0 }
            let record = records[cursor]
            let zone = record.pointee.zone
            if record.pointee.isTaken, now >= expiry(zone, record.pointee.life) {
                if !record.pointee.isReserved {
                    gone.append(.translation(record.pointee.original, zone: zone))
                    gone.append(.translation(record.pointee.reply, zone: zone))
                    retire(record, now)
                }
                // Other hosts may have seen later packets, and hold the connection longer. Until it has expired there, they would
                // take an answer to another connection on this port for an answer to this one.
                let lifetimes = lifetimesByZone.isEmpty ? lifetimes : lifetimesByZone[zone] ?? lifetimes
                let (pool, port) = (record.pointee.pool, record.pointee.reply.destinationPort)
                if pool < 0 || !ports.holds(pool, port) || now >= lifetimes.reservation(of: record.pointee.life) {
                    remove(cursor, now)
                }
            }
            cursor += 1
        }
        return gone
    }

    /// Visits all connections that haven't expired, in no order.
    public func forEach(_ body: (Record) -> Void) {
        for place in 0..<records.end {
            let record = records[place]
            if record.pointee.isTaken, !record.pointee.isReserved { body(record.pointee) }
        }
    }

    /// Sets the limits for ports and tenants. Existing connections stay.
    public mutating func setBounds(_ standard: ConnectionBounds, byTenant: [Tag: ConnectionBounds]) {
        quota.standard = standard
        quota.bounds = byTenant
    }

    /// Number of connections, and of refused ones, by tenant.
    public var countsByTenant: (counts: [Tag: Int], refused: [Tag: UInt64]) { (quota.counts, quota.refused) }
}

extension Tag {
    /// A translated connection, by its tuple on one side of the router.
    @inlinable
    public static func translation(_ tuple: ConnectionTuple, zone: Tag) -> Tag {
        Tag(bits: mix(tuple.directedHash(0x4a70_0000_0000_0013), zone.bits))
    }
}
