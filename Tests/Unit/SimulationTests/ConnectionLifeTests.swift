// SPDX-License-Identifier: Apache-2.0
import FlowTables
import TestSupport
import Testing
import Wire

/// Segments as captures of Linux hosts show them, and how long their connection is known afterwards.
@Suite struct ConnectionLifeTests {
    /// A recorded connection.
    struct Recording: Sendable, CustomTestStringConvertible {
        var testDescription: String
        /// Seconds, who sends (client or server), and flags as tcpdump writes them.
        var segments: String
        var phase: ConnectionPhase
        /// Seconds for which it is known.
        var known: Int

        init(_ name: String, _ segments: String, _ phase: ConnectionPhase, known: Int) {
            (testDescription, self.segments, self.phase, self.known) = (name, segments, phase, known)
        }
    }

    private static let handshake = "0 c S, 0 s S., 0 c ., "

    private static let recordings = [
        Recording("nobody answers", "0 c S, 1 c S, 3 c S", .opening, known: 63),
        Recording(
            "a forged sender is answered six times", "0 c S, 0 s S., 1 s S., 3 s S., 7 s S., 31 s S.", .opening,
            known: 91),
        Recording("a handshake", handshake, .open, known: 432_000),
        Recording("a forged handshake with a silent address", "0 c S, 0 c .", .opening, known: 60),
        Recording("a stray segment", "0 c ., 1 c .", .opening, known: 61),
        Recording("both open at once (RFC 9293 section 3.5)", "0 c S, 0 s S, 0 c S., 0 s S.", .open, known: 432_000),
        Recording("a connection that is older than what is known", "0 c P., 0 s .", .open, known: 432_000),
        Recording("refused", "0 c S, 0 s R.", .closed, known: 10),
        Recording("a port scan", "0 c S, 0 s S., 0 c R", .closed, known: 10),
        Recording("the client has sent all, the server has not", handshake + "9 c F., 9 s .", .closing, known: 3609),
        Recording("both have", handshake + "9 c F., 9 s F., 9 c .", .closing, known: 69),
        Recording("reset", handshake + "9 s R.", .closed, known: 69),
        Recording("reset, while data is on its way", handshake + "9 s R, 9 s P.", .closed, known: 69),
        Recording("a reset that both ends ignore", handshake + "9 s R, 40 s P., 40 c .", .open, known: 432_040),
        Recording(
            "a client that goes on after a reset in the server's name", handshake + "9 s R, 40 c P.", .closed,
            known: 100),
        Recording("the same ports again", handshake + "9 s R., 20 c S, 20 s S., 20 c .", .open, known: 432_020),
    ]

    /// Calls something with each segment: when it came, nanoseconds, whether the server sent it, and its flags.
    private func replay(_ recording: Recording, _ body: (UInt64, Bool, UInt16) -> Void) {
        let bits: [Character: UInt16] = ["F": 1, "S": 2, "R": 4, "P": 8, ".": 16]
        for segment in recording.segments.split(separator: ",") {
            let words = segment.split(separator: " ")
            guard words.count == 3, let seconds = UInt64(words[0]) else { continue }
            body(start + seconds * second, words[1] == "s", words[2].reduce(0) { $0 | (bits[$1] ?? 0) })
        }
    }

    private let second: UInt64 = 1_000_000_000
    private let start: UInt64 = 100_000_000_000
    private let zone = Wire.Tag(bits: 9)
    private let tuple = ConnectionTuple(
        source: address("10.0.0.1"), destination: address("10.0.0.2"), sourcePort: 801, destinationPort: 80,
        ipProtocol: IPProtocol.tcp)

    @Test(arguments: recordings)
    func `a connection is known for as long as its segments say`(recording: Recording) {
        var table = ConnectionTable(seed: 3, limit: 10)
        replay(recording) { now, isServer, flags in
            table.note(isServer ? tuple.reversed : tuple, zone: zone, flags: flags, now: now)
        }
        #expect(table.record(tuple, zone: zone)?.life.phase == recording.phase)
        let end = start + UInt64(recording.known) * second
        let (before, after) = (
            table.find(tuple, zone: zone, now: end - 1), table.find(tuple, zone: zone, now: end)
        )
        #expect(before != nil && after == nil)
    }

