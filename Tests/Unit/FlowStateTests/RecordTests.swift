// SPDX-License-Identifier: Apache-2.0
import FlowState
import FlowTables
import TestSupport
import Testing
import Wire

/// Records of conntrack entries, and queries for them, as other hosts send them.
@Suite struct RecordTests {
    private static let now: UInt64 = 1_000_000_000
    private static let opened: UInt64 = 1_700_000_000_500

    private static func tuple(to last: UInt32, port: UInt16) -> ConnectionTuple {
        ConnectionTuple(
            source: IPAddress(IPv4Address(bits: 0x0a00_0101)),
            destination: IPAddress(IPv4Address(bits: 0x0a00_0200 | last)),
            sourcePort: port, destinationPort: 80, ipProtocol: IPProtocol.tcp)
    }

    private let key = EntryKey(owner: Wire.Tag(bits: 1), tuple(to: 100, port: 40_000))
    private let delivered = tuple(to: 2, port: 1234)
    private let table = StateTable()
    private let rows: [PathRow]

    init() {
        let use = TranslationUse(
            zone: Wire.Tag(bits: 7), original: key.tuple, reply: delivered.reversed, isNew: false, isReturn: false)
        rows = [.translation(use), .connection(delivered, zone: Wire.Tag(bits: 8))]
        var record = EntryRecord(
            translated: delivered, label: TrackingLabel(isClient: true, peer: 100), phase: .open, lifetimeSeconds: 600,
            server: Wire.Tag(bits: 2), delivered: delivered, claimant: 1, host: Wire.Tag(bits: 3),
            charged: ConnectionOwner(tenant: Wire.Tag(bits: 4)), path: PackedPath(rows, after: key.tuple))
        (record.traits, record.opened) = (.serverOwnsAddress, Self.opened)
        var entries = NewLogEntries()
        table.set(RowStamps(origin: 1, offset: 1_700_000_000_000_000_000))
        _ = table.publish(key, record, used: Self.now, newEntries: &entries)
    }

    private var query: [UInt8] {
        let sent = delivered.reversed
        return FlowReplication.key(
            of: EntryQuery(sent, sentBy: Wire.Tag(bits: 2), handsOver: false, hints: [.init(port: 100, sent)]))
    }

    @Test func `the server's tuple finds the whole record on another host`() throws {
        var tags: Set<Wire.Tag> = []
        let other = StateTable()
        try other.merge(try table.find(query, now: Self.now, unknown: &tags), now: Self.now, &tags)
        #expect(other.record(key)?.value == table.record(key)?.value)
        #expect(other.record(key)?.rows == rows)
    }

