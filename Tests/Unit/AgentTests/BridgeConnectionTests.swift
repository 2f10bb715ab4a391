// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Testing
import Wire

@testable import Agent

/// A machine's end of a connection. It keeps nothing that comes out of order, and acknowledges all that comes.
private struct Machine {
    let bytes: [UInt8]
    /// Whether FIN follows them.
    let ends: Bool
    /// Sequence number of the first of them.
    let first: UInt32
    var acknowledged = 0
    var sent = 0
    /// Sequence number of the server's next byte.
    var expected: UInt32
    var received: [UInt8] = []
    var window: UInt16 = 0xffff

    func segment(_ data: some Sequence<UInt8> = [], isLast: Bool = false) -> TCPSegment {
        TCPSegment(
            sequence: first &+ UInt32(sent), acknowledgement: expected,
            flags: TCPFlags.ack | (isLast ? TCPFlags.fin : 0), window: window, data: Array(data))
    }

    /// So many bytes more, if there are any.
    mutating func next(_ count: Int) -> [TCPSegment] {
        guard sent < bytes.count + (ends ? 1 : 0) else { return [] }
        let data = bytes.dropFirst(sent).prefix(count)
        let segment = segment(data, isLast: ends && sent + data.count == bytes.count)
        sent += segment.length
        return [segment]
    }

    /// Takes a segment; returns its acknowledgement, if it gets one.
    mutating func take(_ segment: TCPSegment) -> [TCPSegment] {
        acknowledged = max(acknowledged, Int(Int32(bitPattern: segment.acknowledgement &- first)))
        sent = max(sent, acknowledged)
        if segment.length == 0 { return [] }
        if segment.sequence == expected {
            received += segment.data
            expected &+= UInt32(segment.length)
        }
        return [self.segment()]
    }

    /// The messages that came whole.
    var messages: [[UInt8]] {
        var (list, at) = ([[UInt8]](), 0)
        while at + 2 <= received.count {
            let end = at + 2 + Int(received[at]) << 8 + Int(received[at + 1])
            if end > received.count { break }
            list.append(Array(received[at + 2..<end]))
            at = end
        }
        return list
    }
}

extension BridgeConnection {
    fileprivate mutating func take(
        _ list: [TCPSegment], now: UInt64 = 0
    ) -> (segments: [TCPSegment], questions: [DNSQuery]) {
        var all: (segments: [TCPSegment], questions: [DNSQuery]) = ([], [])
        for segment in list {
            let step: (segments: [TCPSegment], requests: [Request]) = take(segment, now: now)
            all.segments += step.segments
            for case .question(let query) in step.requests { all.questions.append(query) }
        }
        return all
    }
}

/// The server's end of TCP connections by which machines ask for names.
@Suite struct BridgeConnectionTests {
    private static let millisecond: UInt64 = 1_000_000

    private func stream(_ queries: [DNSQuery]) -> [UInt8] {
        queries.flatMap { query in
            let bytes = query.encoded()
            return [UInt8(bytes.count >> 8), UInt8(bytes.count & 0xff)] + bytes
        }
    }

    private func queries(_ count: Int) -> [DNSQuery] {
        (0..<count).map { DNSQuery(id: UInt16($0), "name\($0).example", type: 1) }
    }

    /// Both ends behind the handshake; sequence numbers pass zero soon.
    private func connect(
        _ bytes: [UInt8], ends: Bool = false, segmentSize: UInt16? = 1460
    ) -> (server: BridgeConnection, machine: Machine) {
        let syn = TCPSegment(
            sequence: 0xffff_fff0, flags: TCPFlags.syn, window: 0xffff, maximumSegmentSize: segmentSize)
        let server = BridgeConnection(syn, start: 0xffff_ff00, now: 0)
        #expect(server.opening.acknowledgement == 0xffff_fff1)
        let machine = Machine(bytes: bytes, ends: ends, first: 0xffff_fff1, expected: server.start &+ 1)
        return (server, machine)
    }

