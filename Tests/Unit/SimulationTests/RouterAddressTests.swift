// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Testing
import Topology
import Wire

@testable import Fabric
@testable import Simulation

/// Which addresses of routers are announced after a change.
@Suite struct RouterAddressTests {
    private func drawing(mac: String = "01", first: String = "", second: String = "", cable: String = "") -> String {
        """
        hosts: { h1: { address: 192.0.2.1 } }
        tenants:
          t:
            bridges:
              in1: { subnet: [10.1.0.0/24, "fd01::/64"] }
              in2: { subnet: 10.2.0.0/24 }
              hall: { ports: { cable: { \(cable) } } }
            pools: { p: { members: [10.1.0.9] } }
            routers:
              r1:
                links:
                  - { bridge: in1 }
                  - { bridge: hall, address: [10.6.0.1/24, "fd06::1/64"], mac: "02:00:00:00:06:\(mac)" }
                \(first)
              r2:
                links: [{ bridge: in2 }, { bridge: hall, address: 10.6.0.2/24 }]
                \(second)
        """
    }
    private let floating1 = "floating: { 10.6.0.9: 10.1.0.9 }"
    private let floating2 = "floating: { 10.6.0.9: 10.2.0.9 }"

    private func announced(from before: String, to after: String) throws -> Set<String> {
        let (old, new) = (try draw(before), try draw(after))
        let fabric = Fabric(new, localHost: "h1")
        let all = fabric.addressesToAnnounce(since: old, TopologyDifference(from: old, to: new))
        return Set(
            all.filter { fabric.announcement(of: $0) != nil }.map {
                "\($0.port.device.name) \($0.address)" + ($0.cable.map { " to \($0.name)" } ?? "")
            })
    }

    @Test func `a new MAC is announced for all addresses of the port`() throws {
        #expect(
            try announced(from: drawing(first: floating1), to: drawing(mac: "02", first: floating1))
                == ["r1 10.6.0.1", "r1 fd06::1", "r1 10.6.0.9"])
    }

    @Test(arguments: [
        ("floating: { 10.6.0.9: 10.1.0.9 }", ["r1 10.6.0.9"]),
        ("floating: { \"fd06::9\": \"fd01::9\" }", ["r1 fd06::9"]),
        ("vips: [{ id: v, address: 10.6.0.7, port: 80, pool: p }]", ["r1 10.6.0.7"]),
        ("nat: [{ action: snat 10.6.0.5-10.6.0.6 }]", ["r1 10.6.0.5", "r1 10.6.0.6"]),
        ("nat: [{ destination: 10.6.0.8, action: dnat 10.1.0.9 }]", ["r1 10.6.0.8"]),
        ("vips: [{ id: v, address: 198.18.0.7, port: 80, pool: p }]", []),
        ("routes: [{ to: 0.0.0.0/0, via: 10.6.0.254 }]", []),
    ])
    func `only what is new in the port's networks is announced`(_ change: String, _ expected: [String]) throws {
        #expect(try announced(from: drawing(), to: drawing(first: change)) == Set(expected))
        #expect(try announced(from: drawing(first: change), to: drawing()).isEmpty)
    }

    @Test func `an address that goes to another router is announced there, in one step or two`() throws {
        #expect(try announced(from: drawing(first: floating1), to: drawing(second: floating2)) == ["r2 10.6.0.9"])
        let both = drawing(first: floating1, second: floating2)
        #expect(try announced(from: both, to: drawing(second: floating2)) == ["r2 10.6.0.9"])
        #expect(try announced(from: both, to: drawing(first: floating1)) == ["r1 10.6.0.9"])
        // While both have it, only the one that the bridge answers for speaks.
        #expect(try announced(from: drawing(), to: both).count == 1)
    }

    @Test func `a router that is enabled announces all its addresses`() throws {
        #expect(
            try announced(from: drawing(second: "enabled: false"), to: drawing()) == ["r2 10.6.0.2", "r2 10.2.0.1"])
    }

    @Test func `a new cable gets all addresses of its network, and a new machine none`() throws {
        #expect(
            try announced(from: drawing(), to: drawing(cable: "host: h1, interface: lan"))
                == ["r1 10.6.0.1 to cable", "r1 fd06::1 to cable", "r2 10.6.0.2 to cable"])
        let machine = drawing(cable: "host: h1, interface: vm, address: 10.6.0.50/24")
        #expect(try announced(from: drawing(), to: machine).isEmpty)
    }
}