    @Test func `a device finds the owner by requests and by replies, until a reservation ends`() throws {
        let router = rows[0].zone
        #expect(table.owner(of: key.tuple, in: router) == key.owner)
        #expect(table.owner(of: delivered.reversed, in: router) == key.owner)
        // A direct connection may have that tuple.
        #expect(table.owner(of: delivered, in: router) == nil)
        var (record, entries) = (try #require(table.record(key)?.value), NewLogEntries())
        record.label.peer = TrackingLabel.reservationPeer
        _ = table.publish(key, record, used: Self.now, newEntries: &entries)
        let clients = Wire.Tag.clients(around: key.tuple.source, length: 24, of: router)
        let otherPort = Wire.Tag(bits: 5)
        #expect(table.clientMoves.takeNews().prefixes.contains(clients))
        #expect(table.hasOwners(of: clients, besides: otherPort) && !table.hasOwners(of: clients, besides: key.owner))
        record.phase = .closed
        _ = table.publish(key, record, used: Self.now, newEntries: &entries)
        #expect(!table.hasOwners(of: clients, besides: otherPort) && table.owner(of: key.tuple, in: router) == nil)
    }

    /// Publishes the same tuples at another edge.
    private func publishRival(_ change: (inout EntryRecord) -> Void) throws -> StoredRecord {
        var (record, entries) = (try #require(table.record(key)?.value), NewLogEntries())
        change(&record)
        let rival = EntryKey(owner: Wire.Tag(bits: 5), key.tuple)
        _ = table.publish(rival, record, used: Self.now, newEntries: &entries)
        return try #require(table.record(rival))
    }

    @Test func `the later connection wins once it is answered, whichever record was written last`() throws {
        let own = try #require(table.record(key))
        let syn = try publishRival { ($0.phase, $0.opened, $0.claimant) = (.synSent, Self.opened + 1, 9) }
        #expect(table.successor(of: own) == nil)
        #expect(table.isReconnect(delivered, to: own.value.server, claimant: 9))
        #expect(!table.isReconnect(delivered, to: own.value.server, claimant: 1))

        _ = try publishRival { $0.opened = Self.opened + 1 }
        var (renewed, entries) = (own.value, NewLogEntries())
        renewed.phase = .closing
        _ = table.publish(key, renewed, used: 9 * Self.now, newEntries: &entries)
        #expect(table.successor(of: own)?.key == syn.key)
        #expect(table.owner(of: key.tuple, in: rows[0].zone) == syn.key.owner)
        #expect(table.takeContestedRecords().contains { $0.key == key })
    }

    @Test func `another tenant's SYN is no reconnect`() throws {
        let stranger = ConnectionOwner(tenant: Wire.Tag(bits: 40))
        let syn = try publishRival { ($0.phase, $0.claimant, $0.charged) = (.synSent, 9, stranger) }
        #expect(!table.isReconnect(delivered, to: syn.value.server, claimant: 9))
    }

    @Test func `a record without an opening time supersedes none`() throws {
        let older = try publishRival { $0.opened = nil }
        #expect(older.opened > Self.opened)
        #expect(table.successor(of: try #require(table.record(key))) == nil)
    }

    @Test func `equal tuples of different devices and servers are no rivals`() throws {
        let path = PackedPath([.connection(key.tuple, zone: Wire.Tag(bits: 70))], after: key.tuple)
        let other = try publishRival { ($0.opened, $0.server, $0.path) = (Self.opened + 1, Wire.Tag(bits: 20), path) }
        #expect(!other.supersedes(try #require(table.record(key))))
    }

    @Test func `an untranslated connection that crosses a device twice doesn't supersede itself`() throws {
        let path = PackedPath([.connection(key.tuple, zone: rows[0].zone)], after: key.tuple)
        let first = try publishRival { ($0.opened, $0.server, $0.path) = (Self.opened - 1, Wire.Tag(bits: 20), path) }
        #expect(table.successor(of: first) == nil)
    }

    @Test func `a reader that doesn't know the opening time takes it for a damaged row`() throws {
        let path = try #require(table.record(key)).value.path
        #expect(PackedPath(bytes: path.bytes + [1, 2, 3, 4, 5, 6]).rows(after: key.tuple) == rows)
    }

    @Test func `a burst of records leaves no memory behind`() throws {
        var brief = try #require(table.record(key)).value
        brief.lifetimeSeconds = 10
        var entries = NewLogEntries()
        for port in 1...UInt16(5000) {
            let key = EntryKey(owner: Wire.Tag(bits: 1), Self.tuple(to: 101, port: port))
            _ = table.publish(key, brief, used: Self.now, newEntries: &entries)
        }
        #expect(table.recordPlaces == 5001)
        for seconds: UInt64 in [20, 21] { _ = table.expire(now: Self.now * seconds) }
        #expect(table.recordPlaces == 1)
        #expect(table.record(key)?.rows == rows)
    }

    @Test func `damaged records and queries are read or refused`() {
        var random = SeededRandom(seed: SeededRandom.seed)
        func damaged(_ bytes: [UInt8]) -> [UInt8] {
            var copy = bytes
            for _ in 0...Int.random(in: 0..<4, using: &random) {
                copy[Int.random(in: copy.indices, using: &random)] = .random(in: .min ... .max, using: &random)
            }
            return Bool.random(using: &random) ? copy : Array(copy.prefix(Int.random(in: copy.indices, using: &random)))
        }
        let (other, row) = (StateTable(), table.allRows(now: Self.now))
        var (tags, refused): (Set<Wire.Tag>, Int) = ([], 0)
        for _ in 0..<20_000 {
            if (try? other.merge(damaged(row), now: Self.now, &tags)) == nil { refused += 1 }
            if (try? other.find(damaged(query), now: Self.now, unknown: &tags)) == nil { refused += 1 }
        }
        #expect(refused > 10_000)
        #expect(other.records { _, _ in true }.contains { $0.rows != rows })
    }
}
