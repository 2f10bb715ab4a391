// SPDX-License-Identifier: Apache-2.0
import Gateway
import TestSupport
import Testing
import Topology
import Wire

struct OmissionTests {
    private static let drawing = """
        hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
        tenants:
          t:
            bridges:
              a:
                ports:
                  vm1: { host: h1, interface: vm, address: 10.0.0.11/24 }
                  vm2: { host: h2, interface: vm, address: 10.0.0.12/24 }
            pools:
              well: { members: [10.0.0.11] }
              drained: { members: [{ address: 10.0.0.11, state: drain }, { address: 10.0.0.12, weight: 0 }] }
            routers:
              gw:
                bgp: { as: 65001, announce: ["203.0.113.0/24 each", "198.51.100.0/24 local", 198.51.100.80/32] }
                links: [{ bridge: a, address: 10.0.0.1/24 }]
                ports:
                  out1: { host: h1, interface: wan, address: 100.64.1.2/30, peers: [{ address: 100.64.1.1, as: 65100 }] }
                  out2: { host: h2, interface: wan, address: 100.64.2.2/30, peers: [{ address: 100.64.2.1, as: 65100 }] }
                floating:
                  198.51.100.11: { target: 10.0.0.11, port: out1 }
                  203.0.113.12: { target: 10.0.0.12, port: out1 }
                vips:
                  - { address: 203.0.113.80, port: 80, pool: drained }
                  - { address: 203.0.113.81, port: 80, pool: drained }
                  - { address: 203.0.113.81, port: 81, pool: well }
                  - { address: 198.51.100.80, port: 80, pool: drained }
        """
    private let topology: Topology
    private let router: Router

    init() throws {
        topology = try draw(Self.drawing)
        router = try #require(topology.routers.values.first)
    }

    private func omitted(_ omissions: Omissions) -> [String] {
        topology.announced(by: router, on: "h1")
            .subtracting(topology.announced(by: router, on: "h1", omitting: omissions)).sorted().map(\.description)
    }

    @Test func `each leaves out an address when none of its ports has a member`() {
        var omissions = Omissions()
        omissions.unserved[router.path] = topology.unservedAddresses(of: router) { _, _ in true }
        #expect(omitted(omissions) == ["203.0.113.80/32"])
        omissions.unserved[router.path] = topology.unservedAddresses(of: router) { _, _ in false }
        #expect(omitted(omissions) == ["203.0.113.80/32", "203.0.113.81/32"])
    }

    @Test func `floating addresses of machines that can't be reached are left out`() throws {
        var omissions = Omissions()
        omissions.unbound = [try #require(PortPath("t/a/vm1"))]
        #expect(omitted(omissions) == ["198.51.100.11/32"])
        omissions = Omissions()
        omissions.apart = ["h2"]
        #expect(omitted(omissions) == ["203.0.113.12/32"])
    }

    @Test func `an uplink is a last resort only behind an equal session with its provider`() throws {
        let uplinks = topology.uplinks(of: router.path)
        let port = try #require(uplinks["h1"]?.first)
        let plan = try #require(UplinkPlan(port, topology))
        let other = try #require(uplinks["h2"]?.first?.uplink)
        let peer = try #require(plan.lastResort(behind: [other])?.uplink.peers.first)
        #expect(peer.prepend == 8)
        #expect(peer.communities.map(\.description) == ["65535:0"])
        let changes: [(inout BGPPeer) -> Void] = [{ $0.system = 65200 }, { $0.preference = 50 }, { $0.prepend = 9 }]
        for change in changes {
            var unequal = other
            change(&unequal.peers[0])
            #expect(plan.lastResort(behind: [unequal]) == nil)
        }
    }
}
