// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Simulation
import TestSupport
import Testing
import Wire

@Suite struct MTUTests {
    private let host: TestHost

    init() throws {
        host = try TestHost(
            """
            hosts: { h1: { address: 192.0.2.1 } }
            tenants:
              t:
                bridges:
                  b:
                    ports:
                      one: { host: h1, interface: one, trunk: [10] }
                      two: { host: h1, interface: two, trunk: [10], mac: "02:00:00:00:00:02" }
            """)
    }

    private func send(_ length: Int, vlan: UInt16? = nil, to mtu: EgressMTU) -> Verdict {
        let frame = Frame.udp(
            etherSource: host.mac("t/b/one"), etherDestination: host.mac("t/b/two"), source: address("10.0.1.1"),
            destination: address("10.0.1.2"), sourcePort: 1, destinationPort: 2,
            data: [UInt8](repeating: 0, count: length - 28))
        let tag = host.fabric.tag(host.port("t/b/two"))
        let bridge = host.fabric.device(of: host.port("t/b/two"))
        host.state.learn(.mac(host.mac("t/b/two"), vlan: vlan ?? 0, bridge: bridge, port: tag))
        var simulator = Simulator(fabric: host.fabric, state: host.state, egressMTUs: [tag: mtu])
        return host.send(vlan.map { Frame.tagged(frame, vlan: $0) } ?? frame, at: "t/b/one", by: &simulator)
    }

    @Test(arguments: [nil, 10] as [UInt16?])
    func `an interface carries its full MTU, also with a VLAN tag`(vlan: UInt16?) {
        let full = send(1500, vlan: vlan, to: EgressMTU(1500))
        #expect(host.outputs(full) == ["t/b/two"] && full.lengthLimit == 1500)
        let oversized = send(1501, vlan: vlan, to: EgressMTU(1500))
        #expect(oversized.drop == .tooBig && !oversized.isCacheable)
    }

    @Test func `a bridge delivers what a VM's tap takes beyond its MTU`() {
        #expect(host.outputs(send(1500, to: EgressMTU(1450, bridged: 1500))) == ["t/b/two"])
    }
}
