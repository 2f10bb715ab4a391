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

/// Packets that wait for the state of other hosts, and state that is sent ahead of packets.
@Suite struct RemoteStateTests {
    /// A machine that may send nothing but answers, by port 2.
    private static let answersOnly = """
        hosts: { h1: { address: 192.0.2.1 } }
        tenants:
          t:
            chains:
              answers: [{ state: established, action: accept }, { action: drop }]
            bridges:
              a:
                ports:
                  vm: { host: h1, interface: vm, mac: "0e:00:00:00:01:01", inbound: answers }
                  out: { host: h1, interface: out, mac: "0e:00:00:00:01:02" }
        """
    private static let answer = Frame.udp(
        etherSource: MACAddress(bits: 0x0e00_0000_0101), etherDestination: MACAddress(bits: 0x0e00_0000_0102),
        source: IPAddress(IPv4Address(bits: 0x0a00_010b)), destination: IPAddress(IPv4Address(bits: 0x0a00_010c)),
        sourcePort: 53, destinationPort: 9, data: [])
    private static let bridge = Wire.Tag.bridge(DevicePath(tenant: "t", name: "a"))

    /// The rows, and the entry on another host, that the last packet waits for.
    private static func queried(in scene: Scene) -> Set<Wire.Tag> {
        Set(scene.thread.simulator.verdict.missed.map(\.tag))
    }

    private func tuple(
        _ ipProtocol: UInt8, _ source: String, _ sourcePort: UInt16, _ destination: String, _ destinationPort: UInt16
    ) -> ConnectionTuple {
        ConnectionTuple(
            source: address(source), destination: address(destination), sourcePort: sourcePort,
            destinationPort: destinationPort, ipProtocol: ipProtocol)
    }

    @Test func `what is dropped because nobody knows its connection is asked for again after a while`() throws {
        let scene = Scene(try draw(Self.answersOnly), isReplicated: true)
        let answer = Self.answer
        for round in 1...2 as ClosedRange<UInt64> {
            scene.send(answer, port: 2)
            #expect(scene.thread.counters.held == round)
            for _ in 0..<500 where scene.datapath.installed.isEmpty { scene.advance(10_000_000) }
            #expect(scene.datapath.installed.values.map(\.actions) == [[]])
            scene.send(answer, port: 2)
            #expect(scene.thread.counters.held == round, "nobody knew it a moment ago")
            // What it is known for stays a while, and no longer.
            scene.thread.removeFlowsMissingState(scene.datapath)
            #expect(scene.datapath.installed.count == 1)
            scene.thread.now += AgentLimits.unknownStateNanoseconds
            scene.thread.removeFlowsMissingState(scene.datapath)
            #expect(scene.datapath.installed.isEmpty)
            scene.advance(AgentLimits.unknownStateNanoseconds + 1)
        }
    }

    @Test func `a stopping node forwards known connections, and opens no new ones`() throws {
        let scene = Scene(try draw(Self.answersOnly.replacing("state: established", with: "state: [new, established]")))
        func isForwarded(from port: UInt16) -> Bool {
            let request = Frame.udp(
                etherSource: MACAddress(bits: 0x0e00_0000_0101), etherDestination: MACAddress(bits: 0x0e00_0000_0102),
                source: address("10.0.1.11"), destination: address("10.0.1.12"), sourcePort: port, destinationPort: 9,
                data: [])
            scene.datapath.sent = []
            scene.send(request, port: 2)
            return scene.datapath.sent.contains { !$0.actions.isEmpty }
        }
        #expect(isForwarded(from: 1000))
        scene.thread.post(.refuseNewConnections)
        scene.wake()
        #expect(isForwarded(from: 1000))
        #expect(!isForwarded(from: 1001))
    }

