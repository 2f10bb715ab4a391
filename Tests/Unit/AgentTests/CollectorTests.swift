// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Simulation
import Synchronization
import TestSupport
import Testing
import Topology
import Wire

@testable import Agent

/// Records, lifetimes and limits of the connections that a datapath tracks.
@Suite struct CollectorTests {
    /// One host with a client of each of two tenants, and their servers on another host.
    private final class Host {
        let tracker: UserspaceTracker
        let state = StateTable()
        let collector: ConnectionCollector
        private(set) var fabric: Fabric
        private(set) var scope = TrackingScope()
        private(set) var now: UInt64 = 10 * second

        init(
            limit: Int? = nil, _ settings: String = "", activity: @escaping @Sendable () -> UInt64? = { nil }
        ) throws {
            tracker = UserspaceTracker(limit: limit)
            collector = ConnectionCollector(
                tracker, state, omitting: .recordRequests, activity: activity, post: { _ in })
            fabric = try Self.fabric(settings)
            let lifetimes = fabric.topology.settings["t"].map { [Wire.Tag.tenant("t"): ConnectionLifetimes($0)] }
            state.set(connections: [:], translations: [:], lifetimes: lifetimes ?? [:])
            follow(fabric)
        }

        static func fabric(_ settings: String = "", serverGroup: String = "", clientHost: String = "h1") throws
            -> Fabric
        {
            func tenant(_ name: String, _ settings: String) -> String {
                """
                  \(name):
                    \(settings)
                    securityGroups: { shut: {} }
                    bridges:
                      b: { subnet: 10.0.0.0/24, ports: { a: { host: \(clientHost), interface: tap\(name), mac: "0e:00:00:00:00:01", address: 10.0.0.1/24, security: shut } } }
                      c: { subnet: 10.0.1.0/24, ports: { s: { host: h2, interface: tap\(name)2, mac: "0e:00:00:00:00:02", address: 10.0.1.2/24, security: [\(serverGroup)] } } }
                    routers: { r: { links: [{ bridge: b, address: 10.0.0.254/24 }, { bridge: c }] } }

                """
            }
            let text = "hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }\ntenants:\n"
            return Fabric(try draw(text + tenant("t", settings) + tenant("u", "")).withClusterKeys, localHost: "h1")
        }

        func follow(_ fabric: Fabric) {
            self.fabric = fabric
            scope = TrackingPlan(fabric, bound: fabric.localPorts.map(fabric.path)).scope
            collector.follow(fabric, scope, nil, now: now)
            collector.settle()
            collector.step(now: now)
        }

        func wait(seconds: Double) {
            let end = now + UInt64(seconds * 1e9)
            // Long waits take long steps.
            while now < end {
                now = min(end, now + max(ConnectionCollector.stepInterval, (end - now) / 50))
                collector.step(now: now)
            }
        }

        private func path(_ tenant: String, _ device: String, _ name: String) -> PortPath {
            PortPath(device: DevicePath(tenant: tenant, name: device), name: name)
        }

        func zone(_ tenant: String = "t") -> UInt16 { scope.zones[.port(path(tenant, "b", "a"))] ?? 0 }

        func tuple(_ port: UInt16, _ ipProtocol: UInt8 = IPProtocol.tcp) -> ConnectionTuple {
            ConnectionTuple(
                source: IPAddress(IPv4Address(bits: 0x0a00_0001)),
                destination: IPAddress(IPv4Address(bits: 0x0a00_0102)),
                sourcePort: port, destinationPort: 80, ipProtocol: ipProtocol)
        }

        /// Passes a packet through the client's zone, as its flows would.
        func send(
            _ tuple: ConnectionTuple, _ flags: UInt16 = TCPFlags.ack, isReply: Bool = false, of tenant: String = "t"
        ) {
            let ports = fabric.topology.ports
            var label = TrackingLabel(isClient: true, peer: ports[path(tenant, "c", "s")]?.tunnelKey ?? 0)
            label.clientMAC = MACAddress(bits: 0x0e00_0000_0001)
            label.nextHopMAC = ports[path(tenant, "r", "b")]?.mac ?? .zero
            var key = FlowKey(isReply ? tuple.reversed : tuple, from: .zero, to: .zero)
            key.tcpFlags = tuple.ipProtocol == IPProtocol.tcp ? flags : 0
            let step: TrackingStep =
                isReply
                ? .lookUp(TrackingPass(.reply, zone: zone(tenant)))
                : .commit(TrackingCommit(zone: zone(tenant), label, for: key))
            _ = tracker.apply(step, to: &key, now: now)
        }

        func open(_ ports: some Sequence<UInt16>, _ ipProtocol: UInt8 = IPProtocol.tcp, of tenant: String = "t") {
            for port in ports {
                send(tuple(port, ipProtocol), TCPFlags.syn, of: tenant)
                send(tuple(port, ipProtocol), TCPFlags.syn | TCPFlags.ack, isReply: true, of: tenant)
                send(tuple(port, ipProtocol), of: tenant)
            }
        }

