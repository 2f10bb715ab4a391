// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowState
import FlowTables
import Glibc
import Gossip
import Linux
import Simulation
import Synchronization
import TestSupport
import Testing
import Topology
import Wire

@testable import Agent
@testable import Datapath

@Suite struct PacketThreadTests {
    private static func drawing(gateway: String = "10.0.2.99", hosts: String = "") -> String {
        """
        hosts: { h1: { address: 192.0.2.1 }\(hosts) }
        tunnel: vxlan
        tenants:
          t:
            bridges:
              a: { ports: { vm: { host: h1, interface: vm, mac: "0e:00:00:00:01:01", address: 10.0.1.11/24 } } }
              b: { ports: { out: { host: h1, interface: out } } }
            routers:
              gw:
                links:
                  - { bridge: a, address: 10.0.1.1/24, mac: "0e:00:00:00:aa:01" }
                  - { bridge: b, address: 10.0.2.1/24, mac: "0e:00:00:00:aa:02" }
                routes: [{ to: 0.0.0.0/0, via: \(gateway) }]
        """
    }
    private let gateway = MACAddress(bits: 0x0e00_0000_aa01)
    private let stranger = MACAddress(bits: 0x0e00_0000_0999)

    private func packet(to destination: String, port: UInt16 = 1) -> [UInt8] {
        Frame.udp(
            etherSource: MACAddress(bits: 0x0e00_0000_0101), etherDestination: gateway,
            source: address("10.0.1.11"), destination: address(destination), sourcePort: port,
            destinationPort: 53, data: [])
    }

    private func answer(_ address: UInt32, _ mac: MACAddress) -> [UInt8] {
        Frame.arp(
            operation: 2, sender: (mac, IPv4Address(bits: address)),
            target: (MACAddress(bits: 0x0e00_0000_aa02), IPv4Address(bits: 0x0a00_0201)))
    }

    @Test func `a neighbor is asked for once, however many packets want it`() throws {
        let scene = Scene(try draw(Self.drawing()))
        for port in 0..<200 as Range<UInt16> { scene.send(packet(to: "10.0.2.50", port: port), port: 1) }
        #expect(scene.requests(for: IPv4Address(bits: 0x0a00_0232)) == 1)
        // When it answers, what waited goes on, as far as there was room to wait.
        scene.send(answer(0x0a00_0232, stranger), port: 2)
        scene.datapath.sent.removeAll()
        scene.wake()
        #expect(scene.datapath.sent.count == AgentLimits.parkedPerNeighbor)
        #expect(scene.datapath.sent.allSatisfy { !$0.actions.isEmpty })
    }

    @Test func `a flow whose new next hop is not known yet moves as soon as that answers`() throws {
        let scene = Scene(try draw(Self.drawing()))
        scene.send(answer(0x0a00_0263, stranger), port: 2)
        scene.wake()
        scene.send(packet(to: "8.8.8.8"), port: 1)
        func target() -> [MACAddress] {
            scene.datapath.installed.values.flatMap(\.actions).compactMap { action in
                if case .setEthernet(_, _, let destination, _) = action { return destination }
                return nil
            }
        }
        #expect(target() == [stranger])
        scene.apply(try draw(Self.drawing(gateway: "10.0.2.77")))
        #expect(target() == [stranger], "it goes on meanwhile")
        #expect(scene.requests(for: IPv4Address(bits: 0x0a00_024d)) == 1)
        #expect(scene.thread.neighborQueue.queryCount == 1, "and the new next hop goes on being asked for")
        let other = MACAddress(bits: 0x0e00_0000_0777)
        scene.send(answer(0x0a00_024d, other), port: 2)
        scene.wake()
        #expect(target() == [other])
    }