    @Test func `a flow whose connection is forgotten goes, so that its next packet asks the others`() throws {
        let scene = Scene(try draw(Self.answersOnly), isReplicated: true)
        let answer = Self.answer
        scene.send(answer, port: 2)
        #expect(scene.thread.counters.held == 1)
        let (tuple, zone) = (tuple(IPProtocol.udp, "10.0.1.11", 53, "10.0.1.12", 9), Self.bridge)
        let learned = Learned.connection(tuple.reversed, zone: zone, flags: 0)
        #expect(scene.state.learn(learned, now: scene.now) == .news)
        scene.thread.post(.invalidate(Set(learned.tags)))
        scene.wake()
        scene.send(answer, port: 2)
        #expect(scene.datapath.installed.values.map(\.actions) == [[.output(PortNumber(1))]])
        let gone = scene.state.expire(now: scene.now + 86_400_000_000_000)
        #expect(gone.contains(learned.tag))
        scene.thread.post(.invalidate(gone))
        scene.wake()
        #expect(scene.datapath.installed.isEmpty)
        let held = scene.thread.counters.held
        scene.send(answer, port: 2)
        #expect(scene.thread.counters.held == held + 1)
    }

    @Test(arguments: [false, true])
    func `an answer that overtakes the state of its SYN begins no connection of its own`(isKnown: Bool) throws {
        let scene = Scene(
            try draw(
                """
                hosts: { h1: { address: 192.0.2.1 } }
                tenants:
                  t:
                    securityGroups: { ssh: { in: [{ protocol: tcp, port: 22 }] } }
                    bridges:
                      a:
                        ports:
                          one: { host: h1, interface: one, mac: "0e:00:00:00:01:01", address: 10.0.1.11/24, security: ssh }
                          two: { host: h1, interface: two, mac: "0e:00:00:00:01:02", address: 10.0.1.12/24 }
                """), isReplicated: true)
        scene.send(
            Frame.tcp(
                etherSource: MACAddress(bits: 0x0e00_0000_0101), etherDestination: MACAddress(bits: 0x0e00_0000_0102),
                source: address("10.0.1.11"), destination: address("10.0.1.12"), sourcePort: 22, destinationPort: 5000,
                flags: 0x12), port: 1)
        #expect(scene.datapath.sent.isEmpty && scene.state.connections(limit: 9) { _ in true }.isEmpty)
        let (tuple, zone) = (tuple(IPProtocol.tcp, "10.0.1.11", 22, "10.0.1.12", 5000), Self.bridge)
        let learned = Learned.connection(tuple.reversed, zone: zone, flags: 2)
        if isKnown { #expect(scene.state.learn(learned, now: scene.now) == .news) }
        scene.thread.post(isKnown ? .invalidate(Set(learned.tags)) : .unknown(Self.queried(in: scene)))
        scene.wake()
        #expect(scene.datapath.sent.map(\.actions) == [[.output(PortNumber(2))]])
        #expect(scene.state.connection(tuple, zone: zone, flags: 0x12)?.isReturn == isKnown)
    }

    @Test(arguments: [false, true])
    func `an answer that may be to be translated waits until it is known how, or that nobody knows`(isKnown: Bool)
        throws
    {
        let scene = Scene(
            try draw(
                """
                hosts: { h1: { address: 192.0.2.1 } }
                tenants:
                  t:
                    pools: { web: { members: [{ address: 10.0.1.11, port: 8080 }] } }
                    bridges:
                      a: { ports: { www: { host: h1, interface: b, mac: "0e:00:00:00:01:01", address: 10.0.1.11/24 } } }
                      out: { ports: { client: { host: h1, interface: a, mac: "0e:00:00:00:01:02", address: 203.0.113.99/24 } } }
                    routers:
                      gw:
                        links: [{ bridge: a, address: 10.0.1.1/24, mac: "0e:00:00:00:aa:01" }, { bridge: out, address: 203.0.113.1/24 }]
                        vips: [{ address: 203.0.113.10, port: 80, pool: web }]
                """), isReplicated: true)
        scene.send(
            Frame.tcp(
                etherSource: MACAddress(bits: 0x0e00_0000_0101), etherDestination: MACAddress(bits: 0x0e00_0000_aa01),
                source: address("10.0.1.11"), destination: address("203.0.113.99"), sourcePort: 8080,
                destinationPort: 5000, flags: 0x12), port: 1)
        #expect(scene.thread.counters.held == 1 && scene.datapath.sent.isEmpty && scene.datapath.installed.isEmpty)
        let tuple = tuple(IPProtocol.tcp, "10.0.1.11", 8080, "203.0.113.99", 5000)
        let zone = Wire.Tag.router(DevicePath(tenant: "t", name: "gw"))
        if isKnown {
            var original = tuple.reversed
            (original.destination, original.destinationPort) = (address("203.0.113.10"), 80)
            let learned = Learned.translation(
                TranslationUse(zone: zone, original: original, reply: tuple, isNew: false, isReturn: false), flags: 2)
            #expect(scene.state.learn(learned, now: scene.now) == .news)
            scene.thread.post(.invalidate(Set(learned.tags)))
        } else {
            scene.thread.post(.unknown(Self.queried(in: scene)))
        }
        scene.wake()
        let (actions, _) = try #require(scene.datapath.sent.first)
        let says = actions.contains { action in
            guard case .setIPv4(let value, _) = action else { return false }
            return value.source.0 == address("203.0.113.10").high
        }
        #expect(says == isKnown, "\(actions)")
        #expect(scene.thread.counters.heldTime.count == 1)
    }

    @Test func `ahead of a connection's first packet go its rows to who asked for it a moment ago`() throws {
        let drawing = """
            hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 }, h3: { address: 192.0.2.3 } }
            tunnel: vxlan
            tenants:
              t:
                chains:
                  known: [{ state: [new, established], action: accept }]
                bridges:
                  a:
                    ports:
                      vm: { host: h1, interface: vm, mac: "0e:00:00:00:01:01", inbound: known }
                      far: { host: h2, interface: far, mac: "0e:00:00:00:01:02" }
            """
        let scene = Scene(try draw(drawing), isReplicated: true)
        scene.thread.epoch.replication?.setCaughtUp()
        func send(from port: UInt16) -> Set<PeerID> {
            scene.others.told.withLock { $0 = [] }
            scene.send(
                Frame.udp(
                    etherSource: MACAddress(bits: 0x0e00_0000_0101),
                    etherDestination: MACAddress(bits: 0x0e00_0000_0102), source: address("10.0.1.11"),
                    destination: address("10.0.1.12"), sourcePort: port, destinationPort: 53, data: []), port: 1)
            return Set(scene.others.told.withLock { $0 })
        }
        #expect(send(from: 9) == [PeerID(2)])
        guard case .connection(var tuple, let zone, _)? = scene.thread.simulator.verdict.learned.last else {
            Issue.record("no connection began")
            return
        }
        tuple.sourcePort = 10
        var word = ByteWriter()
        GossipFrame.wanted(FlowReplication.key(ofConnection: tuple.reversed, zone: zone)).encode(into: &word)
        scene.thread.epoch.replication?.receive(word.bytes, from: PeerID(3), now: scene.now)
        #expect(send(from: 11) == [PeerID(2)])
        #expect(send(from: 10) == [PeerID(2), PeerID(3)])
    }

    @Test(arguments: [false, true])
    func `ahead of a connection's first packet go its rows to where it goes, and to ports that stand in for that`(
        isStateful: Bool
    ) throws {
        let drawing = """
            hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 }, h3: { address: 192.0.2.3 } }
            tunnel: vxlan
            tenants:
              t:
                portGroups: [{ name: outside, stateful: \(isStateful) }]
                chains:
                  known: [{ state: [new, established], action: accept }]
                bridges:
                  a:
                    ports:
                      vm: { host: h1, interface: vm, mac: "0e:00:00:00:01:01", inbound: known }
                      far: { host: h2, interface: far, mac: "0e:00:00:00:01:02", groups: [outside] }
                      near: { host: h3, interface: near, mac: "0e:00:00:00:01:03", groups: [outside] }
            """
        let scene = Scene(try draw(drawing), isReplicated: true)
        scene.thread.epoch.replication?.setCaughtUp()
        scene.send(
            Frame.udp(
                etherSource: MACAddress(bits: 0x0e00_0000_0101), etherDestination: MACAddress(bits: 0x0e00_0000_0102),
                source: address("10.0.1.11"), destination: address("10.0.1.12"), sourcePort: 9, destinationPort: 53,
                data: []), port: 1)
        #expect(!scene.datapath.sent.isEmpty)
        let told = Set(scene.others.told.withLock { $0 })
        #expect(told == (isStateful ? [PeerID(2), PeerID(3)] : [PeerID(2)]))
    }
}
