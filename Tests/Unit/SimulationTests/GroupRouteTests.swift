// SPDX-License-Identifier: Apache-2.0
import Fabric
import Simulation
import TestSupport
import Testing
import Topology
import Wire

/// Routes with `fromGroup`.
@Suite struct GroupRouteTests {
    static let drawing = """
        hosts: { h1: { address: 192.0.2.1 } }
        tenants:
          t:
            portGroups: [billing]
            pools: { www: { members: [10.0.1.11] } }
            bridges:
              a:
                subnet: 10.0.1.0/24
                ports:
                  member: { host: h1, interface: i1, address: 10.0.1.11/24, groups: billing }
                  floating: { host: h1, interface: i2, address: 10.0.1.12/24, groups: billing }
                  other: { host: h1, interface: i3, address: 10.0.1.13/24 }
              up:
                subnet: 203.0.113.0/24
                ports:
                  isp1: { host: h1, interface: i4, address: 203.0.113.2/24 }
                  isp2: { host: h1, interface: i5, address: 203.0.113.3/24 }
              vpn: { subnet: 10.0.9.0/24, ports: { exit: { host: h1, interface: i6, address: 10.0.9.2/24 } } }
            routers:
              gw:
                links: [a, up, vpn]
                routes:
                  - { to: default, via: 203.0.113.2 }
                  - { to: default, via: 203.0.113.3 }
                  - { to: default, fromGroup: billing, via: 10.0.9.2 }
                floating: { 203.0.113.20: 10.0.1.12 }
                vips: [{ address: 203.0.113.10, port: 80, pool: www }]
        """

    private let host: TestHost

    init() throws { host = try TestHost(Self.drawing) }

    private func send(_ port: String, _ from: (String, UInt16), _ to: (String, UInt16), flags: UInt8 = 0x02) -> Carried
    {
        let frame = Frame.tcp(
            etherSource: host.mac("t/\(port)"), etherDestination: host.mac("t/gw/\(port.prefix { $0 != "/" })"),
            source: address(from.0), destination: address(to.0), sourcePort: from.1, destinationPort: to.1, flags: flags
        )
        return host.carry(frame, at: "t/\(port)")
    }

    @Test func `only members take the route, and not to hosts or with a floating IP`() {
        let member = send("a/member", ("10.0.1.11", 4000), ("8.8.8.8", 443))
        #expect(member.place == "t/vpn/exit" && member.verdict.trace.contains { $0.text.contains("fromGroup billing") })
        for (port, source, target) in [
            ("other", "10.0.1.13", "8.8.8.8"), ("member", "10.0.1.11", "192.0.2.1"),
            ("floating", "10.0.1.12", "8.8.8.8"),
        ] {
            #expect(send("a/\(port)", (source, 4000), (target, 443)).place?.hasPrefix("t/up/isp") == true, "\(port)")
        }
    }

    @Test(arguments: [("203.0.113.10", "member", "10.0.1.11"), ("10.0.1.13", "other", "10.0.1.13")])
    func `replies go back by the gateway of their request`(_ target: String, _ server: String, _ own: String) {
        for port in UInt16(4000)..<4016 {
            #expect(send("up/isp2", ("8.8.8.8", port), (target, 80)).place == "t/a/\(server)")
            let reply = send("a/\(server)", (own, 80), ("8.8.8.8", port), flags: 0x12)
            #expect(reply.place == "t/up/isp2" && reply.talk == "\(target):80 > 8.8.8.8:\(port)")
        }
    }
}
