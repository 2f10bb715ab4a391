// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Simulation
import TestSupport
import Testing
import Topology
import Wire

@testable import Agent

/// Rows and limits of the connections that a datapath tracks.
@Suite struct CollectorTests {
    private let tracker = UserspaceTracker()
    private let state = StateTable()
    private let collector: ConnectionCollector
    private let client = PortPath(device: DevicePath(tenant: "t", name: "b"), name: "a")
    private let start: UInt64 = 10_000_000_000
    private let second: UInt64 = 1_000_000_000

    init() { collector = ConnectionCollector(tracker, state) { _ in } }

    private func fabric(_ settings: String = "", serverGroup: String = "") throws -> Fabric {
        let text = """
            hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
            tenants:
              t:
                \(settings)
                securityGroups: { shut: {} }
                bridges:
                  b: { subnet: 10.0.0.0/24, ports: { a: { host: h1, interface: tap1, mac: "0e:00:00:00:00:01", address: 10.0.0.1/24, security: shut } } }
                  c: { subnet: 10.0.1.0/24, ports: { s: { host: h2, interface: tap1, mac: "0e:00:00:00:00:02", address: 10.0.1.2/24, security: [\(serverGroup)] } } }
                routers: { r: { links: [{ bridge: b, address: 10.0.0.254/24 }, { bridge: c }] } }
            """
        return Fabric(try draw(text).withClusterKeys, localHost: "h1")
    }

    private func scope(_ settings: String = "", _ zones: TrackingPlan.Zones = .many) throws -> TrackingScope {
        TrackingPlan(try fabric(settings), bound: [client], zones).scope(state, isFull: false)
    }

    private func tuple(_ port: UInt16) -> ConnectionTuple {
        ConnectionTuple(
            source: IPAddress(IPv4Address(bits: 0x0a00_0001)), destination: IPAddress(IPv4Address(bits: 0x0a00_0102)),
            sourcePort: port, destinationPort: 80, ipProtocol: IPProtocol.tcp)
    }

    private func phases(_ ports: UInt16...) -> [ConnectionPhase?] {
        ports.map { state.life(of: .connection(tuple($0), zone: .bridge(client.device)), now: start)?.phase }
    }

    @discardableResult
    private func open(_ ports: Range<UInt16>) throws -> UInt16 {
        let (fabric, scope) = (try fabric(), try scope())
        let zone = try #require(scope.zones.values.first)
        collector.follow(fabric, scope, nil)
        let others = ["t/c/s", "t/r/b"].compactMap { PortPath($0).flatMap { fabric.topology.ports[$0] } }
        var label = TrackingLabel(isClient: true, peer: others[0].tunnelKey)
        (label.clientMAC, label.nextHopMAC) = (MACAddress(bits: 0x0e00_0000_0001), others[1].mac)
        for tuple in ports.map(tuple) {
            tracker.add(DatapathConnection(zone: zone, tuple, translated: tuple, label, used: start), now: start)
        }
        return zone
    }

    private func send(_ flags: UInt16, from port: UInt16, in zone: UInt16, after time: UInt64) {
        var key = FlowKey(tuple(port), from: .zero, to: .zero)
        key.tcpFlags = flags
        _ = tracker.apply(.follow(zone: zone), to: &key, now: start + time)
    }

    @Test func `only a connection that lasts gets a row, which ends with it`() throws {
        let zone = try open(1..<3)
        collector.step(now: start)
        send(TCPFlags.rst, from: 1, in: zone, after: 0)
        collector.step(now: start + ConnectionCollector.stepInterval)
        #expect(phases(1, 2) == [nil, .open])
        send(TCPFlags.rst, from: 2, in: zone, after: second / 2)
        collector.step(now: start + second)
        #expect(phases(2) == [.closed])
    }

    @Test func `a reset between sweeps closes the row, and a flushed table doesn't`() throws {
        let zone = try open(1..<3)
        collector.collectAll(now: start)
        send(TCPFlags.rst, from: 1, in: zone, after: 70 * second)
        collector.step(now: start + 80 * second)
        tracker.sweep(.all, now: start, tracker.remove)
        collector.step(now: start + 120 * second)
        #expect(phases(1, 2) == [.closing, .open])
    }

    /// Reports flags as a slow-path flow does.
    private func report(_ flags: UInt16, isReply: Bool, of port: UInt16) {
        var entries = NewLogEntries()
        let row = PathRow.connection(tuple(port), zone: .bridge(client.device))
        _ = state.learn(
            row.packet(flags: flags | TCPFlags.ack, isReply: isReply), owner: nil, now: start, newEntries: &entries)
    }

    @Test func `a client's FIN that an entry can't have missed belongs to an earlier connection`() throws {
        let zone = try open(1..<4)
        collector.collectAll(now: start)
        collector.noteRejected(tuple(2), in: zone)
        collector.noteLoaded(try #require(tracker.find(tuple(3), in: zone, now: start)), now: start)
        for port in UInt16(1)...3 {
            for isReply in [false, true] { report(TCPFlags.fin, isReply: isReply, of: port) }
        }
        collector.step(now: start + 30 * second)
        #expect(phases(1, 2, 3) == [.open, .closing, .closing] && tracker.occupancy.count == 1)
    }

    @Test func `a reset that bypassed an entry removes it, unless the client has reconnected`() throws {
        let zone = try open(1..<4)
        collector.collectAll(now: start)
        for port in UInt16(1)...3 { report(TCPFlags.rst, isReply: true, of: port) }
        collector.noteSYN(tuple(1), in: zone, now: start + second / 2)
        send(TCPFlags.ack, from: 1, in: zone, after: second / 2)
        // This SYN gets no reply.
        collector.noteSYN(tuple(2), in: zone, now: start + 2 * second)
        collector.step(now: start + 30 * second)
        #expect(phases(1, 2, 3) == [.open, .closed, .closed] && tracker.occupancy.count == 1)
    }

    @Test func `a firewall that is added later applies to open connections`() throws {
        let zone = try open(1..<2)
        collector.collectAll(now: start)
        #expect(tracker.occupancy.count == 1)
        collector.follow(try fabric(serverGroup: "shut"), try scope(), nil)
        send(TCPFlags.ack, from: 1, in: zone, after: 2 * second)
        collector.collectAll(now: start + 2 * second)
        #expect(tracker.occupancy.count == 0)
    }

    @Test func `a zone is emptied into rows before another port gets it`() throws {
        let zone = try open(1..<2)
        collector.step(now: start)
        var scope = try scope()
        (scope.ports, scope.zones) = ([zone: .host("other")], [.host("other"): zone])
        collector.follow(try fabric(), scope, nil)
        #expect(tracker.occupancy.count == 0 && phases(1) == [.open])
    }

    @Test func `connections over a port's limit are removed`() throws {
        state.set(
            connections: [.tenant("t"): ConnectionBounds(perPort: 10, perTenant: 99)], translations: [:], lifetimes: [:]
        )
        try open(1..<17)
        collector.collectAll(now: start)
        #expect(tracker.occupancy.count == 10)
        #expect(try scope().openingPorts.isEmpty)
    }

    @Test func `own lifetimes, low limits and the host's addresses in a table without zones keep rows`() throws {
        #expect(try scope("lifetimes: { tcpClosing: 2 }").zones.isEmpty)
        #expect(try scope("limits: { connectionsPerPort: 100 }").zones.isEmpty)
        #expect(try scope("", .shared(hostNetworks: [Prefix(tuple(1).source, length: 8)])).zones.isEmpty)
        #expect(try Array(scope("", .shared(hostNetworks: [])).zones.values) == [0])
    }
}