    @Test func `questions are put together from pieces, and each piece is acknowledged`() {
        let bytes = stream(queries(2))
        for cut in 1..<bytes.count {
            var (server, machine) = connect(bytes)
            var names: [String] = []
            for count in [cut, bytes.count - cut] {
                let step = server.take(machine.next(count))
                #expect(step.segments.map(\.acknowledgement) == [machine.first &+ UInt32(machine.sent)])
                names += step.questions.map(\.name)
            }
            #expect(names == ["name0.example", "name1.example"], "cut at \(cut)")
        }
    }

    @Test func `answers come whole, whatever is lost on the way`() {
        var random = SeededRandom(seed: SeededRandom.seed)
        for _ in 0..<60 {
            let asked = queries(Int.random(in: 1...6, using: &random))
            let size = ([nil, 100, 536, 1460] as [UInt16?]).randomElement(using: &random) ?? nil
            var (server, machine) = connect(stream(asked), ends: true, segmentSize: size)
            var (open, answers) = ([DNSQuery](), [UInt16: [UInt8]]())
            for step in 1...4000 as ClosedRange<UInt64> where !server.isOver {
                let now = step * 50 * Self.millisecond
                var toMachine = server.tick(now: now)
                if !open.isEmpty, Int.random(in: 0..<3, using: &random) == 0 {
                    let query = open.remove(at: Int.random(in: 0..<open.count, using: &random))
                    let rest = [UInt8](repeating: UInt8(query.id), count: Int.random(in: 0...20_000, using: &random))
                    answers[query.id] = [0, UInt8(query.id)] + rest
                    toMachine += server.answer([0, UInt8(query.id)] + rest, now: now)
                }
                var toServer = machine.next(Int.random(in: 1...60, using: &random))
                // What isn't acknowledged is sent again.
                if toServer.isEmpty { machine.sent = machine.acknowledged }
                while !toServer.isEmpty || !toMachine.isEmpty {
                    for segment in toServer where Int.random(in: 0..<20, using: &random) > 0 {
                        let step = server.take([segment], now: now)
                        toMachine += step.segments
                        open += step.questions
                    }
                    toServer = []
                    for segment in toMachine where Int.random(in: 0..<20, using: &random) > 0 {
                        #expect(segment.data.count <= size ?? 536)
                        toServer += machine.take(segment)
                    }
                    toMachine = []
                }
            }
            #expect(server.isOver && answers.count == asked.count, "seed \(SeededRandom.seed)")
            #expect(
                machine.messages.sorted { $0[1] < $1[1] } == answers.sorted { $0.key < $1.key }.map(\.value),
                "seed \(SeededRandom.seed)")
        }
    }

    @Test func `no more is sent than the machine takes, and a closed window is asked`() {
        var (server, machine) = connect(stream(queries(1)))
        machine.window = 0
        _ = server.take(machine.next(100))
        var sent = server.answer([UInt8](repeating: 7, count: 998), now: 0)
        sent += server.tick(now: 100 * Self.millisecond)
        #expect(sent.isEmpty)
        sent = server.tick(now: 300 * Self.millisecond)
        #expect(sent.map(\.data.count) == [1])
        // It opens a little, and then enough.
        machine.window = 100
        var sizes: [Int] = []
        while let next = sent.first {
            sent = server.take(machine.take(next)).segments
            sizes += sent.map(\.data.count)
            if sizes.count == 2 { machine.window = 2000 }
        }
        #expect(sizes == [100, 100, 799] && machine.messages.map(\.count) == [998])
    }

    @Test func `a lost segment is sent again when three later ones came, and otherwise by time`() {
        var (server, machine) = connect(stream(queries(1)))
        _ = server.take(machine.next(100))
        let segments = server.answer([UInt8](repeating: 7, count: 6000), now: 0)
        #expect(segments.map(\.data.count) == [1220, 1220, 1220, 1220, 1122])
        let again = segments.dropFirst().map { server.take(machine.take($0)).segments }
        #expect(again == [[], [], [segments[0]], []])
        // Ever later, until the machine counts as gone.
        var times: [UInt64] = []
        for tenth in 1...400 as ClosedRange<UInt64> where !server.isOver {
            let sent = server.tick(now: tenth * 100 * Self.millisecond)
            if sent.isEmpty { continue }
            times.append(tenth)
            #expect(sent == [segments[0]] || server.isOver)
        }
        #expect(server.isOver && times == [3, 8, 18, 38, 78, 158, 318])
    }

    @Test func `a connection that nobody uses is closed`() {
        var (server, machine) = connect(stream(queries(1)))
        _ = server.take(machine.next(100))
        // An answer is waited for.
        var sent = server.tick(now: 20_000 * Self.millisecond)
        #expect(sent.isEmpty)
        for segment in server.answer([1, 2, 3], now: 20_000 * Self.millisecond) {
            _ = server.take(machine.take(segment), now: 20_000 * Self.millisecond)
        }
        sent = server.tick(now: 29_000 * Self.millisecond)
        #expect(sent.isEmpty && machine.messages == [[1, 2, 3]])
        sent = server.tick(now: 30_000 * Self.millisecond)
        #expect(sent.map { $0.flags & TCPFlags.fin } == [TCPFlags.fin])
        for segment in sent { _ = server.take(machine.take(segment)) }
        #expect(server.isOver)
    }

    @Test func `who doesn't know the server's numbers gets a reset, and what isn't DNS ends the connection`() {
        var (server, machine) = connect(stream(queries(1)))
        let number = machine.expected
        for wrong in [number &+ 1, number &- 1] {
            (machine.expected, machine.sent) = (wrong, 0)
            let step = server.take(machine.next(100))
            #expect(step.questions.isEmpty && step.segments.map(\.flags) == [TCPFlags.rst] && !server.isOver)
        }
        (machine.expected, machine.sent) = (number, 0)
        let step = server.take([machine.segment([0, 3, 1, 2, 3])])
        #expect(step.segments.map(\.flags) == [TCPFlags.rst | TCPFlags.ack] && server.isOver)
    }

    @Test(arguments: [0, 1, 0x7fff_ffff, 0x8000_0000, 0x8000_0001, 0xffff_fffe] as [UInt32])
    func `acknowledgements from any distance are borne, also behind gigabytes of answers`(distance: UInt32) {
        let syn = TCPSegment(sequence: 7, acknowledgement: 0, flags: TCPFlags.syn, window: 0xffff)
        var connection = BridgeConnection(syn, start: 99, now: 1)
        for sequence in [UInt32(8), 9] {
            _ = connection.take(
                TCPSegment(
                    sequence: sequence, acknowledgement: 100 &+ distance, flags: TCPFlags.ack, window: 0xffff,
                    data: [0]), now: 2)
            _ = connection.tick(now: 3)
        }
    }

    @Test func `any segments are borne`() {
        var random = SeededRandom(seed: SeededRandom.seed)
        for _ in 0..<300 {
            var (server, _) = connect([])
            for step in 0..<100 as Range<UInt64> where !server.isOver {
                let near = (-3...300).randomElement(using: &random) ?? 0
                let segment = TCPSegment(
                    sequence: 0xffff_fff1 &+ UInt32(truncatingIfNeeded: near),
                    acknowledgement: server.start &+ UInt32.random(in: 0...3000, using: &random),
                    flags: [0x10, 0x10, 0x10, 0x10, 0x11, 0x18, 0x12, 0x02, 0x00, 0x14]
                        .randomElement(using: &random) ?? 0,
                    window: UInt16.random(in: 0...2000, using: &random),
                    data: stream(queries(Int.random(in: 0...4, using: &random))))
                let now = step * 100 * Self.millisecond
                let (segments, questions) = server.take([segment], now: now)
                var sent = segments.count + server.tick(now: now).count
                for question in questions where !server.isOver {
                    let answer = [UInt8](repeating: 0, count: Int.random(in: 0...9000, using: &random))
                    sent += server.answer([0, UInt8(question.id)] + answer, now: now).count
                }
                // Each step sends a window of segments at most; windows may be small.
                #expect(sent < 200, "seed \(SeededRandom.seed)")
            }
        }
    }
}