        func close(_ ports: some Sequence<UInt16>, of tenant: String = "t") {
            for port in ports {
                for isReply in [false, true] {
                    send(tuple(port), TCPFlags.fin | TCPFlags.ack, isReply: isReply, of: tenant)
                }
                send(tuple(port), of: tenant)
            }
        }

        /// The source ports of the live records.
        var recorded: [UInt16] { state.records { !$1.phase.hasEnded }.map(\.key.tuple.sourcePort).sorted() }

        func entries(of tenant: String = "t") -> [DatapathConnection] {
            var entries: [DatapathConnection] = []
            tracker.sweep(.all, now: now) { if $0.zone == zone(tenant), $0.label.isClient { entries.append($0) } }
            return entries.sorted { $0.tuple.sourcePort < $1.tuple.sourcePort }
        }

        var ports: [UInt16] { entries().map(\.tuple.sourcePort) }
    }

    private static let second: UInt64 = 1_000_000_000

    @Test func `an empty table is read again only after activity, and one with entries until they are gone`() throws {
        let activity = Atomic<UInt64>(0)
        let host = try Host(activity: { activity.load(ordering: .relaxed) })
        host.wait(seconds: 2)
        // A real datapath would count these packets. That no sweep finds them shows that none has run.
        host.open([1])
        host.wait(seconds: 60)
        #expect(host.recorded.isEmpty)
        activity.add(1, ordering: .relaxed)
        host.wait(seconds: 31)
        #expect(host.recorded == [1])
        host.close([1])
        host.wait(seconds: 31)
        #expect(host.recorded.isEmpty)
    }

    @Test func `only a connection that lasts gets a record, which ends with it`() throws {
        let host = try Host()
        host.open([1, 2])
        host.send(host.tuple(1), TCPFlags.rst)
        host.wait(seconds: 1)
        #expect(host.recorded == [2] && host.state.connectionCount.count == 1)
        host.send(host.tuple(2), TCPFlags.rst)
        host.wait(seconds: 1)
        #expect(host.recorded.isEmpty && host.state.connectionCount.count == 0)
    }

    @Test func `a UDP session gets a record once it is more than one exchange`() throws {
        let host = try Host()
        host.open([1, 2], IPProtocol.udp)
        host.wait(seconds: 5)
        host.send(host.tuple(2, IPProtocol.udp))
        host.wait(seconds: 1)
        #expect(host.recorded == [2])
    }

    @Test func `a reset that no sweep saw ends the record, and a flush restores the others`() throws {
        let host = try Host()
        host.open([1, 2])
        host.wait(seconds: 20)
        let reset = try #require(host.entries().first)
        host.tracker.remove(reset)
        host.wait(seconds: 31)
        #expect(host.recorded == [2])
        host.tracker.sweep(.all, now: host.now, host.tracker.remove)
        host.wait(seconds: 0.2)
        #expect(host.ports == [2] && host.collector.counters.flushes == 1)
    }

    @Test func `a firewall that is added later applies to open connections`() throws {
        let host = try Host()
        host.open([1])
        host.wait(seconds: 2)
        host.follow(try Host.fabric(serverGroup: "shut"))
        host.send(host.tuple(1))
        host.wait(seconds: 1)
        #expect(host.ports.isEmpty && host.recorded.isEmpty)
    }

    @Test func `a port that leaves publishes all its connections, and gets them back when it returns`() throws {
        let host = try Host()
        host.open([1], IPProtocol.udp)
        host.send(host.tuple(2), TCPFlags.syn)
        host.follow(try Host.fabric(clientHost: "h2"))
        #expect(host.recorded == [1, 2] && host.tracker.occupancy.count == 0)
        host.follow(try Host.fabric())
        #expect(host.ports == [1, 2])
    }

    @Test(arguments: [0, 6, 50]) func `a closed connection follows its port each time, also after a delay`(
        seconds: Double
    ) throws {
        let host = try Host()
        host.open([1])
        host.close([1])
        for _ in 1...2 {
            host.follow(try Host.fabric(clientHost: "h2"))
            host.wait(seconds: seconds)
            host.follow(try Host.fabric())
            #expect(host.entries().map(\.phase) == [.closed])
        }
    }

    @Test func `a closed connection that is terminated during a migration doesn't return`() throws {
        let host = try Host()
        host.open([1, 2])
        host.close([1, 2])
        host.follow(try Host.fabric(clientHost: "h2"))
        let bridge = Wire.Tag.bridge(DevicePath(tenant: "t", name: "b"))
        _ = host.state.end([Ending(host.tuple(1), in: bridge)], now: host.now)
        host.follow(try Host.fabric())
        #expect(host.ports == [2])
    }

    @Test func `only the most recently used closed connections follow a port`() throws {
        let host = try Host()
        for ports in [4097...5000, 1...4096] as [ClosedRange<UInt16>] {
            host.open(ports)
            host.close(ports)
            host.wait(seconds: 2)
        }
        host.follow(try Host.fabric(clientHost: "h2"))
        host.follow(try Host.fabric())
        #expect(host.ports.count == 4096 && host.ports.last == 4096)
    }