    @Test(arguments: recordings)
    func `a translated connection lives as long, and another host that hears of it agrees`(recording: Recording) throws
    {
        var reply = tuple.reversed
        reply.destinationPort = 2048
        var table = TranslationTable(seed: 3, limit: 10)
        var other = TranslationTable(seed: 5, limit: 10)
        var last: UInt64 = 0
        replay(recording) { now, isServer, flags in
            let outcome = table.note(tuple, reply, zone: zone, isReturn: isServer, flags: flags, now: now)
            last = now
            guard outcome == .new || outcome == .known(isDue: true), let record = table.record(tuple, zone: zone) else {
                return
            }
            _ = other.merge(
                tuple, reply, zone: zone, stamp: record.stamp, milestones: record.life.milestones,
                age: now - record.life.used, now: now)
        }
        let end = start + UInt64(recording.known) * second
        let (before, after) = (
            table.find(tuple, zone: zone, now: end - 1), table.find(tuple, zone: zone, now: end)
        )
        #expect(before != nil && after == nil)
        let (here, there) = (table.record(tuple, zone: zone), other.record(tuple, zone: zone))
        #expect(there?.life.phase == recording.phase && there?.stamp == here?.stamp)
        #expect(other.find(tuple, zone: zone, now: max(last, end - 1)) != nil, "it forgets sooner")
    }

    @Test func `an answered connection of a version that tells of no handshakes is open`() throws {
        var table = ConnectionTable(seed: 3, limit: 10)
        let stamp = RowStamps().next(now: start)
        _ = table.merge(tuple, zone: zone, stamp: stamp, milestones: 0x10, age: 0, now: start)
        #expect(table.record(tuple, zone: zone)?.life.phase == .open)
        // One that says it is pending becomes open by whoever sees the client's segment.
        var pending = ConnectionTable(seed: 3, limit: 10)
        _ = pending.merge(tuple, zone: zone, stamp: stamp, milestones: 0x30, age: 0, now: start)
        #expect(pending.record(tuple, zone: zone)?.life.phase == .opening)
        _ = pending.merge(tuple, zone: zone, stamp: stamp, milestones: 0x10, age: 0, now: start)
        #expect(pending.record(tuple, zone: zone)?.life.phase == .open)
    }

    @Test func `a row is news for an expired connection only if it brings it back`() throws {
        var reply = tuple.reversed
        reply.destinationPort = 2048
        var connections = ConnectionTable(seed: 3, limit: 10)
        var translations = TranslationTable(seed: 3, limit: 10)
        connections.note(tuple, zone: zone, flags: 0x02, now: start)
        _ = translations.note(tuple, reply, zone: zone, isReturn: false, flags: 0x02, now: start)
        let (connection, translation) = (connections.record(tuple, zone: zone), translations.record(tuple, zone: zone))
        let (one, other) = (try #require(connection), try #require(translation))
        // It ended here after 60 s. Other hosts hold it for 75 s, and one of them has seen a later packet.
        let now = start + 65 * second
        for (age, isNews) in [(66 * second, false), (66 * second, false), (0, true)] {
            let merged = connections.merge(
                tuple, zone: zone, stamp: one.stamp, milestones: one.life.milestones, age: age, now: now)
            let tags = translations.merge(
                tuple, reply, zone: zone, stamp: other.stamp, milestones: other.life.milestones, age: age, now: now)
            #expect(merged == (isNews ? .news : .known))
            #expect(tags?.isEmpty == !isNews)
        }
    }

    @Test func `two hosts whose guarded machines both sent have one answered connection`() {
        let blocked = UInt16(ConnectionFlags.blocked)
        var tuple = tuple
        tuple.ipProtocol = IPProtocol.udp
        var one = ConnectionTable(seed: 3, limit: 10)
        var two = ConnectionTable(seed: 5, limit: 10)
        (one.records.stamps, two.records.stamps) = (RowStamps(origin: 1), RowStamps(origin: 2))
        one.note(tuple, zone: zone, flags: blocked, now: start)
        two.note(tuple.reversed, zone: zone, flags: blocked, now: start + second)
        let alone = one.find(tuple, zone: zone, now: start + second)
        #expect(alone == nil, "what one side sends lets nothing in there")
        func tell(_ record: ConnectionTable.Record?, _ table: inout ConnectionTable) -> ConnectionTable.Merged? {
            record.map {
                table.merge(
                    $0.tuple, zone: zone, stamp: $0.stamp, milestones: $0.life.milestones, age: 0, now: start + second)
            }
        }
        #expect(tell(one.record(tuple, zone: zone), &two) == .news)
        #expect(tell(two.record(tuple, zone: zone), &one) == .news)
        for side in [tuple, tuple.reversed] {
            let known = (
                one.find(side, zone: zone, now: start + second), two.find(side, zone: zone, now: start + second)
            )
            #expect(known.0 != nil && known.0 == known.1)
        }
    }
}
