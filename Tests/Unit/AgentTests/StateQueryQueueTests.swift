// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Testing
import Wire

@testable import Agent
@testable import Datapath

@Suite struct StateQueryQueueTests {
    private let port = Wire.Tag(bits: 1)

    private func missed(_ number: UInt16) -> MissedState {
        .connection(
            ConnectionTuple(
                source: IPAddress(IPv4Address(bits: 1)), destination: IPAddress(IPv4Address(bits: 2)),
                sourcePort: number, destinationPort: 80, ipProtocol: IPProtocol.tcp), zone: Wire.Tag(bits: 9))
    }

    private func packet(_ number: UInt16, until: UInt64) -> StateQueryQueue.HeldPacket {
        .init(packet: OwnedPacket(bytes: []), port: port, missed: [missed(number)], until: until)
    }

    @Test func `stray fragments leave room for other packets`() {
        var queue = StateQueryQueue()
        for number in 0..<UInt16(AgentLimits.heldPerPort) where queue.hasRoomForFragment(at: port) {
            var fragment = packet(number, until: 100)
            fragment.packet.key.ipFragment = FragmentKind.later
            queue.hold(fragment)
        }
        #expect(queue.count > 0 && queue.hasRoom(for: port))
    }

    @Test func `an ICMP error waits for all hosts, whatever the first one sends`() {
        var queue = StateQueryQueue()
        var error = packet(1, until: 100)
        error.awaitsAllHosts = true
        queue.hold(error)
        #expect(queue.take([missed(1).tag]).isEmpty)
        #expect(queue.take(unknown: [missed(1).tag], now: 10).count == 1)
    }

    @Test func `who waits leaves when it is known, or when nobody knows it, and does not wait for the same at once`() {
        var queue = StateQueryQueue()
        #expect(queue.admits([missed(1)], at: port, now: 5))
        queue.hold(packet(1, until: 100))
        queue.hold(packet(2, until: 50))
        #expect(queue.due == 50)
        #expect(queue.take([Wire.Tag(bits: 77)]).isEmpty)
        #expect(queue.take([missed(1).tag]).count == 1)
        #expect(queue.takeDue(now: 49).isEmpty)
        #expect(queue.takeDue(now: 50).count == 1)
        #expect(queue.count == 0 && queue.due == .max)
        #expect(!queue.admits([missed(2)], at: port, now: 60), "nobody knew it a moment ago")
        #expect(queue.admits([missed(1)], at: port, now: 60))
        #expect(queue.admits([missed(2)], at: port, now: 60 + AgentLimits.unknownStateNanoseconds))
        _ = queue.take([missed(2).tag])
        #expect(queue.admits([missed(2)], at: port, now: 60), "somebody has told it since")
    }

    @Test func `who waits for what nobody knows leaves, and for more than that stays`() {
        var queue = StateQueryQueue()
        var both = packet(1, until: 100)
        both.missed.append(missed(2))
        queue.hold(both)
        queue.hold(packet(2, until: 100))
        #expect(queue.take(unknown: [missed(3).tag], now: 5).isEmpty)
        #expect(queue.take(unknown: [missed(2).tag], now: 5).map(\.missed) == [[missed(2)]])
        #expect(!queue.admits([missed(2)], at: port, now: 6))
        #expect(queue.take(unknown: [missed(1).tag, missed(2).tag], now: 7).count == 1)
        #expect(queue.count == 0 && queue.due == .max)
    }

    @Test func `one port does not fill the queue`() {
        var queue = StateQueryQueue()
        for number in 0..<UInt16(AgentLimits.heldPerPort) {
            #expect(queue.admits([missed(number)], at: port, now: 1))
            queue.hold(packet(number, until: 10))
        }
        #expect(!queue.admits([missed(999)], at: port, now: 1))
        #expect(queue.admits([missed(999)], at: Wire.Tag(bits: 2), now: 1))
        #expect(!queue.admits([], at: Wire.Tag(bits: 2), now: 1))
    }
}
