// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Synchronization
import Wire

extension EntryKey: LearnedKey {
    static var kind: RowKind { .entry }
    static var limits: LearnedLimits { (StateLimits.records, StateLimits.recordsPerTenant) }
    static var decidesFlows: Bool { false }
    var logEntries: Int { 2 }
    static func lifetime(_ value: EntryRecord) -> UInt64 { UInt64(value.lifetimeSeconds) * 1_000_000_000 }
    /// The later answered connection wins. An unanswered one may be forged, or have collided at its server.
    static func rank(_ value: EntryRecord, _ stamp: RowStamp) -> UInt64? {
        value.phase.isAnswered ? value.opened ?? stamp.milliseconds : 0
    }
    static var notesLosers: Bool { true }

    /// A zone gives a tuple to one entry at a time.
    func excludes(_ value: EntryRecord, _ other: EntryKey, _ otherValue: EntryRecord) -> Bool {
        owner == other.owner && value.translated == otherValue.translated
    }

    var digestKey: UInt64 { tag.bits }
    var family: AddressFamily { tuple.family }
    var tag: Tag { .entry(tuple, sentBy: owner) }
    func port(_ value: EntryRecord) -> Tag { value.charged.tenant }
    func tags(_ value: EntryRecord) -> [Tag] {
        [tag, .entry(value.delivered.reversed, sentBy: value.server)]
    }

    func secondaryKeys(_ value: EntryRecord) -> [UInt64] {
        if value.phase.hasEnded { return [] }
        var keys = [
            Tag.entry(value.delivered.reversed, sentBy: value.server).bits,
            Self.secondaryKey(ofReplies: value.translated.reversed, to: owner),
        ]
        for row in value.path.rows(after: tuple) {
            let request = Self.secondaryKey(of: row.tuple, in: row.zone, isTranslated: row.tuple != tuple)
            if !keys.contains(request) { keys.append(request) }
            if case .translation(let use) = row { keys.append(Self.secondaryKey(of: use.reply, in: use.zone)) }
        }
        return keys
    }

    /// Finds a connection whose client has moved to another port: by its requests, or by replies that a router translates.
    ///
    /// - Parameter isTranslated: whether a NAT has given requests this tuple. Another connection may arrive with the same one.
    static func secondaryKey(of tuple: ConnectionTuple, in device: Tag, isTranslated: Bool = false) -> UInt64 {
        Tag.entry(tuple, sentBy: device).bits &+ (isTranslated ? 1 : 0)
    }

    static func secondaryKey(ofReplies tuple: ConnectionTuple, to owner: Tag) -> UInt64 {
        ~Tag.entry(tuple, sentBy: owner).bits
    }

    /// An end that has its port's own address ends only with that port. Another workload may have the same address.
    /// A record that restores nothing stays: other hosts may need it to replace an earlier one with another server.
    func isEnded(_ value: EntryRecord, _ ends: (IPAddress, IPAddress, _ zone: Tag) -> Bool) -> Bool {
        value.isRestorable && hasLostWorkload(value, ends)
    }

    package func hasLostWorkload(_ value: EntryRecord, _ ends: (IPAddress, IPAddress, _ zone: Tag) -> Bool) -> Bool {
        var owned: [(address: IPAddress, port: Tag)] = []
        if value.traits.contains(.clientOwnsAddress) { owned.append((tuple.source, owner)) }
        if value.traits.contains(.serverOwnsAddress) { owned.append((value.delivered.destination, value.server)) }
        if owned.contains(where: { ends($0.address, $0.address, $0.port) }) { return true }
        func unlessOwned(_ address: IPAddress) -> IPAddress {
            owned.contains { $0.address == address } ? Prefix.all(address.family).address : address
        }
        return value.path.rows(after: tuple).contains { row in
            ends(unlessOwned(row.tuple.source), unlessOwned(row.server), row.zone)
                || ends(row.tuple.source, row.server, Ending(row.tuple, in: row.zone).zone)
        }
    }