    @Test func `one tenant's closed connections leave room for another's that move with them`() throws {
        let host = try Host()
        host.open(1...10, of: "u")
        host.close(1...10, of: "u")
        host.wait(seconds: 2)
        host.open(1...5000)
        host.close(1...5000)
        host.follow(try Host.fabric(clientHost: "h2"))
        host.follow(try Host.fabric())
        #expect(host.entries(of: "u").count == 10 && host.ports.count == 4086)
    }

    @Test(arguments: [
        ("", 5 * 86_400.0), ("timeouts: { tcpEstablished: 20 }", 20), ("timeouts: { tcpEstablished: 604800 }", 604_800),
    ])
    func `an idle connection lasts as long as its tenant says`(settings: String, seconds: Double) throws {
        let host = try Host(settings)
        host.open([1])
        host.wait(seconds: 15)
        host.wait(seconds: seconds - 16)
        #expect(host.ports == [1])
        host.wait(seconds: min(32, seconds / 3))
        #expect(host.ports.isEmpty)
    }

    @Test func `a half-closed connection lasts an hour`() throws {
        let host = try Host()
        host.open([1])
        host.send(host.tuple(1), TCPFlags.fin | TCPFlags.ack)
        host.wait(seconds: 3599)
        #expect(host.ports == [1] && host.recorded == [1])
        host.wait(seconds: 2)
        #expect(host.ports.isEmpty)
    }

    @Test(arguments: [("", 60.0), ("timeouts: { tcpClosing: 200 }", 200)])
    func `a closed connection keeps its entry, but not its record`(_ settings: String, _ seconds: Double) throws {
        let host = try Host(settings)
        host.open([1])
        host.wait(seconds: 1)
        host.close([1])
        host.wait(seconds: seconds - 1)
        #expect(host.ports == [1] && host.recorded.isEmpty)
        host.wait(seconds: 31)
        #expect(host.ports.isEmpty)
    }

    @Test func `closed connections of any tenant leave a table that is more than half full`() throws {
        let host = try Host(limit: 1000)
        host.open(1...300, of: "u")
        host.close(1...300, of: "u")
        host.wait(seconds: 10)
        #expect(host.entries(of: "u").count == 300)
        host.open(1...250)
        host.wait(seconds: 1)
        #expect(host.entries(of: "u").isEmpty && host.ports.count == 250)
    }

    @Test func `a quota counts entries, and gives up those that are stale`() throws {
        let host = try Host()
        host.state.set(
            connections: [.tenant("t"): ConnectionBounds(perPort: 10, perTenant: .max)], translations: [:],
            lifetimes: [:])
        let owner = ConnectionOwner(port: .port(try #require(PortPath("t/b/a"))), tenant: .tenant("t"))
        let new = Learned.connection(host.tuple(99), zone: .tenant("any"), flags: 0)
        host.open(1...10)
        host.wait(seconds: 7900)
        #expect(host.state.isCounted(owner.tenant) && !host.state.isCounted(.tenant("u")))
        #expect(host.state.shortage(for: new, owner: owner) == Shortage(.portConnections, of: owner.port))
        host.send(host.tuple(1))
        host.wait(seconds: 200)
        #expect(host.ports == [1] && host.state.shortage(for: new, owner: owner) == nil)
    }

    @Test func `a full table evicts single exchanges of the largest tenant, and nothing else`() throws {
        let host = try Host(limit: 1000)
        host.open(1...50, IPProtocol.udp, of: "u")
        host.open(1...100)
        host.open(1...700, IPProtocol.udp)
        host.wait(seconds: 2)
        #expect(host.tracker.occupancy.count <= 750 && host.entries(of: "u").count == 50)
        #expect(host.entries().count { $0.phase == .open } == 100 && host.state.hasRoomForEntries(of: .tenant("t")))
    }

    @Test func `a table full of open connections refuses the largest tenant, and at last all`() throws {
        let host = try Host(limit: 1000)
        host.open(1...50, of: "u")
        host.open(1...750)
        host.wait(seconds: 2)
        #expect(host.ports.count == 750)
        #expect(["t", "u"].map { host.state.hasRoomForEntries(of: .tenant($0)) } == [false, true])
        host.open(51...150, of: "u")
        host.wait(seconds: 1)
        #expect(!host.state.hasRoomForEntries(of: .tenant("new")))
        for port in UInt16(1)...400 { host.send(host.tuple(port), TCPFlags.rst) }
        host.wait(seconds: 5)
        #expect(host.state.hasRoomForEntries(of: .tenant("t")))
    }

    @Test func `a table without zones serves only a port outside the host's networks`() throws {
        let fabric = try Host.fabric()
        func zones(_ networks: [Prefix]) -> [UInt16] {
            Array(
                TrackingPlan(fabric, bound: fabric.localPorts.map(fabric.path), .shared(hostNetworks: networks)).scope
                    .zones.values)
        }
        #expect(zones([Prefix(IPAddress(IPv4Address(bits: 0x0a00_0000)), length: 8)]).isEmpty)
        #expect(zones([]) == [0])
    }
}
