// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowState
import FlowTables
import Linux
import Simulation
import TestSupport
import Testing
import Topology
import Wire

@testable import Agent
@testable import Datapath

/// What the flags and ages of flows tell a packet thread about connections.
@Suite struct FlowStatisticsTests {
    /// Machine `one`, at port 1, takes only answers.
    private func filtered() throws -> Scene {
        Scene(
            try draw(
                """
                hosts: { h1: { address: 192.0.2.1 } }
                tenants:
                  t:
                    securityGroups: { closed: { in: [] } }
                    bridges:
                      a:
                        ports:
                          one: { host: h1, interface: one, mac: "0e:00:00:00:01:01", address: 10.0.1.11/24, security: closed }
                          two: { host: h1, interface: two, mac: "0e:00:00:00:01:02", address: 10.0.1.12/24 }
                """))
    }

    /// A segment from `one` to `two`.
    private func segment(_ flags: UInt8) -> [UInt8] {
        Frame.tcp(
            etherSource: MACAddress(bits: 0x0e00_0000_0101), etherDestination: MACAddress(bits: 0x0e00_0000_0102),
            source: address("10.0.1.11"), destination: address("10.0.1.12"), sourcePort: 801, destinationPort: 80,
            flags: flags)
    }

    private var synAck: [UInt8] {
        Frame.tcp(
            etherSource: MACAddress(bits: 0x0e00_0000_0102), etherDestination: MACAddress(bits: 0x0e00_0000_0101),
            source: address("10.0.1.12"), destination: address("10.0.1.11"), sourcePort: 80, destinationPort: 801,
            flags: 0x12)
    }

    @Test(
        arguments: [(0x10, true, .open), (0x10, false, .opening), (0x11, true, .open), (0x14, true, .opening)]
            as [(UInt16, Bool, ConnectionPhase)])
    func `a flow older than the row completes the handshake, if it was used since and has no reset`(
        flags: UInt16, isUsedSince: Bool, phase: ConnectionPhase
    ) throws {
        let scene = try filtered()
        scene.send(segment(0x02), port: 1)
        let flow = try #require(scene.datapath.installed.first { $0.value.key.sourcePort == 801 }?.key)
        scene.send(segment(0x04), port: 1)
        let before = scene.thread.clock()
        scene.advance(100_000_000)
        // The SYN passes another thread, whose message hasn't arrived yet.
        let row = try #require(scene.state.connections(limit: 1) { _ in true }.first)
        var entries = NewLogEntries()
        _ = scene.state.learn(
            .connection(row.original, zone: row.zone, flags: 0x02), now: scene.now, newEntries: &entries)
        scene.send(synAck, port: 2)
        scene.datapath.statistics[flow] = FlowStatistics()
        scene.datapath.statistics[flow]?.tcpFlags = flags
        scene.datapath.statistics[flow]?.usedNanoseconds = isUsedSince ? scene.thread.clock() : before
        scene.advance(1_100_000_000)
        #expect(scene.state.connections(limit: 9) { _ in true }.map(\.life.phase) == [phase])
        #expect(scene.datapath.installed[flow] == nil)
    }

    @Test func `a SYN-ACK in the flow of earlier answers doesn't turn the connection round`() throws {
        let scene = try filtered()
        scene.send(segment(0x02), port: 1)
        scene.send(synAck, port: 2)
        let answers = try #require(scene.datapath.installed.first { $0.value.key.sourcePort == 80 }?.key)
        // The server ends the connection, then answers the next one on the same ports. Flags add up.
        for flags: UInt16 in [0x11, 0x13] {
            scene.datapath.statistics[answers] = FlowStatistics()
            scene.datapath.statistics[answers]?.tcpFlags = flags
            scene.datapath.statistics[answers]?.usedNanoseconds = scene.thread.clock()
            scene.advance(1_100_000_000)
            #expect(scene.state.connections(limit: 9) { _ in true }.map(\.original.sourcePort) == [801])
        }
    }