    @Test func `a neighbor that went while flows use it is asked for until it is given up, and its successor is heard`()
        throws
    {
        let scene = Scene(try draw(Self.drawing()))
        let ip = IPv4Address(bits: 0x0a00_0232)
        scene.send(packet(to: "10.0.2.50"), port: 1)
        scene.send(answer(ip.bits, stranger), port: 2)
        scene.wake()
        // It is used all the time.
        func pass(seconds: Int) {
            for _ in 0..<seconds {
                for id in scene.datapath.installed.keys {
                    scene.datapath.statistics[id] = FlowStatistics()
                    scene.datapath.statistics[id]?.usedNanoseconds = scene.thread.clock()
                }
                scene.advance(1_000_000_000)
            }
        }
        func way() -> [Action]? {
            scene.datapath.installed.values.first { $0.key.ipDestination == IPAddress(ip) }?.actions
        }
        let before = scene.requests(for: ip)
        pass(seconds: 30)
        #expect(scene.requests(for: ip) == before + 1 && way()?.isEmpty == false)
        pass(seconds: 20)
        #expect(scene.requests(for: ip) > before + 3 && way()?.isEmpty != false)
        let other = MACAddress(bits: 0x0e00_0000_0777)
        scene.send(answer(ip.bits, other), port: 2)
        scene.wake()
        scene.datapath.sent.removeAll()
        scene.send(packet(to: "10.0.2.50", port: 9), port: 1)
        #expect(scene.datapath.sent.count == 1 && scene.datapath.sent.allSatisfy { !$0.actions.isEmpty })
    }

