// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Translated connections of routers, by the tuples that packets have as they reach the router from either side. A value with one
/// owner, which passes in the time.
///
/// A tuple belongs to one connection of its zone at most. So an external port is free toward a remote end if no connection has it
/// there, and can serve many remote ends.
package struct TranslationTable: ~Copyable {
    /// One translated connection.
    package struct Record: ConnectionRecord {
        package var zone: Tag
        /// Tuple of the client's packets as they reach the router.
        package var original: ConnectionTuple
        /// Tuple of answers as they reach the router.
        package var reply: ConnectionTuple
        package var life: ConnectionLife
        package var stamp: RowStamp
        package var entry: UInt64 = 0
        /// Place in ``ConnectionQuota`` that it is counted at.
        package var owner: UInt32
        /// Index in ``TranslationPorts/pools`` of its external port; -1: the source isn't translated.
        var pool: Int32
        /// Whether it has expired here. The record then only reserves its port, until the connection has expired on all hosts.
        package var isReserved = false
        package var isTaken = true

        package var tuplesHash: UInt64 { mix(original.directedHash(1), reply.directedHash(2)) }
    }

    package var records: ConnectionRecords<Record>
    private var redirected = RedirectedCounts()
    private var index = HashIndex()
    var mappings = SourceMappings()
    let seed: UInt64
    /// Ports that this host may translate sources to.
    package var ports = TranslationPorts()
    /// Number of connections that haven't expired.
    package private(set) var count = 0
    /// Number of expired connections that still reserve their ports.
    package private(set) var reserved = 0

    /// An empty table.
    ///
    /// - Parameter seed: a secret of this process.
    package init(seed: UInt64, limit: Int, standard: ConnectionBounds = .none) {
        self.seed = seed
        records = ConnectionRecords(limit: limit, standard: standard)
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
    package mutating func find(_ tuple: ConnectionTuple, zone: Tag, now: UInt64) -> TranslationMatch? {
        guard let slot = slot(hash(tuple, zone)), slot.pointee.zone == zone, !isOver(slot, now) else { return nil }
        let side: TranslationMatch.Side
        if tuple == slot.pointee.original {
            side = .original
        } else if tuple == slot.pointee.reply {
            side = .reply
        } else {
            return nil
        }
        var match = TranslationMatch(
            original: slot.pointee.original, reply: slot.pointee.reply, side: side,
            isEnding: slot.pointee.life.isOver(for: 0x02))
        if slot.pointee.life.isExternal {
            match.isExternal = true
            if slot.pointee.stamp.origin != records.stamps.origin { match.remoteEdge = slot.pointee.stamp.origin }
        }
        return match
    }

    /// The record of a connection, found by either of its tuples.
    package func record(_ tuple: ConnectionTuple, zone: Tag) -> Record? {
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
    package mutating func isFree(_ reply: ConnectionTuple, zone: Tag) -> Bool { index[hash(reply, zone)] == nil }

    /// Notes a packet: begins its connection, or keeps it alive.
    ///
    /// - Parameters:
    ///   - isReturn: whether the packet goes to the client.
    ///   - flags: TCP flags of the packet, or of all packets since the last call.
    ///   - owner: port and tenant that a new connection is counted to.
    ///   - displaces: see ``TranslationUse/isFromDatapath``.
    package mutating func note(
        _ original: ConnectionTuple, _ reply: ConnectionTuple, zone: Tag, isReturn: Bool, flags: UInt16 = 0,
        owner: ConnectionOwner? = nil, displaces: Bool = false, isExternal: Bool = false, changesEdge: Bool = false,
        now: UInt64
    ) -> NoteOutcome {
        let flags = UInt8(truncatingIfNeeded: flags)
        var newLife = ConnectionLife(original, flags, now)
        newLife.isExternal = isExternal
        let (first, second) = (hash(original, zone), hash(reply, zone))
        var before = RowStamp.none
        if let slot = slot(first) {
            guard slot.pointee.zone == zone else { return .conflict }
            let isOver = isOver(slot, now)
            if slot.pointee.original == original, slot.pointee.reply == reply {
                records.last = Int32(truncatingIfNeeded: index[first] ?? 0)
                if isOver || slot.pointee.life.isOver(for: flags) {
                    guard bringBack(slot, owner, now) else { return .refused }
                    slot.pointee.life = newLife
                    slot.pointee.stamp = records.stamps.next(after: slot.pointee.stamp, now: now)
                    records.digest.add(slot.pointee, now)
                    return .new
                }
                if slot.pointee.pool >= 0 { mappings.keep(records.last, slot.pointee) }
                if !isReturn, records.renew(slot, for: flags, now: now) { return .new }
                let isDue = records.keepAlive(slot, flags, isReturn: isReturn, now: now)
                guard changesEdge else { return .known(isDue: isDue) }
                records.digest.remove(slot.pointee, now)
                slot.pointee.stamp = records.stamps.next(after: slot.pointee.stamp, isBeginning: false, now: now)
                records.digest.add(slot.pointee, now)
                return .new
            }
            // A connection that a changed rule translates differently begins again. A live connection of others stays.
            guard slot.pointee.original == original || isOver else { return .conflict }
            before = slot.pointee.stamp
            displace(Int32(truncatingIfNeeded: index[first] ?? 0), by: second, now)
        }
        if let slot = slot(second) {
            guard displaces || isOver(slot, now) else { return .conflict }
            before = max(before, slot.pointee.stamp)
            remove(Int32(truncatingIfNeeded: index[second] ?? 0), now)
        }
        guard let place = records.admit(owner, total: count + reserved) else { return .refused }
        insert(
            Record(
                zone: zone, original: original, reply: reply, life: newLife,
                stamp: records.stamps.next(after: before, now: now), owner: place, pool: -1), first, second, now)
        return .new
    }

    private mutating func insert(_ record: Record, _ first: UInt64, _ second: UInt64, _ now: UInt64) {
        let slot = records.insert(record, now: now)
        let isOther =
            record.reply.destination != record.original.source
            || record.reply.destinationPort != record.original.sourcePort
        if isOther {
            slot.pointee.pool = ports.use(
                record.zone, record.reply.destination, record.reply.destinationPort, now: now)
            mappings.add(records.last, record)
        }
        index[first] = UInt64(records.last)
        index[second] = UInt64(records.last)
        count += 1
        redirected.change(record, by: 1)
    }

    /// Number of connections redirected to a port of a machine.
    package func connections(to address: IPAddress, port: UInt16, ipProtocol: UInt8, zone: Tag) -> Int {
        redirected.count(of: address, port: port, ipProtocol: ipProtocol, zone: zone)
    }

    /// Whether a zone has noted connections to a machine's own address.
    package func hasDirect(to address: IPAddress, zone: Tag) -> Bool { redirected.direct(to: address, zone: zone) > 0 }

    /// Merges a row of another host, as ``ConnectionTable/merge(_:zone:stamp:milestones:age:now:)`` does. Of two connections whose
    /// answers would look alike, the later one stands. A host gives away a port early only if it doesn't know the connection that
    /// had it.
    ///
    /// - Returns: tags of what changed; `nil` if there is no room.
    package mutating func merge(
        _ original: ConnectionTuple, _ reply: ConnectionTuple, zone: Tag, stamp: RowStamp, milestones: UInt8,
        age: UInt64, now: UInt64
    ) -> [Tag]? {
        let (first, second) = (hash(original, zone), hash(reply, zone))
        let used = now > age ? now - age : 0
        let life = ConnectionLife(original, milestones: milestones, used: used)
        records.stamps.follow(stamp.milliseconds, now: now)
        // Rows of expired connections must not bring them back. But they end an older version, as when a journal is replayed.
        guard
            records.lifetimes(in: zone).isKnown(life, age: age)
                || slot(first).map({
                    $0.pointee.isFollowed(by: stamp, used: used) && $0.pointee.reply == reply && !isOver($0, now)
                })
                    == true
        else { return [] }
        if let slot = slot(first), slot.pointee.zone == zone, slot.pointee.original == original,
            slot.pointee.reply == reply
        {
            records.last = Int32(truncatingIfNeeded: index[first] ?? 0)
            guard
                stamp == slot.pointee.stamp
                    || slot.pointee.life.givesWay(to: life, stamp, from: slot.pointee.stamp) == true
            else { return [] }
            let isOver =
                isOver(slot, now)
                || stamp != slot.pointee.stamp && (original.ipProtocol == IPProtocol.tcp || life.isExternal)
            guard bringBack(slot, nil, now) else { return nil }
            if stamp == slot.pointee.stamp {
                records.isLastDue = slot.pointee.life.merge(milestones, used: used)
            } else {
                records.isLastDue = slot.pointee.life.replace(by: life)
                slot.pointee.stamp = stamp
                slot.pointee.entry = 0
            }
            records.digest.add(slot.pointee, now)
            // A row that leaves the connection expired is no news. Many hosts may send one, and a packet waits only a few times.
            guard isOver, !self.isOver(slot, now) else { return [] }
            return [.translation(original, zone: zone), .translation(reply, zone: zone)]
        }
        // Connections with one of these tuples must have expired, or be earlier.
        let inTheWay = [first, second].compactMap { slot($0) }
        let rank = mix(original.directedHash(1), reply.directedHash(2))
        guard
            inTheWay.allSatisfy({ other in
                if isOver(other, now) { return true }
                // Two hosts with the same number may begin connections at the same time: compare hashes, so that all hosts choose
                // the same.
                return other.pointee.life.givesWay(to: life, stamp, from: other.pointee.stamp)
                    ?? (other.pointee.tuplesHash < rank)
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
        guard let place = records.admit(nil, total: count + reserved) else { return nil }
        insert(
            Record(
                zone: zone, original: original, reply: reply, life: life, stamp: stamp, owner: place, pool: -1), first,
            second, now)
        return news
    }

    @inline(__always)
    private func isOver(_ slot: UnsafeMutablePointer<Record>, _ now: UInt64) -> Bool {
        slot.pointee.isReserved || now >= records.expiry(slot.pointee)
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
        records.slab.give(back: place)
        reserved -= 1
    }

    /// Removes a connection and frees its port at once. Adds its tags.
    package mutating func remove(_ place: Int32, _ now: UInt64, _ gone: inout [Tag]) {
        let record = records[place].pointee
        gone += [.translation(record.original, zone: record.zone), .translation(record.reply, zone: record.zone)]
        remove(place, now)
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
        records.digest.remove(slot.pointee, now)
        records.quota.give(back: slot.pointee.owner)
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
            records.digest.remove(slot.pointee, now)
            return true
        }
        guard let place = records.admit(owner, total: count) else { return false }
        slot.pointee.owner = place
        slot.pointee.isReserved = false
        redirected.change(slot.pointee, by: 1)
        count += 1
        reserved -= 1
        return true
    }

    /// Ends the connections of clients and servers that are gone, among `count` places. Adds their tags. Their ports
    /// stay reserved, as after expiry.
    ///
    /// - Returns: the place to continue at; `nil` at the end.
    package mutating func end(
        _ endings: EndingSet, from place: Int32, looking count: Int32, now: UInt64, _ gone: inout [Tag]
    ) -> Int32? {
        let (places, next) = records.places(from: place, looking: count) {
            !$0.isReserved && endings.ends($0.original, server: $0.reply.source, in: $0.zone)
        }
        for place in places {
            let record = records[place].pointee
            gone += [.translation(record.original, zone: record.zone), .translation(record.reply, zone: record.zone)]
            retire(records[place], now)
        }
        return next
    }

    /// Removes expired connections among the next `count` places. Returns their tags.
    package mutating func expire(now: UInt64, looking count: Int) -> [Tag] {
        var gone: [Tag] = []
        for place in records.expired(now: now, looking: count) {
            let record = records[place]
            let zone = record.pointee.zone
            if !record.pointee.isReserved {
                gone.append(.translation(record.pointee.original, zone: zone))
                gone.append(.translation(record.pointee.reply, zone: zone))
                retire(record, now)
            }
            // Other hosts may have seen later packets, and hold the connection longer. Until it has expired there, they would
            // take an answer to another connection on this port for an answer to this one.
            let lifetimes = records.lifetimes(in: zone)
            let (pool, port) = (record.pointee.pool, record.pointee.reply.destinationPort)
            if pool < 0 || !ports.holds(pool, port) || now >= lifetimes.reservation(of: record.pointee.life) {
                remove(place, now)
            }
        }
        return gone
    }
}
