// SPDX-License-Identifier: Apache-2.0
import Datapath
import Linux
import Testing
import Wire

/// The table of connections, of every engine. Port 0 has the client and port 1 the server.
extension ConformanceTests {
    private struct Talk {
        let bench: Bench
        let tracker: any ConnectionTracker
        let zone: TrackingZone
        let tuple: ConnectionTuple

        var phase: TrackingPhase? { tracker.find(tuple.reversed, in: zone, now: monotonicNanoseconds())?.phase }

        func frame(_ flags: UInt8, isReturn: Bool = false, _ sequence: UInt32 = 0, _ seen: UInt32 = 0) -> [UInt8] {
            let tuple = isReturn ? tuple.reversed : tuple
            return Frame.tcp(
                etherSource: MACAddress(bits: 0x0e0a), etherDestination: MACAddress(bits: 0x0e0b), source: tuple.source,
                destination: tuple.destination, sourcePort: tuple.sourcePort, destinationPort: tuple.destinationPort,
                sequence: sequence, acknowledgement: seen, flags: flags)
        }

        func passes(_ flags: UInt8, isReturn: Bool = false, _ sequence: UInt32 = 0, _ seen: UInt32 = 0) throws {
            let sent = frame(flags, isReturn: isReturn, sequence, seen)
            try bench.send(sent, into: isReturn ? 1 : 0)
            #expect(try bench.receive(from: isReturn ? 0 : 1) == sent)
        }

        func isUnknown(_ frame: [UInt8], at port: Int) throws -> Bool {
            try bench.send(frame, into: port)
            return try bench.upcall().key.foundZone == 0
        }

        /// Installs the flows of a port.
        func track(_ port: Int, in zone: TrackingZone) {
            func install(_ flags: UInt8, under bits: UInt16, found: UInt32?, _ actions: [Action]) {
                var key = parse(frame(flags))
                (key.inPort, key.foundZone) = (bench.numbers[port].value, found)
                var mask = FlowMask()
                for field in [FlowField.inPort, .recirculationID, .etherType, .ipProtocol] { mask.include(field) }
                mask.bits.tcpFlags = bits
                bench.install(Flow(key: key, mask: mask, actions: actions))
            }
            let output = Action.output(bench.numbers[port == 0 ? 1 : 0])
            install(0x02, under: 0x12, found: nil, [.track(.begin, zone, tuple.family), output])
            install(0x10, under: 0x10, found: nil, [.track(.lookUp, zone, tuple.family)])
            install(0x10, under: 0x10, found: zone.id, [output])
        }
    }

    private func talk(_ bench: Bench, _ network: String) throws -> Talk {
        let tracker = try #require(bench.datapath.tracker)
        let tuple = ConnectionTuple(
            source: try #require(IPAddress(network + "1")), destination: try #require(IPAddress(network + "2")),
            sourcePort: 40_000, destinationPort: 80, ipProtocol: IPProtocol.tcp)
        let zone = TrackingZone(id: 17, slot: tracker.hasZones ? 0x8011 : 0)
        let talk = Talk(bench: bench, tracker: tracker, zone: zone, tuple: tuple)
        for port in 0...1 { talk.track(port, in: zone) }
        return talk
    }

    @Test(arguments: Engines.all, ["10.0.0.", "fd00::"])
    func `a tracked connection goes through its phases, and its ports can be used again`(
        _ kind: DatapathKind, _ network: String
    ) throws {
        try Bench.run(kind) { bench in
            let talk = try talk(bench, network)
            let script: [(flags: UInt8, isReturn: Bool, sequence: UInt32, seen: UInt32, phase: TrackingPhase)] = [
                (0x02, false, 10, 0, .synSent), (0x12, true, 50, 11, .synReceived), (0x10, false, 11, 51, .open),
                (0x11, true, 51, 11, .closing), (0x11, false, 11, 52, .closing), (0x10, true, 52, 12, .closed),
                (0x02, false, 900, 0, .synSent), (0x14, true, 0, 901, .reset),
            ]
            for step in script {
                try talk.passes(step.flags, isReturn: step.isReturn, step.sequence, step.seen)
                // The kernel forgets at once what was reset before any answer.
                #expect(talk.phase ?? .reset == step.phase)
            }
        }
    }

    @Test(arguments: Engines.all, ["10.0.0.", "fd00::"])
    func `segments are unknown before the SYN, in another zone, and after the connection was removed`(
        _ kind: DatapathKind, _ network: String
    ) throws {
        try Bench.run(kind) { bench in
            let talk = try talk(bench, network)
            let answer = talk.frame(0x10, isReturn: true, 51, 11)
            #expect(try talk.isUnknown(answer, at: 1))
            try talk.passes(0x02, 10)
            #expect(try talk.isUnknown(talk.frame(0x10, 11, 51), at: 0), "the answer hasn't passed")
            try talk.passes(0x12, isReturn: true, 50, 11)
            talk.track(2, in: TrackingZone(id: 18, slot: talk.tracker.hasZones ? 0x8012 : 0))
            try bench.send(answer, into: 2)
            #expect(try bench.upcall().key.foundZone != 18)
            var all: [DatapathConnection] = []
            let now = monotonicNanoseconds()
            try talk.tracker.sweep(now: now) { all.append($0) }
            #expect(all.map(\.tuple) == [talk.tuple] && all.map(\.zone) == [talk.zone])
            try wait("it to age by Selvage's timeouts, not the host's") {
                let now = monotonicNanoseconds()
                return talk.tracker.find(talk.tuple, in: talk.zone, now: now).map { $0.used < now } == true
            }
            all.forEach(talk.tracker.remove)
            #expect(try talk.isUnknown(answer, at: 1))
        }
    }
}
