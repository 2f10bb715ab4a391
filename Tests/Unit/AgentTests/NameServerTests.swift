// SPDX-License-Identifier: Apache-2.0
import Simulation
import Synchronization
import TestSupport
import Testing
import Topology
import Wire

@testable import Agent

/// Machines that ask their bridge for names by TCP, packet by packet.
@Suite struct NameServerTests {
    private static let drawing = """
        hosts: { h1: { address: 192.0.2.1 } }
        tunnel: vxlan
        tenants:
          t:
            bridges:
              a:
                subnet: 10.0.1.0/24
                dns: { server: 10.0.1.1, forward: [9.9.9.9] }
                ports: { vm: { host: h1, interface: vm, mac: "0e:00:00:00:01:01", address: 10.0.1.11/24 } }
        """

    /// Sends a segment, and returns what the machine gets.
    private func send(_ segment: TCPSegment, _ scene: Scene, port: UInt16 = 4000) -> [TCPSegment] {
        scene.datapath.sent.removeAll()
        scene.send(
            Frame.tcp(
                etherSource: MACAddress(bits: 0x0e00_0000_0101),
                etherDestination: Port.derivedMAC(of: "dhcp t/a"), source: address("10.0.1.11"),
                destination: address("10.0.1.1"), sourcePort: port, destinationPort: 53, sequence: segment.sequence,
                acknowledgement: segment.acknowledgement, flags: UInt8(segment.flags), data: segment.data), port: 1)
        return received(scene)
    }

    private func received(_ scene: Scene) -> [TCPSegment] {
        scene.datapath.sent.compactMap { $0.actions.isEmpty ? nil : TCPSegment(Array($0.bytes[34...])) }
    }

    private func framed(_ message: [UInt8]) -> [UInt8] {
        [UInt8(message.count >> 8), UInt8(message.count & 0xff)] + message
    }

    @Test func `names of the tenant and of others are answered`() throws {
        let scene = Scene(try draw(Self.drawing))
        let opening = try #require(send(TCPSegment(sequence: 99, flags: TCPFlags.syn), scene).first)
        #expect(opening.flags == TCPFlags.syn | TCPFlags.ack && opening.acknowledgement == 100)
        let own = DNSQuery(id: 1, "vm.a.t.internal", type: 1)
        var segment = TCPSegment(
            sequence: 100, acknowledgement: opening.sequence &+ 1, flags: TCPFlags.ack, data: framed(own.encoded()))
        let answer = send(segment, scene).flatMap(\.data)
        #expect(answer == framed(own.answer([DNSQuery.Record(address("10.0.1.11"), seconds: 30)])))
        // The world's names come when others have answered.
        let query = DNSQuery(id: 2, "www.example.com", type: 1)
        segment.sequence += UInt32(segment.data.count)
        segment.acknowledgement &+= UInt32(answer.count)
        segment.data = framed(query.encoded())
        #expect(send(segment, scene).map(\.data) == [[]])
        let question = try #require(scene.questions.list.withLock { $0.first })
        #expect(question.query.name == "www.example.com" && question.resolvers == [address("9.9.9.9")])
        let long = [UInt8](repeating: 7, count: 600)
        scene.datapath.sent.removeAll()
        scene.thread.post(.deliver(long, to: question))
        scene.wake()
        #expect(received(scene).flatMap(\.data) == framed(long))
        // Another connection from the same port has nothing to do with it. Initial sequence numbers follow the clock.
        scene.advance(1_000_000)
        _ = send(TCPSegment(sequence: 7, flags: TCPFlags.syn), scene)
        scene.datapath.sent.removeAll()
        scene.thread.post(.deliver(long, to: question))
        scene.wake()
        #expect(received(scene).isEmpty)
    }

    @Test func `where there are too many connections, one that nobody uses ends`() throws {
        let scene = Scene(try draw(Self.drawing))
        let count = UInt16(AgentLimits.bridgeConnectionsPerPort)
        for port in 0..<count {
            #expect(send(TCPSegment(sequence: 1, flags: TCPFlags.syn), scene, port: 4000 + port).count == 1)
        }
        let replies = send(TCPSegment(sequence: 1, flags: TCPFlags.syn), scene, port: 5000)
        #expect(replies.map { $0.flags & TCPFlags.rst } == [TCPFlags.rst, 0])
        // What belongs to none is refused.
        let stray = TCPSegment(sequence: 1, acknowledgement: 5, flags: TCPFlags.ack, data: [1])
        #expect(send(stray, scene, port: 6000).map(\.flags) == [TCPFlags.rst])
    }
}
