// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import TestSupport
import Testing
import Topology
import Wire

@testable import Agent

/// Rows and limits of the connections that a datapath tracks.
@Suite struct CollectorTests {
    private let tracker = UserspaceTracker()
    private let state = StateTable()
    private let bridge = Wire.Tag.bridge(DevicePath(tenant: "t", name: "b"))
    private let start: UInt64 = 10_000_000_000

    private func plan(_ settings: String = "", sharedWith networks: [Prefix]? = nil) throws -> TrackingPlan {
        let port = "a: { host: h1, interface: tap1, address: 10.0.0.1/24, security: g }"
        let tenant = "\(settings) securityGroups: { g: {} }, bridges: { b: { ports: { \(port) } } }"
        let topology = try draw("{ hosts: { h1: { address: 192.0.2.1 } }, tenants: { t: { \(tenant) } } }")
        return TrackingPlan(topology, bound: topology.ports.keys, sharedWith: networks)
    }

    private func tuple(_ port: UInt16) -> ConnectionTuple {
        ConnectionTuple(
            source: IPAddress(IPv4Address(bits: 0x0a00_0001)), destination: IPAddress(IPv4Address(bits: 0x0a00_0002)),
            sourcePort: port, destinationPort: 80, ipProtocol: IPProtocol.tcp)
    }

    private func open(_ ports: Range<UInt16>) throws -> (ConnectionCollector, TrackingZone) {
        let (plan, collector) = (try plan(), ConnectionCollector(tracker, state) { _ in })
        let zone = try #require(plan.zones(state).values.first)
        collector.follow(plan, tracked: Set(plan.zones(state).keys), nil)
        for tuple in ports.map(tuple) {
            #expect(tracker.begin(tuple, in: zone, now: start))
            #expect(tracker.follow(tuple.reversed, flags: 0x12, in: zone, now: start))
            #expect(tracker.follow(tuple, flags: 0x10, in: zone, now: start))
        }
        return (collector, zone)
    }

    @Test func `only a connection that lasts gets a row, which ends with it`() throws {
        let (collector, zone) = try open(1..<3)
        collector.step(now: start)
        _ = tracker.follow(tuple(1), flags: TCPFlags.rst, in: zone, now: start)
        collector.step(now: start + ConnectionCollector.stepInterval)
        #expect([1, 2].map { state.life(of: tuple($0), zone: bridge, now: start)?.phase } == [nil, .open])
        _ = tracker.follow(tuple(2), flags: TCPFlags.rst, in: zone, now: start + 500_000_000)
        collector.step(now: start + 1_000_000_000)
        #expect(state.life(of: tuple(2), zone: bridge, now: start)?.phase == .closed)
    }

    @Test func `connections over a port's limit are removed, also if another host told of them first`() throws {
        state.set(
            connections: [.tenant("t"): ConnectionBounds(perPort: 10, perTenant: 99)], translations: [:], lifetimes: [:]
        )
        let (collector, _) = try open(0..<16)
        var entries = NewLogEntries()
        _ = state.adopt(tuple(0), zone: bridge, phase: .open, used: start, owner: nil, newEntries: &entries)
        collector.collectAll(now: start)
        #expect(tracker.occupancy.count == 10)
        #expect(try plan().zones(state).isEmpty)
    }

    @Test func `own lifetimes, low limits and the host's addresses in a table without zones keep rows`() throws {
        #expect(try plan("lifetimes: { tcpClosing: 2 },").zones(state).isEmpty)
        #expect(try plan("limits: { connectionsPerPort: 100 },").zones(state).isEmpty)
        #expect(try plan(sharedWith: [Prefix(tuple(1).source, length: 8)]).zones(state).isEmpty)
        #expect(try plan(sharedWith: []).zones(state).values.map(\.slot) == [0])
    }

    @Test func `a million missed connections don't deepen the stack`() {
        state.onMissingConnection { _, _ in false }
        #expect((0..<1_000_000).allSatisfy { _ in state.connection(tuple(1), zone: bridge, flags: 0x10) == nil })
    }
}
