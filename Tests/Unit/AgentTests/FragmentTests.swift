// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowTables
import TestSupport
import Testing
import Topology
import Wire

@testable import Agent

/// Fragments of one packet, in any order.
@Suite struct FragmentTests {
    private func address(_ text: String) throws -> IPAddress { try #require(IPAddress(text)) }

    @Test(arguments: [[1, 0, 2], [2, 1, 0], [0, 2, 1]])
    func `fragments that come ahead of their packet's first wait for it where it is translated`(order: [Int]) throws {
        let scene = Scene(
            try draw(
                """
                hosts: { h1: { address: 192.0.2.1 } }
                tenants:
                  t:
                    bridges:
                      a: { ports: { one: { host: h1, interface: one, mac: "0e:00:00:00:01:01", address: 10.0.1.11/24 } } }
                      b: { ports: { two: { host: h1, interface: two, mac: "0e:00:00:00:02:01", address: 10.0.2.21/24 } } }
                    routers:
                      gw:
                        links:
                          - { bridge: a, address: 10.0.1.1/24, mac: "0e:00:00:00:aa:01" }
                          - { bridge: b, address: 10.0.2.1/24 }
                        nat: [{ action: dnat 10.0.2.21, destination: 10.0.9.9, protocol: udp, destinationPort: 1812 }]
                """))
        let whole = try Frame.udp(
            etherSource: MACAddress(bits: 0x0e00_0000_0101), etherDestination: MACAddress(bits: 0x0e00_0000_aa01),
            source: address("10.0.1.11"), destination: address("10.0.9.9"), sourcePort: 5000, destinationPort: 1812,
            data: [UInt8](repeating: 7, count: 40))
        let pieces = (0..<3).map { place -> [UInt8] in
            let start = 34 + 16 * place
            var piece: [UInt8] = Array(whole[..<34])
            piece += whole[start..<start + 16]
            piece[17] = 36
            (piece[18], piece[19]) = (0, 99)
            (piece[20], piece[21]) = (place == 2 ? 0 : 0x20, UInt8(2 * place))
            return piece
        }
        for place in order { scene.send(pieces[place], port: 1) }
        scene.wake()
        #expect(scene.datapath.sent.count { !$0.actions.isEmpty } == 3)
        #expect(
            scene.datapath.sent.allSatisfy { $0.actions.contains(.output(PortNumber(2))) }, "\(scene.datapath.sent)")
    }

    @Test func `a router cuts what is too long for a VXLAN port, and the ends put together what was sent`() throws {
        let scene = Scene(
            try draw(
                """
                tunnel: gre
                hosts: { h1: { address: 192.0.2.1 } }
                tenants:
                  t:
                    bridges:
                      a: { ports: { one: { host: h1, interface: one, mac: "0e:00:00:00:01:01", address: 10.0.1.11/24 } } }
                      b:
                        subnet: 10.0.2.0/24
                        ports:
                          far: { host: h1, vxlan: { vni: 100, vteps: [192.0.2.9] } }
                          two: { host: h1, interface: two, mac: "0e:00:00:00:02:01", address: 10.0.2.21/24 }
                    routers:
                      gw:
                        links:
                          - { bridge: a, address: 10.0.1.1/24, mac: "0e:00:00:00:aa:01" }
                          - { bridge: b, address: 10.0.2.1/24 }
                """))
        let payload = (0..<2500).map { UInt8(truncatingIfNeeded: $0) }
        let frame = Frame.udp(
            etherSource: MACAddress(bits: 0x0e00_0000_0101), etherDestination: MACAddress(bits: 0x0e00_0000_aa01),
            source: try address("10.0.1.11"), destination: try address("10.0.2.99"), sourcePort: 5000,
            destinationPort: 7, data: payload)
        let far = try #require(PortPath("t/b/far"))
        let mac = MACAddress(bits: 0x0e00_0000_0999)
        _ = scene.state.learn(
            .neighbor(try address("10.0.2.99"), mac: mac, port: .port(try #require(PortPath("t/gw/b")))),
            now: scene.thread.clock())
        _ = scene.state.learn(
            .mac(mac, vlan: 0, bridge: .bridge(far.device), port: .port(far)), now: scene.thread.clock())
        scene.send(frame, port: 1)
        let pieces = scene.datapath.sent.filter { !$0.actions.isEmpty }.map(\.bytes)
        #expect(pieces.count == 2 && pieces.allSatisfy { $0.count <= 1450 + 14 })
        #expect(pieces.flatMap { $0[34...] }.suffix(2500) == payload[...])
        #expect(pieces.allSatisfy { $0[22] == 63 }, "a router took it on")
    }
}
