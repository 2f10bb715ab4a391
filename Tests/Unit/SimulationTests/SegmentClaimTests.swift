// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Synchronization
import TestSupport
import Testing
import Topology
import Wire

@testable import Fabric
@testable import Simulation

/// A segment whose hosts have no tunnel to each other.
@Suite struct SegmentClaimTests {
    private static let drawing = """
        hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 }, h3: { address: 192.0.2.3 } }
        tenants:
          t:
            bridges:
              a:
                ports:
                  vm1: { host: h1, interface: vm, mac: "0e:00:00:00:01:01", address: 10.0.1.11/24 }
                  vm2: { host: h2, interface: vm, mac: "0e:00:00:00:01:02", address: 10.0.1.12/24 }
                  vm3: { host: h3, interface: vm, mac: "0e:00:00:00:01:03", address: 10.0.1.13/24 }
              floor:
                ports:
                  one: { host: h1, interface: lan, segment: s, trunk: [100, 200], native: none }
                  two: { host: h3, interface: lan, segment: s, trunk: [100, 200], native: none }
                links: [{ bridge: a, vlan: 100 }]
            routers:
              r: { links: [{ bridge: a, address: 10.0.1.1/24, mac: "0e:00:00:00:aa:01" }] }
        """
    private static let (router, vm1, vm3): (UInt64, UInt64, UInt64) = (
        0x0e00_0000_aa01, 0x0e00_0000_0101, 0x0e00_0000_0103
    )

    private func host(_ name: String, dead: [String], yielding: [String]) throws -> TestHost {
        let host = try TestHost(Self.drawing, host: name)
        host.state.dead.withLock { $0 = Set(dead.map(Wire.Tag.host)) }
        host.state.yielding.withLock { $0 = Set(yielding.map { host.fabric.tag(host.port("t/floor/\($0)")) }) }
        return host
    }

    /// The stations in whose names a port sends.
    private func senders(at port: String, _ host: TestHost) -> [UInt64] {
        [Self.router, Self.vm1, Self.vm3].filter { mac in
            var simulator = Simulator(fabric: host.fabric, state: host.state)
            Frame.reverseARP(for: MACAddress(bits: mac), vlan: 100).withUnsafeBytes { bytes in
                var layout = PacketLayout()
                let key = FlowKey(parsing: bytes.bytes, layout: &layout)
                simulator.simulateGenerated(
                    SimulatedPacket(key: key, layout: layout, bytes: bytes.bytes, length: 46),
                    leaving: host.port("t/floor/\(port)"), isFromBridge: true)
            }
            return !simulator.verdict.outputs.isEmpty
        }
    }

    @Test func `each MAC appears at one port only`() throws {
        #expect(senders(at: "one", try host("h1", dead: ["h3"], yielding: ["two"])) == [Self.router, Self.vm1])
        #expect(senders(at: "two", try host("h3", dead: ["h1", "h2"], yielding: ["two"])) == [Self.vm3])
    }

    @Test func `a survivor sends for all, also for a host whose datapath may still forward`() throws {
        #expect(senders(at: "two", try host("h3", dead: ["h1"], yielding: [])) == [Self.router, Self.vm1, Self.vm3])
    }

    @Test func `a host that reaches both ports uses the one that doesn't yield`() throws {
        #expect(senders(at: "one", try host("h2", dead: [], yielding: ["one"])).isEmpty)
        #expect(senders(at: "two", try host("h2", dead: [], yielding: ["one"])).contains(Self.router))
    }

    @Test func `a standby port sends nothing for a host that alone has lost the active one`() throws {
        let frame = Frame.reverseARP(for: MACAddress(bits: Self.router), vlan: 100)
        for (dead, outputs) in [([], []), (["h1"], ["t/floor/two"])] as [([String], [String])] {
            let host = try host("h3", dead: dead, yielding: [])
            let verdict = host.arrive(frame, key: host.fabric.ports[Int(host.port("t/floor/two").value)].tunnelKey)
            #expect(host.outputs(verdict) == outputs && verdict.tags.contains(.path(host: .host("h1"))))
        }
    }

    @Test(arguments: ["h1", "h3"])
    func `claims reach the node at active and standby ports, and go no further`(_ name: String) throws {
        let host = try host(name, dead: [], yielding: [])
        let port = name == "h1" ? "t/floor/one" : "t/floor/two"
        #expect(host.fabric.claimTags(at: try #require(PortPath(port))) == [100])
        let claim = SegmentClaim(
            cluster: 7, port: Tag(bits: 9), standing: .init(hasMachines: true, hosts: 3), yields: true)
        let frame = claim.frame(from: MACAddress(bits: 0x0e00_0000_0050), vlan: 100)
        #expect(try SegmentClaim(reading: Array(frame.dropFirst(18))) == claim)
        let verdict = host.send(frame, at: port)
        #expect(verdict.outputs.isEmpty && verdict.learned.isEmpty && !verdict.isCacheable)
        let other = host.send(Frame.reverseARP(for: MACAddress(bits: 0x0e00_0000_0050), vlan: 100), at: port)
        #expect(other.mask.includes(.etherType))
    }
}
