// SPDX-License-Identifier: Apache-2.0
import Datapath
import Linux
import Testing
import Wire

/// The connection table of every datapath. Port 0 has the client and its zone, and port 1 the server.
extension ConformanceTests {
    private struct Conversation {
        let bench: Bench
        let tracker: any ConnectionTracker
        let zone: UInt16
        /// Requests as the client sends them, and as the server gets them.
        var tuple: ConnectionTuple
        var translated: ConnectionTuple
        var label = TrackingLabel(isClient: true, peer: 0xabcde)

        init(_ bench: Bench, _ network: String, _ ipProtocol: UInt8) throws {
            self.bench = bench
            tracker = try #require(bench.datapath.tracker)
            zone = tracker.hasZones ? 0x8011 : 0
            tuple = ConnectionTuple(
                source: try #require(IPAddress(network + "1")), destination: try #require(IPAddress(network + "9")),
                sourcePort: 40_000, destinationPort: 80, ipProtocol: ipProtocol)
            translated = tuple
            (translated.destination, translated.destinationPort) = (try #require(IPAddress(network + "2")), 8080)
            label.target = TrackingLabel.hash(ofTarget: translated.destination, port: 8080)
            (label.clientMAC, label.nextHopMAC) = (MACAddress(bits: 0x0e0a), MACAddress(bits: 0x0e0b))
            install(at: 0, nil, nil, [.track(.lookUp(TrackingPass(.sent, zone: zone)))])
            install(at: 1, nil, nil, [.track(.lookUp(TrackingPass(.reply, zone: zone)))])
            install(at: 0, .sent, TrackingMatch(label, isReply: false), commit)
            install(at: 1, .reply, TrackingMatch(label, isReply: true), [.output(bench.numbers[0])])
        }

        var entry: DatapathConnection? { tracker.find(translated.reversed, in: zone, now: monotonicNanoseconds()) }

        private var commit: [Action] {
            var commit = TrackingCommit(zone: zone, label, for: parse(frame(tuple)))
            commit.nat = .destination(translated.destination, port: translated.destinationPort)
            return [.track(.commit(commit)), .output(bench.numbers[1])]
        }

        func allowNew() { install(at: 0, .sent, nil, commit) }

        func install(at port: Int, _ pass: TrackingPass.Kind?, _ match: TrackingMatch?, _ actions: [Action]) {
            var (key, mask) = (parse(frame(tuple)), FlowMask())
            key.inPort = bench.numbers[port].value
            for field in [FlowField.inPort, .recirculationID, .etherType, .ipProtocol] { mask.include(field) }
            if let pass {
                key.recirculationID = TrackingPass(pass, zone: zone).id
                key.trackingMatch = match
                for field in [FlowField.trackedState, .trackedPeer, .trackedTarget, .trackedNextHop] {
                    mask.include(field)
                }
            }
            bench.install(Flow(key: key, mask: mask, actions: actions))
        }

        func frame(_ tuple: ConnectionTuple, _ flags: UInt8 = 0x10, _ sequence: UInt32 = 0, _ seen: UInt32 = 0)
            -> [UInt8]
        {
            if tuple.ipProtocol == IPProtocol.udp {
                return Frame.udp(
                    etherSource: label.clientMAC, etherDestination: label.nextHopMAC, source: tuple.source,
                    destination: tuple.destination,
                    sourcePort: tuple.sourcePort, destinationPort: tuple.destinationPort,
                    data: [UInt8](repeating: 7, count: 20))
            }
            return Frame.tcp(
                etherSource: label.clientMAC, etherDestination: label.nextHopMAC, source: tuple.source,
                destination: tuple.destination, sourcePort: tuple.sourcePort, destinationPort: tuple.destinationPort,
                sequence: sequence, acknowledgement: seen, flags: flags)
        }

        func passes(_ flags: UInt8, isReply: Bool = false, _ sequence: UInt32 = 0, _ seen: UInt32 = 0) throws {
            try bench.send(frame(isReply ? translated.reversed : tuple, flags, sequence, seen), into: isReply ? 1 : 0)
            let received = try bench.receive(from: isReply ? 0 : 1)
            #expect(received == frame(isReply ? tuple.reversed : translated, flags, sequence, seen))
        }

        func isUnknownReply(at port: Int) throws -> Bool {
            try bench.send(frame(translated.reversed, 0x10, 51, 11), into: port)
            let key = try bench.upcall().key
            return key.trackingPass?.kind == .reply && key.trackingMatch == nil && key.tuple == translated.reversed
        }
    }

    private func withEachProtocol(
        _ kind: DatapathKind, _ network: String, _ body: @escaping @Sendable (Conversation) throws -> Void
    ) throws {
        for ipProtocol in [IPProtocol.tcp, IPProtocol.udp] {
            try Bench.run(kind) { try body(Conversation($0, network, ipProtocol)) }
        }
    }