    /// The stamp tells the versions of one writer apart.
    static func digest(_ value: EntryRecord) -> UInt64 {
        mix(value.translated.directedHash(1), UInt64(value.phase.rawValue) << 32 | UInt64(value.label.peer))
    }

    private static var traitsShift: UInt32 { 20 }
    /// The trait that says that ``EntryRecord/opened`` follows the path. Version 0.6.0 takes it for a damaged row, which it
    /// ignores but passes on. So the field needs no command format.
    private static var hasOpened: EntryRecord.Traits { .init(rawValue: 32) }
    private static var openedBytes: Int { 6 }

    /// Begins like a connection's row, so that the journal's view reads both.
    func write(_ value: EntryRecord, into out: inout ByteWriter) {
        out.number(tuple.ipProtocol)
        out.number(owner.bits)
        out.sides(tuple)
        let label = value.label
        out.number(value.phase.rawValue | (label.isDNS ? 0x80 : 0))
        out.count(UInt64(value.lifetimeSeconds))
        out.tuple(value.translated, after: tuple)
        out.tuple(value.delivered, after: value.translated)
        let traits = value.opened == nil ? value.traits : value.traits.union(Self.hasOpened)
        let claimantAndTraits = value.claimant | UInt32(traits.rawValue) << Self.traitsShift
        for number in [label.peer, label.target, claimantAndTraits] { out.count(UInt64(number)) }
        for mac in [label.clientMAC, label.nextHopMAC] { out.count(mac.bits) }
        for tag in [value.server, value.host, value.charged.port, value.charged.tenant] { out.number(tag.bits) }
        let opened = value.opened.map { time in
            (0..<Self.openedBytes).map { UInt8(truncatingIfNeeded: time >> (8 * $0)) }
        }
        out.data(value.path.bytes + (opened ?? []))
    }

    init(reading reader: inout ByteReader, _ form: UInt8) throws(MalformedBytes) {
        let key = try ConnectionKey(reading: &reader, form)
        self.init(owner: key.zone, key.tuple)
    }

    func value(reading reader: inout ByteReader) throws(MalformedBytes) -> EntryRecord {
        func word() throws(MalformedBytes) -> UInt32 { UInt32(truncatingIfNeeded: try reader.longCount()) }
        func mac() throws(MalformedBytes) -> MACAddress { MACAddress(bits: try reader.longCount() & 0xffff_ffff_ffff) }
        let first: UInt8 = try reader.number()
        guard let phase = TrackingPhase(rawValue: first & 0x7f) else {
            throw MalformedBytes("a connection in phase \(first & 0x7f)")
        }
        let lifetime = try word()
        let translated = try reader.tuple(after: tuple)
        let delivered = try reader.tuple(after: translated)
        var label = TrackingLabel(isClient: true, peer: try word() & TrackingLabel.peerMask)
        (label.isDNS, label.target) = (first & 0x80 != 0, try word())
        let claimantAndTraits = try word()
        let claimant = claimantAndTraits & (TrackingLabel.peerMask | TrackingLabel.edgeFlag)
        (label.clientMAC, label.nextHopMAC) = (try mac(), try mac())
        var record = try EntryRecord(
            translated: translated, label: label, phase: phase, lifetimeSeconds: lifetime, server: reader.tag(),
            delivered: delivered, claimant: claimant, host: reader.tag(),
            charged: ConnectionOwner(port: reader.tag(), tenant: reader.tag()), path: PackedPath(bytes: reader.data()))
        record.traits = EntryRecord.Traits(rawValue: UInt8(truncatingIfNeeded: claimantAndTraits >> Self.traitsShift))
        if record.traits.remove(Self.hasOpened) != nil {
            let bytes = record.path.bytes
            guard bytes.count >= Self.openedBytes else { throw MalformedBytes("a record without its opening time") }
            record.opened = bytes.suffix(Self.openedBytes).reversed().reduce(0) { $0 << 8 | UInt64($1) }
            record.path = PackedPath(bytes: bytes.dropLast(Self.openedBytes))
        }
        return record
    }
}

