// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Testing
import Wire

@testable import FlowState

/// What a host pays for the connections of others while they come and go.
struct SteadyStateTests {
    private static let second: UInt64 = 1_000_000_000
    private let origin = StateTable(seed: 1)
    private let other = StateTable(seed: 2)

    /// Returns the rows that the origin would send.
    private func connect(_ port: UInt16, isClosed: Bool, now: UInt64) -> [UInt8] {
        let tuple = ConnectionTuple(
            source: IPAddress(IPv4Address(bits: 1)), destination: IPAddress(IPv4Address(bits: 2)), sourcePort: port,
            destinationPort: 80, ipProtocol: IPProtocol.tcp)
        let segments: [(ConnectionTuple, UInt16)] = [
            (tuple, 0x02), (tuple.reversed, 0x12), (tuple, 0x10), (tuple, 0x11), (tuple.reversed, 0x11),
        ]
        let first = origin.head + 1
        var entries = NewLogEntries()
        for (direction, flags) in segments.prefix(isClosed ? 5 : 3) {
            _ = origin.learn(
                .connection(direction, zone: Wire.Tag(bits: 7), flags: flags), now: now, newEntries: &entries)
        }
        return origin.rows(of: first..<origin.head + 1, isPush: false, now: now)
    }

    @Test func `tables compare equal while connections expire, and a lost row is still found`() throws {
        var news: Set<Wire.Tag> = []
        var differing: [UInt16] = []
        for tick in 0..<1200 as Range<UInt16> {
            let now = 1000 * Self.second + UInt64(tick) * Self.second / 10
            let rows = connect(tick, isClosed: true, now: now)
            if tick != 1100 { try other.merge(rows, now: now, &news) }
            if tick % 10 == 0 { _ = origin.expire(now: now) }
            if tick % 10 == 7 { _ = other.expire(now: now) }
            guard tick % 9 == 0 else { continue }
            let answer = try StateTable.read(
                answer: origin.answer(other.question(isFull: false, now: now), from: 0, now: now))
            try other.merge(answer.rows, now: now, &news)
            if !answer.isEqual { differing.append(tick) }
        }
        #expect(differing == [1107])
    }

    @Test func `only lasting connections and real changes reach the journal`() throws {
        let inbox = JournalInbox()
        other.setJournal(inbox)
        var (news, now): (Set<Wire.Tag>, UInt64) = ([], 1000 * Self.second)
        func journaled(_ rows: [UInt8]) throws -> Int {
            try other.merge(rows, now: now, &news)
            now += JournalInbox.deferralNanoseconds
            return inbox.take(from: other, now: now, all: false).ends.count
        }
        #expect(try journaled(connect(1, isClosed: false, now: now) + connect(1, isClosed: true, now: now)) == 0)
        #expect(try journaled(connect(1, isClosed: false, now: now) + connect(1, isClosed: true, now: now)) == 0)
        #expect(try journaled(connect(2, isClosed: false, now: now)) == 1)
        #expect(try journaled(origin.allRows(now: now)) == 0)
        #expect(try journaled(connect(2, isClosed: true, now: now)) == 1)
    }

    @Test func `a restart doesn't reopen a connection that was closed long ago`() {
        let (then, now) = (1000 * Self.second, 2800 * Self.second)
        for (port, isClosed) in [(1, false), (2, false), (1, true)] as [(UInt16, Bool)] {
            other.restore(connect(port, isClosed: isClosed, now: then), age: 1_800_000, now: now)
        }
        _ = other.expire(now: now)
        #expect(other.connections(limit: 9) { _ in true }.map(\.tuple.sourcePort) == [2])
    }

    @Test func `one client gets 50,000 connections to a server through several VIPs`() throws {
        var table = TranslationTable(seed: 1, limit: 1 << 20)
        for number in 0..<50_000 as Range<UInt32> {
            let original = ConnectionTuple(
                source: IPAddress(IPv4Address(bits: 1)),
                destination: IPAddress(IPv4Address(bits: 10 + number / 10_000)),
                sourcePort: 40_000 + UInt16(number % 10_000), destinationPort: 80, ipProtocol: IPProtocol.tcp)
            var translated = original
            translated.destination = IPAddress(IPv4Address(bits: 2))
            let port = table.port(keeping: translated, of: original, zone: Wire.Tag(bits: 7))
            translated.sourcePort = try #require(port)
            _ = table.note(original, translated.reversed, zone: Wire.Tag(bits: 7), isReturn: false, now: Self.second)
            translated.sourcePort = original.sourcePort
            let again = table.port(keeping: translated, of: original, zone: Wire.Tag(bits: 7))
            try #require(again == port, "a connection that restarts keeps its port")
        }
    }
}
