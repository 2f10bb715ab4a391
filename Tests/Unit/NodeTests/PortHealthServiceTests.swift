// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Testing
import Topology

@testable import Node

struct PortHealthServiceTests {
    @Test func `a host that stops gives up only those ports of segments that another one takes over`() throws {
        let topology = try draw(
            """
            hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
            tenants:
              t:
                bridges:
                  a:
                    ports:
                      wall1: { host: h1, interface: lan0, segment: wall }
                      wall2: { host: h2, interface: lan0, segment: wall }
                      alone: { host: h1, interface: lan1, segment: elsewhere }
            """)
        let (wall1, wall2) = (try #require(PortPath("t/a/wall1")), try #require(PortPath("t/a/wall2")))
        let alone = try #require(PortPath("t/a/alone"))
        let leaving = PortHealthService.leaving(
            topology, host: "h1", carrying: [wall1: [wall1, wall2], alone: [alone]])
        #expect(leaving == [wall1])
    }
}