extension EntryQuery {
    func write(into out: inout ByteWriter) {
        ConnectionKey(tuple: tuple, zone: sender).write(.entry, into: &out)
        out.flag(handsOver)
        out.flag(isForError)
        out.list(hints) { out, hint in
            out.number(hint.port)
            out.tuple(hint.tuple, after: tuple)
        }
    }

    init(reading reader: inout ByteReader, _ form: UInt8) throws(MalformedBytes) {
        let key = try ConnectionKey(reading: &reader, form)
        let handsOver = try reader.flag()
        let isForError = try reader.flag()
        let hints = try reader.list { reader throws(MalformedBytes) in
            Hint(port: try reader.number(), try reader.tuple(after: key.tuple))
        }
        guard hints.count <= Self.maxHints else { throw MalformedBytes("a query with \(hints.count) hints") }
        self.init(key.tuple, sentBy: key.zone, handsOver: handsOver, hints: hints)
        self.isForError = isForError
    }
}

/// Counts the rows that records stand for, so that quotas, reports and `least-connections` treat both paths alike.
final class EntryCounts: Sendable {
    private struct Key: Hashable {
        var host: Tag
        var isTranslation: Bool
        var tenant: Tag
        /// `nil`: all of the tenant's ports.
        var port: Tag?
    }

    private struct State {
        var localHost = Tag(bits: 0)
        var rows: [Key: Int] = [:]
        var totals = (connections: 0, translations: 0)
        /// By ``RedirectedCounts/key(_:_:_:_:)``.
        var redirected: [UInt64: Int] = [:]
    }

    private let state = Mutex(State())

    func setLocalHost(_ host: Tag) { state.withLock { $0.localHost = host } }

    func change(_ key: EntryKey, _ record: EntryRecord?, by change: Int) {
        guard let record, record.isOwnedByEntry else { return }
        let rows = record.path.rows(after: key.tuple)
        state.withLock { state in
            for row in rows {
                var key = Key(host: record.host, isTranslation: false, tenant: record.charged.tenant)
                if case .translation(let use) = row {
                    key.isTranslation = true
                    state.totals.translations += change
                    let server = RedirectedCounts.key(
                        use.reply.source, use.reply.sourcePort, use.reply.ipProtocol, use.zone)
                    if use.isRedirected { state.redirected.add(change, to: server) }
                } else {
                    state.totals.connections += change
                }
                state.rows.add(change, to: key)
                key.port = record.charged.port
                state.rows.add(change, to: key)
            }
        }
    }

    var totals: (connections: Int, translations: Int) { state.withLock { $0.totals } }

    func redirected(to server: UInt64) -> Int { state.withLock { $0.redirected[server] ?? 0 } }

    /// On this host.
    func usage(of owner: ConnectionOwner, isTranslation: Bool) -> ConnectionUsage {
        state.withLock { state in
            var key = Key(host: state.localHost, isTranslation: isTranslation, tenant: owner.tenant)
            let ofTenant = state.rows[key] ?? 0
            key.port = owner.port
            return ConnectionUsage(ofPort: state.rows[key] ?? 0, ofTenant: ofTenant)
        }
    }

    /// On this host.
    func byTenant(isTranslation: Bool) -> [Tag: Int] {
        state.withLock { state in
            let own = state.rows.filter {
                $0.key.host == state.localHost && $0.key.isTranslation == isTranslation && $0.key.port == nil
            }
            return Dictionary(uniqueKeysWithValues: own.map { ($0.key.tenant, $0.value) })
        }
    }
}

extension Dictionary where Value == Int {
    mutating func add(_ change: Int, to key: Key) {
        let count = self[key, default: 0] + change
        self[key] = count > 0 ? count : nil
    }
}
