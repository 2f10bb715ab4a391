// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Simulation
import Synchronization
import TestSupport
import Testing
import Topology
import Wire

/// A route whose host is silent, and a worse route in its place.
@Suite struct RouteFailoverTests {
    private static let snat = "{ outPort: gw/main, action: snat 203.0.113.5 }"
    private static let spareRoute = "{ to: 0.0.0.0/0, via: 100.64.2.1, weight: 200 }"

    /// The egress port of a packet, or why it was dropped, while the main uplink's host is suspected and after it has failed.
    private func egress(_ settings: String, spare: String? = spareRoute) throws -> [String] {
        let routes = ["{ to: 0.0.0.0/0, via: 100.64.1.1, weight: 100 }"] + [spare].compactMap(\.self)
        let host = try TestHost(
            """
            hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 }, h3: { address: 192.0.2.3 } }
            tenants:
              t:
                bridges: { a: { ports: { vm: { host: h1, interface: vm, address: 10.0.1.11/24 } } } }
                routers:
                  gw:
                    links: [{ bridge: a, address: 10.0.1.1/24 }]
                    ports:
                      main: { host: h2, interface: eth1, address: 100.64.1.2/30 }
                      spare: { host: h3, interface: eth1, address: 100.64.2.2/30 }
                    routes: [\(routes.joined(separator: ", "))]
                    \(settings)
            """)
        for text in ["203.0.113.5", "203.0.113.6"] { host.state.lease("t/gw", address(text), [20]) }
        func send() -> String {
            let frame = host.packet(IPProtocol.udp, "t/a/vm", "10.0.1.11", 5000, "8.8.8.8", 53, via: "t/gw/a")
            let verdict = host.send(frame, at: "t/a/vm")
            #expect(verdict.tags.contains(.path(host: .host("h2"))))
            return verdict.wait.map { host.fabric.path($0.port).name }
                ?? "\(verdict.drop == .blackhole ? "blackhole" : "other")"
        }
        host.state.suspected.withLock { $0 = [.host("h2")] }
        let suspected = send()
        host.state.dead.withLock { $0 = [.host("h2")] }
        return [suspected, send()]
    }

    @Test(arguments: [
        "", "nat: [\(snat), { outPort: gw/spare, action: snat 203.0.113.6 }]",
    ])
    func `traffic moves at once if its connections keep their source address`(settings: String) throws {
        #expect(try egress(settings) == ["spare", "spare"])
    }

    @Test(arguments: ["nat: [\(snat)]", "nat: [{ outPort: gw/spare, action: snat 203.0.113.6 }]"])
    func `traffic waits for the confirmation if it would get another source address`(settings: String) throws {
        #expect(try egress(settings) == ["main", "spare"])
    }

    @Test func `traffic isn't refused on a suspicion`() throws {
        #expect(try egress("", spare: "{ to: 0.0.0.0/0, type: blackhole, weight: 200 }") == ["main", "blackhole"])
    }
}
