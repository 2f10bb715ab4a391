// SPDX-License-Identifier: Apache-2.0
import Fabric
import Simulation
import TestSupport
import Testing
import Topology
import Wire

/// Machines whose MACs nobody configured.
@Suite struct LearnedMACTests {
    static let drawing = """
        hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
        tenants:
          t:
            securityGroups: { open: { in: [{ protocol: tcp, port: 80 }] } }
            bridges:
              b:
                subnet: [10.0.1.0/24, "fd00:1::/64"]
                ports:
                  asker: { host: h1, interface: i1, mac: "0e:00:00:00:00:01", address: [10.0.1.1/24, "fd00:1::1/64"] }
                  mute: { host: h1, interface: i2, address: [10.0.1.2/24, "fd00:1::2/64"], security: open }
                  far: { host: h2, interface: i3, address: 10.0.1.3/24 }
                  other: { host: h1, interface: i4, mac: "0e:00:00:00:00:04", address: 10.0.1.4/24 }
            routers: { gw: { links: [{ bridge: b, address: [10.0.1.254/24, "fd00:1::fe/64"] }] } }
        """
    private let own = MACAddress("52:54:00:12:34:56") ?? .zero

    private func question(_ host: TestHost, _ target: String) -> [UInt8] {
        Frame.arp(
            operation: 1, sender: (host.mac("t/b/asker"), IPv4Address("10.0.1.1") ?? .init(bits: 0)),
            target: (.zero, IPv4Address(target) ?? .init(bits: 0)), etherDestination: .broadcast)
    }

    @Test func `a machine that hasn't sent is asked for its MAC at its port, and nobody else is`() throws {
        let host = TestHost(topology: try draw(Self.drawing, isHeard: false), state: TableState())
        let near = host.send(question(host, "10.0.1.2"), at: "t/b/asker")
        #expect(host.outputs(near) == ["t/b/mute"] && near.packets.isEmpty && !near.isCacheable)
        let far = host.send(question(host, "10.0.1.3"), at: "t/b/asker")
        #expect(host.outputs(far) == ["h2 t/b/far"] && far.packets.isEmpty)
        // What is configured is answered.
        #expect(host.send(question(host, "10.0.1.4"), at: "t/b/asker").packets.count == 1)
        let solicitation = Frame.neighborSolicitation(
            from: host.mac("t/b/asker"), source: try #require(IPv6Address("fd00:1::1")),
            target: try #require(IPv6Address("fd00:1::2")))
        let neighbor = host.send(solicitation, at: "t/b/asker")
        #expect(host.outputs(neighbor) == ["t/b/mute"] && neighbor.packets.isEmpty)
    }

    @Test func `until its MAC is known a machine in a security group may send as any, afterwards as that one`() throws {
        var topology = try draw(Self.drawing, isHeard: false)
        let path = try #require(PortPath("t/b/mute"))
        func send(_ mac: MACAddress) -> DropReason? {
            let host = TestHost(topology: topology, state: TableState())
            let frame = Frame.tcp(
                etherSource: mac, etherDestination: host.mac("t/b/asker"), source: address("10.0.1.2"),
                destination: address("10.0.1.1"), sourcePort: 1, destinationPort: 2, flags: 2)
            return host.send(frame, at: "t/b/mute").drop
        }
        #expect(send(own) == nil)
        #expect(send(MACAddress(bits: 0x0e00_0000_0004)) == .spoofedMAC, "the MAC of another port")
        topology.ports[path]?.mac = own
        topology.ports[path]?.learnedAt = 1
        #expect(send(own) == nil)
        #expect(send(MACAddress(bits: own.bits + 1)) == .spoofedMAC)
        let host = TestHost(topology: topology, state: TableState())
        #expect(host.send(question(host, "10.0.1.2"), at: "t/b/asker").packets.count == 1)
    }

    @Test func `the first frame tells the MAC, later ones only where nothing holds the machine to it`() throws {
        var topology = try draw(Self.drawing, isHeard: false)
        func told(_ frame: [UInt8], _ name: String) throws -> MACAddress? {
            let fabric = Fabric(topology, localHost: "h1")
            var layout = PacketLayout()
            let key = frame.withUnsafeBytes { FlowKey(parsing: $0.bytes, layout: &layout) }
            let path = try #require(PortPath(name))
            return fabric.newMAC(in: key, at: try #require(fabric.port(path)))
        }
        func claim(_ mac: MACAddress, _ text: String) -> [UInt8] {
            let own = IPv4Address(text) ?? .init(bits: 0)
            return Frame.arp(
                operation: 1, sender: (mac, own), target: (.zero, own), etherDestination: .broadcast)
        }
        #expect(try told(claim(own, "10.0.1.2"), "t/b/mute") == own)
        #expect(try told(claim(own, "10.0.1.1"), "t/b/asker") == nil, "configured")
        let second = AllowedAddress("10.0.1.9 52:54:00:00:00:99")
        topology.ports[try #require(PortPath("t/b/mute"))]?.allowed = [try #require(second)]
        #expect(try told(claim(try #require(second?.mac), "10.0.1.9"), "t/b/mute") == nil, "allowed besides its own")
        for name in ["t/b/mute", "t/b/far"] {
            let path = try #require(PortPath(name))
            topology.ports[path]?.mac = own
            topology.ports[path]?.learnedAt = 1
            topology.ports[path]?.attachment = .exterior(host: "h1", interface: "i-\(path.name)")
        }
        let new = MACAddress(bits: own.bits + 1)
        #expect(try told(claim(new, "10.0.1.2"), "t/b/mute") == nil, "a security group holds it to its MAC")
        #expect(try told(claim(new, "10.0.1.3"), "t/b/far") == new)
        #expect(try told(claim(new, "10.0.1.77"), "t/b/far") == nil, "not its address")
    }

    @Test func `a router asks a machine that hasn't sent`() throws {
        let host = TestHost(topology: try draw(Self.drawing, isHeard: false), state: TableState())
        let frame = Frame.tcp(
            etherSource: host.mac("t/b/asker"), etherDestination: host.mac("t/gw/b"), source: address("10.0.1.1"),
            destination: address("10.0.1.2"), sourcePort: 1, destinationPort: 80, flags: 2)
        let verdict = host.send(frame, at: "t/b/asker")
        #expect(verdict.wait?.address == address("10.0.1.2"))
    }
}
