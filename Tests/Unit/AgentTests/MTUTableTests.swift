// SPDX-License-Identifier: Apache-2.0
import Fabric
import Simulation
import Testing
import Topology
import Wire

@testable import Agent

@Suite struct MTUTableTests {
    private let zone = TunnelZone(name: "default", encapsulation: .vxlan)
    private let port = Tag(bits: 1)
    private let peer = Tag.host("h2")

    @Test func `a route is narrow only if it takes room from workloads`() {
        #expect(NarrowRoute(to: "h2", in: zone, family: .ipv4, routeMTU: 1500) == nil)
        #expect(NarrowRoute(to: "h2", in: zone, family: .ipv4, routeMTU: 1460)?.overlayMTU == 1410)
        #expect(NarrowRoute(to: "h2", in: zone, family: .ipv4, routeMTU: 68)?.overlayMTU == 576)
    }

    @Test func `a tunnel has the smaller MTU of its two ends, until they are repaired`() throws {
        var table = MTUTable()
        table.narrowRoutes = [try #require(NarrowRoute(to: "h2", in: zone, family: .ipv4, routeMTU: 1460))]
        #expect(table.update() == [peer] && table.effective[peer] == EgressMTU(1410))
        table.received.tunnels[peer] = 1350
        #expect(table.update() == [peer] && table.effective[peer] == EgressMTU(1350))
        // Otherwise two hosts would keep each other's old limit alive.
        #expect(table.report(overlayMTU: 1450).tunnels == [peer: 1410])
        #expect(table.update().isEmpty)
        (table.narrowRoutes, table.received) = ([], .init())
        #expect(table.update() == [peer] && table.effective.isEmpty)
    }

    @Test func `a port that has moved here has its new interface's MTU`() {
        var table = MTUTable()
        table.received.ports[port] = 1400
        table.interfaces[port] = .init(mtu: EgressMTU(1500), isOfWorkload: true)
        _ = table.update()
        #expect(table.effective[port] == EgressMTU(1500))
    }

    @Test func `a host reports a bounded number of narrow interfaces, and NICs first`() {
        var table = MTUTable()
        for number in 1...2 * AgentLimits.reportedMTUs {
            table.interfaces[Tag(bits: UInt64(number))] = .init(mtu: EgressMTU(1450), isOfWorkload: true)
        }
        let nic = Tag(bits: .max)
        table.interfaces[nic] = .init(mtu: EgressMTU(1500), isOfWorkload: false)
        #expect(table.report(overlayMTU: 1450).ports.isEmpty)
        let ports = table.report(overlayMTU: 8950).ports
        #expect(ports.count == AgentLimits.reportedMTUs && ports[nic] == 1500)
    }
}