    @Test func `a new MAC of a router is announced three times, to ports of this host alone`() throws {
        let old = try draw(Self.drawing(hosts: ", h2: { address: 192.0.2.2 }"))
        var new = old
        let far = try #require(PortPath("t/b/far"))
        new.ports[far] = Port(path: far, kind: .bridge)
        new.ports[far]?.attachment = .exterior(host: "h2", interface: "far")
        new.ports[far]?.tunnelKey = 0x7777
        new.ports[try #require(PortPath("t/gw/b"))]?.mac = stranger
        let scene = Scene(new)
        let difference = TopologyDifference(from: old, to: new)
        scene.thread.post(.announce(scene.thread.epoch.fabric.addressesToAnnounce(since: old, difference)))
        var counts: [Int] = []
        for _ in 0..<6 {
            scene.wake()
            counts.append(scene.requests(for: IPv4Address(bits: 0x0a00_0201)))
            scene.advance(1_100_000_000)
        }
        #expect(counts == [1, 2, 2, 3, 3, 3])
        #expect(scene.datapath.sent.allSatisfy { $0.actions == [.output(PortNumber(2))] })
    }

    @Test func `announcements of many addresses are paced and bounded`() throws {
        let port = try #require(PortPath("t/gw/b"))
        let all = (0..<AgentLimits.announcedAddresses + 5).map {
            RouterAddress(IPAddress(IPv4Address(bits: UInt32($0))), at: port)
        }
        var schedule = AddressSchedule()
        #expect(schedule.add(Set(all), now: 1) == 5)
        #expect(schedule.take(now: 1).count == 8)
        #expect(schedule.take(now: 2).isEmpty)
        #expect(schedule.take(now: schedule.next).count == 8)
    }

    @Test func `flows of an earlier run that need a neighbor stay until it is known again`() throws {
        let before = Scene(try draw(Self.drawing()))
        before.send(answer(0x0a00_0263, stranger), port: 2)
        before.wake()
        before.send(packet(to: "8.8.8.8"), port: 1)
        let flow = try #require(before.datapath.installed.values.first)
        // The next run knows the topology and nothing else; the datapath has the flow.
        let after = Scene(try draw(Self.drawing()))
        after.datapath.installed[flow.id] = flow
        after.thread.post(.inherit([InheritedFlow(id: flow.id, key: flow.key, statistics: FlowStatistics())]))
        after.wake()
        #expect(after.datapath.installed[flow.id]?.actions == flow.actions)
        #expect(after.requests(for: IPv4Address(bits: 0x0a00_0263)) == 1)
        after.send(answer(0x0a00_0263, stranger), port: 2)
        after.wake()
        #expect(after.datapath.installed[flow.id]?.actions == flow.actions)
        #expect(after.thread.flows.find(flow.id) != nil)
        #expect(after.thread.inheritance.undecided.isEmpty)
    }

    @Test
    func
        `a station that went elsewhere is not claimed back by the flow that it left, and is found again by its next packet`()
        throws
    {
        let drawing = """
            hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
            tunnel: vxlan
            tenants:
              t:
                bridges:
                  a:
                    ports:
                      one: { host: h1, interface: one }
                      two: { host: h2, interface: two }
                      vm: { host: h1, interface: vm, mac: "0e:00:00:00:01:02" }
            """
        let scene = Scene(try draw(drawing), isReplicated: true)
        let standing = scene.datapath.installed.count
        let bridge = Wire.Tag.bridge(DevicePath(tenant: "t", name: "a"))
        let (one, two) = (
            Wire.Tag.port(PortPath(device: DevicePath(tenant: "t", name: "a"), name: "one")),
            Wire.Tag.port(PortPath(device: DevicePath(tenant: "t", name: "a"), name: "two"))
        )
        let frame = Frame.ethernet(
            from: stranger, to: MACAddress(bits: 0x0e00_0000_0102), type: 0x0900,
            payload: [UInt8](repeating: 0, count: 46))
        scene.send(frame, port: 1)
        scene.wake()
        #expect(scene.state.port(of: stranger, vlan: 0, bridge: bridge) == one)
        #expect(scene.datapath.installed.count == standing + 1)
        // Another host tells that it speaks there.
        let moved = Learned.mac(stranger, vlan: 0, bridge: bridge, port: two)
        #expect(scene.state.learn(moved, now: scene.now) == .news)
        scene.thread.post(.invalidate(Set(moved.tags)))
        for _ in 0..<3 { scene.wake() }
        #expect(scene.state.port(of: stranger, vlan: 0, bridge: bridge) == two)
        #expect(scene.datapath.installed.count == standing)
        // It comes back: no flow hides that.
        scene.send(frame, port: 1)
        scene.wake()
        #expect(scene.state.port(of: stranger, vlan: 0, bridge: bridge) == one)
    }

    @Test func `an unknown tunnel key leaves no flow`() throws {
        let scene = Scene(try draw(Self.drawing(hosts: ", h2: { address: 192.0.2.2 }")))
        let standing = scene.datapath.installed.count
        let known = address("192.0.2.2")
        for key in 1..<100 as Range<UInt32> { scene.send(packet(to: "10.0.2.50"), port: 100, tunnel: (key, known)) }
        #expect(scene.datapath.installed.count == standing)
    }

    @Test func `a scan that uses up the neighbor queries of a port is reported`() throws {
        let scene = Scene(try draw(Self.drawing().replacing("10.0.2.1/24", with: "10.0.2.1/23")))
        for number in 2..<200 { scene.send(packet(to: "10.0.2.\(number)"), port: 1) }
        #expect(scene.state.shortages.recent.isEmpty)
        for number in 2..<200 { scene.send(packet(to: "10.0.3.\(number)"), port: 1) }
        #expect(scene.state.shortages.recent.map(\.resource) == [.neighborQueries])
        scene.state.shortages.expire(now: 1)
        scene.state.shortages.expire(now: 299_000_000_000)
        #expect(scene.state.shortages.recent.count == 1)
        scene.state.shortages.expire(now: 301_000_000_000)
        #expect(scene.state.shortages.recent.isEmpty)
    }

    @Test func `a port that opens flow after flow leaves room for the others`() throws {
        let scene = Scene(try draw(Self.drawing()))
        var frame = Frame.ethernet(
            from: stranger, to: MACAddress(bits: 0x0e11_0000_0000), type: 0x0900,
            payload: [UInt8](repeating: 0, count: 46))
        func flood(_ count: Int, port: UInt32) {
            for number in 0..<count {
                withUnsafeBytes(of: UInt32(number).bigEndian) { frame.replaceSubrange(2..<6, with: $0) }
                scene.send(frame, port: port)
            }
        }
        flood(AgentLimits.flowsPerThread / 2 + 500, port: 1)
        #expect(scene.thread.flows.count(ofPort: 1) == AgentLimits.flowsPerThread / 2)
        #expect(scene.thread.counters.tableFull == 500)
        #expect(scene.state.shortages.recent.contains { $0.resource == .flows })
        flood(500, port: 2)
        #expect(scene.thread.flows.count(ofPort: 2) == 500)
    }
}
