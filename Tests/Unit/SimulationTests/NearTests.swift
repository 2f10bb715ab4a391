// SPDX-License-Identifier: Apache-2.0
import Fabric
import Simulation
import TestSupport
import Testing
import Topology
import Wire

@Suite struct NearTests {
    @Test(arguments: [(true, 1), (false, 2)])
    func `near keeps flows on the static route by the own host`(_ isNear: Bool, _ ways: Int) throws {
        let host = try TestHost(
            """
            hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
            tenants:
              t:
                bridges: { b: { subnet: 10.0.1.0/24, ports: { vm: { host: h1, interface: vm, address: 10.0.1.11/24 } } } }
                routers:
                  gw:
                    near: \(isNear)
                    links: [{ bridge: b }]
                    ports:
                      one: { host: h1, interface: up, address: 100.64.1.2/30 }
                      two: { host: h2, interface: up, address: 100.64.2.2/30 }
                    routes: [{ to: default, via: 100.64.1.1 }, { to: default, via: 100.64.2.1 }]
            """)
        let gateways = (UInt16(4000)..<4040).map { port in
            let frame = Frame.tcp(
                etherSource: host.mac("t/b/vm"), etherDestination: host.mac("t/gw/b"), source: address("10.0.1.11"),
                destination: address("198.51.100.10"), sourcePort: port, destinationPort: 80)
            return host.send(frame, at: "t/b/vm").wait?.address
        }
        #expect(Set(gateways).count == ways && gateways.contains(address("100.64.1.1")))
    }
}