    @Test func `a connection on the ports of one that was reset is open, whatever the old one's flow says`() throws {
        let scene = try filtered()
        func phase() -> [ConnectionPhase] {
            scene.state.connections(limit: 9) { _ in true }.map(\.life.phase)
        }
        scene.send(segment(0x02), port: 1)
        scene.send(synAck, port: 2)
        scene.send(segment(0x10), port: 1)
        #expect(phase() == [.open])
        // Its flow carries a reset, which is known when statistics are read.
        let flow = try #require(scene.datapath.installed.first { $0.value.key.sourcePort == 801 }?.key)
        func carry(_ flags: UInt16) {
            scene.datapath.statistics[flow] = FlowStatistics()
            scene.datapath.statistics[flow]?.tcpFlags = flags
            scene.datapath.statistics[flow]?.usedNanoseconds = scene.thread.clock()
        }
        // Recently enough that the flow stays, with its counters.
        scene.advance(600_000_000)
        carry(0x14)
        scene.advance(500_000_000)
        #expect(phase() == [.closed] && scene.datapath.installed[flow] != nil)
        scene.advance(100_000_000)
        scene.send(segment(0x02), port: 1)
        #expect(scene.datapath.installed[flow] != nil && scene.datapath.statistics[flow] == nil)
        scene.send(synAck, port: 2)
        carry(0x10)
        scene.advance(1_100_000_000)
        #expect(phase() == [.open])
    }

    /// Ages are seconds since a flow's last packet; `nil`: it carried none. UDP lasts 30 s, and 180 s with an answer.
    @Test(
        arguments: [
            (1, nil, true), (40, nil, false), (nil, nil, false), (40, 40, true), (200, 1, true), (200, 190, false),
        ] as [(UInt64?, UInt64?, Bool)])
    func `a flow of an earlier run brings its connection back only within the lifetime`(
        _ question: UInt64?, _ answer: UInt64?, _ isBack: Bool
    ) throws {
        let one = (mac: MACAddress(bits: 0x0e00_0000_0101), address: address("10.0.1.11"))
        let two = (mac: MACAddress(bits: 0x0e00_0000_0102), address: address("10.0.1.12"))
        let reply = Frame.udp(
            etherSource: two.mac, etherDestination: one.mac, source: two.address, destination: one.address,
            sourcePort: 53, destinationPort: 801, data: [])
        let before = try filtered()
        before.send(
            Frame.udp(
                etherSource: one.mac, etherDestination: two.mac, source: one.address, destination: two.address,
                sourcePort: 801, destinationPort: 53, data: []), port: 1)
        before.send(reply, port: 2)
        let after = try filtered()
        after.advance(1000 * 1_000_000_000)
        let inherited = before.datapath.installed.values.map { flow in
            var statistics = FlowStatistics()
            let age = flow.key.sourcePort == 801 ? question : answer
            statistics.usedNanoseconds = age.map { after.thread.clock() - $0 * 1_000_000_000 } ?? 0
            return InheritedFlow(id: flow.id, key: flow.key, statistics: statistics)
        }
        try #require(inherited.count == 2)
        after.thread.post(.inherit(inherited))
        after.wake()
        after.send(reply, port: 2)
        #expect(after.datapath.sent.last?.actions.isEmpty == !isBack)
    }

    @Test func `a connection opens on the ports of one that has just closed, although old flows carry its handshake`()
        throws
    {
        let scene = try filtered()
        func carry(client: UInt16, server: UInt16) -> [ConnectionPhase] {
            for (id, flow) in scene.datapath.installed {
                scene.datapath.statistics[id, default: FlowStatistics()].tcpFlags |=
                    flow.key.sourcePort == 80 ? server : client
                scene.datapath.statistics[id]?.usedNanoseconds = scene.now
            }
            scene.advance(1_100_000_000)
            return scene.state.connections(limit: 9) { _ in true }.map(\.life.phase)
        }
        scene.send(segment(0x02), port: 1)
        scene.send(synAck, port: 2)
        #expect(carry(client: 0x11, server: 0x11) == [.closing])
        scene.send(segment(0x02), port: 1)
        #expect(carry(client: 0x10, server: 0x12) == [.open])
    }
}
