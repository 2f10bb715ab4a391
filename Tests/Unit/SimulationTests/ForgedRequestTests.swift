// SPDX-License-Identifier: Apache-2.0
import Fabric
import Simulation
import TestSupport
import Testing
import Wire

/// Port security allows foreign sources in tagged frames. A workload must not use them to get around its egress chain.
@Suite struct ForgedRequestTests {
    private static let manifest = """
        hosts: { h1: { address: 192.0.2.1 } }
        tenants:
          t:
            securityGroups: { open: { in: [{}] } }
            chains:
              own-subnet:
                - { destination: 10.0.1.0/24, action: accept }
                - { destination: "fd00:1::/64", action: accept }
                - { action: drop }
            bridges:
              a:
                subnet: [10.0.1.0/24, "fd00:1::/64"]
                ports:
                  neighbor: { host: h1, interface: a1, address: 10.0.1.11/24 }
                  confined:
                    host: h1
                    interface: a2
                    address: [10.0.1.12/24, "fd00:1::12/64"]
                    allowed: [10.0.1.200, "fd00:1::200"]
                    security: open
                    egress: own-subnet
              b:
                subnet: [10.0.2.0/24, "fd00:2::/64"]
                ports: { outside: { host: h1, interface: b1, address: [10.0.2.11/24, "fd00:2::11/64"] } }
            routers: { gw: { links: [{ bridge: a }, { bridge: b }] } }
        """

    private func tagged(_ frame: [UInt8]) -> [UInt8] {
        var frame = frame
        frame.insert(contentsOf: [0x81, 0, 0, 20], at: 12)
        return frame
    }

    @Test(arguments: ["10.0.1.12", "10.0.1.200", "fd00:1::12", "fd00:1::200"], [IPProtocol.tcp, IPProtocol.udp])
    func `a tagged request to the sender's own address allows no reply`(own: String, ipProtocol: UInt8) throws {
        let host = TestHost(topology: try draw(Self.manifest), state: TableState())
        let outside = own.contains(":") ? "fd00:2::11" : "10.0.2.11"
        let reply = host.packet(ipProtocol, "t/a/confined", own, 22, outside, 80, via: "t/gw/a", flags: 0x12)

        let forged = host.packet(ipProtocol, "t/a/confined", outside, 80, own, 22, via: "t/a/neighbor")
        #expect(host.carry(tagged(forged), at: "t/a/confined").place == "t/a/neighbor")
        #expect(host.carry(reply, at: "t/a/confined").drop == .filtered)

        // The same request from another port is one that the workload may reply to.
        let request = host.packet(ipProtocol, "t/a/neighbor", outside, 80, own, 22, via: "t/a/confined")
        #expect(host.carry(request, at: "t/a/neighbor").place == "t/a/confined")
        #expect(host.carry(reply, at: "t/a/confined").place == "t/b/outside")
    }

    @Test func `an ICMP error about a tagged request to a neighbor doesn't skip the chain`() throws {
        let host = TestHost(topology: try draw(Self.manifest), state: TableState())
        func error(about request: [UInt8]) -> Carried {
            let frame = Frame.icmp(
                etherSource: host.mac("t/a/confined"), etherDestination: host.mac("t/gw/a"),
                source: address("10.0.1.12"), destination: address("10.0.2.11"), type: 3, code: 3,
                data: Array(request.dropFirst(14)), ttl: 64)
            return host.carry(frame, at: "t/a/confined")
        }
        let forged = host.packet(IPProtocol.udp, "t/a/confined", "10.0.2.11", 80, "10.0.1.11", 22, via: "t/a/neighbor")
        #expect(host.carry(tagged(forged), at: "t/a/confined").drop == nil)
        #expect(error(about: forged).drop == .filtered)

        let request = host.packet(IPProtocol.udp, "t/b/outside", "10.0.2.11", 80, "10.0.1.12", 22, via: "t/gw/b")
        #expect(host.carry(request, at: "t/b/outside").place == "t/a/confined")
        #expect(error(about: request).place == "t/b/outside")
    }
}