    @Test(arguments: Engines.all, ["10.0.0.", "fd00::"])
    func `a translated connection goes through its phases, and its ports can be used again`(
        _ kind: DatapathKind, _ network: String
    ) throws {
        try Bench.run(kind) { bench in
            let talk = try Conversation(bench, network, IPProtocol.tcp)
            talk.allowNew()
            let script: [(flags: UInt8, isReply: Bool, sequence: UInt32, seen: UInt32, phase: TrackingPhase)] = [
                (0x02, false, 10, 0, .synSent), (0x12, true, 50, 11, .synReceived), (0x10, false, 11, 51, .open),
                (0x11, true, 51, 11, .closing), (0x11, false, 11, 52, .closing), (0x10, true, 52, 12, .closed),
                (0x02, false, 900, 0, .synSent), (0x14, true, 0, 901, .reset),
            ]
            for step in script {
                try talk.passes(step.flags, isReply: step.isReply, step.sequence, step.seen)
                // The kernel forgets at once what was reset before any reply.
                #expect(talk.entry?.phase ?? .reset == step.phase)
            }
        }
    }

    @Test(arguments: Engines.all, ["10.0.0.", "fd00::"])
    func `replies are unknown before the request, in another zone, and after removal`(
        _ kind: DatapathKind, _ network: String
    ) throws {
        try withEachProtocol(kind, network) { talk in
            talk.allowNew()
            #expect(try talk.isUnknownReply(at: 1))
            try talk.passes(0x02, 10)
            try talk.passes(0x12, isReply: true, 50, 11)
            if talk.tracker.hasZones {
                talk.install(at: 2, nil, nil, [.track(.lookUp(TrackingPass(.reply, zone: talk.zone + 1)))])
                #expect(try talk.isUnknownReply(at: 2))
            }
            var all: [DatapathConnection] = []
            try talk.tracker.sweep(.active, now: monotonicNanoseconds()) { all.append($0) }
            #expect(
                all.map(\.tuple) == [talk.tuple] && all.map(\.translated) == [talk.translated]
                    && all.map(\.label) == [talk.label])
            try wait("it to age by Selvage's timeouts, not the host's") {
                let now = monotonicNanoseconds()
                return talk.tracker.find(talk.tuple, in: talk.zone, now: now).map {
                    (now - 5_000_000_000..<now).contains($0.used)
                } == true
            }
            all.forEach(talk.tracker.remove)
            #expect(try talk.isUnknownReply(at: 1))
        }
    }

    @Test(arguments: Engines.all, ["10.0.0.", "fd00::"])
    func `a loaded entry continues a connection, with its source port`(_ kind: DatapathKind, _ network: String) throws {
        try withEachProtocol(kind, network) { talk in
            var talk = talk
            talk.translated.sourcePort = 2000
            let now = monotonicNanoseconds()
            let entry = DatapathConnection(
                zone: talk.zone, talk.tuple, translated: talk.translated, talk.label, used: now)
            #expect([1, 2].map { _ in talk.tracker.add(entry, now: now) } == [true, false])
            try talk.passes(0x10, isReply: true, 5_000_000, 70_000)
            try talk.passes(0x10, 70_000, 5_000_000)
        }
    }

    @Test(arguments: Engines.all, ["10.0.0.", "fd00::"])
    func `a loaded closed entry passes late replies, and a SYN replaces it`(_ kind: DatapathKind, _ network: String)
        throws
    {
        try Bench.run(kind) { bench in
            let talk = try Conversation(bench, network, IPProtocol.tcp)
            talk.allowNew()
            let now = monotonicNanoseconds()
            var entry = DatapathConnection(
                zone: talk.zone, talk.tuple, translated: talk.translated, talk.label, used: now)
            entry.phase = .closed
            #expect(talk.tracker.add(entry, now: now))
            try talk.passes(0x10, isReply: true, 5_000_000, 70_000)
            #expect(talk.entry?.phase == .closed)
            try talk.passes(0x02, 900_000)
            #expect(talk.entry?.phase == .synSent)
        }
    }

    @Test(arguments: Engines.all, ["10.0.0.", "fd00::"])
    func `an entry keeps its last use when parked, and its NAT when it becomes a reservation`(
        _ kind: DatapathKind, _ network: String
    ) throws {
        try withEachProtocol(kind, network) { talk in
            talk.allowNew()
            try talk.passes(0x02, 10)
            try talk.passes(0x12, isReply: true, 50, 11)
            var entry = try #require(talk.entry)
            #expect(entry.timeoutSeconds == entry.phase.seconds)
            talk.tracker.park(entry, now: monotonicNanoseconds())
            let parked = try #require(talk.entry)
            #expect(parked.timeoutSeconds == .max && parked.used + 3_000_000_000 > entry.used)

            entry.label.peer = TrackingLabel.reservationPeer
            talk.tracker.update(entry)
            #expect(talk.entry?.label == entry.label && talk.entry?.translated == talk.translated)
            try talk.bench.send(talk.frame(talk.tuple, 0x10, 11, 51), into: 0)
            #expect(try talk.bench.upcall().key.trackingMatch?.label.isReservation == true)
            #expect(talk.entry?.timeoutSeconds != .max)
        }
    }

    @Test(arguments: Engines.all, ["10.0.0.", "fd00::"])
    func `two connections from one source port to one server stay apart`(_ kind: DatapathKind, _ network: String) throws
    {
        try withEachProtocol(kind, network) { first in
            first.allowNew()
            try first.passes(0x02, 10)
            var second = first
            second.tuple.destinationPort = 81
            try first.bench.send(second.frame(second.tuple, 0x02, 10), into: 0)
            let received: [UInt8]? = try first.bench.receive(from: 1)
            second.translated.sourcePort = parse(received ?? []).sourcePort
            #expect(second.translated != first.translated)
            for talk in [first, second] { try talk.passes(0x12, isReply: true, 50, 11) }
        }
    }
}
